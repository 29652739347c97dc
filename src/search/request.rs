//! The arguments of `FT.SEARCH`.

use std::sync::Arc;

use crate::arguments::{Arguments, bad_value, option_name, unknown};
use crate::definition::{Definition, KeyType, Kind};
use crate::error::{SearchError, check_limit, quote};
use crate::filter::{Filter, Target};
use crate::limits::{ATTRIBUTES_MAX, CONDITIONS_MAX, QUERY_BYTES_MAX, RESULTS_MAX};
use crate::query::{self, Query, QueryOptions};
use crate::record::Field;

/// A search that was parsed for one index.
#[derive(Debug)]
pub struct Request {
    pub(crate) definition: Arc<Definition>,
    pub(crate) query: Query,
    /// Equal values, and all keys without an order, are ordered by key.
    pub(crate) order: Option<Order>,
    pub(crate) offset: usize,
    pub(crate) count: usize,
    /// The fields to return, with their names. `None`: the distances and the whole value.
    pub(crate) returned: Option<Vec<(Vec<u8>, Returned)>>,
    /// Whether a path returns an array of all its matches, instead of the first one.
    pub(crate) returns_arrays: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Order {
    pub(crate) by: SortKey,
    pub(crate) is_descending: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum SortKey {
    Attribute(usize),
    Distance(Target),
}

#[derive(Debug)]
pub(crate) enum Returned {
    Field(Field),
    /// The distance at this position in the query.
    Distance(usize),
}

/// The options, before the query says what their names mean.
#[derive(Default)]
struct Options<'a> {
    query: QueryOptions<'a>,
    has_no_content: bool,
    returned: Option<&'a [&'a [u8]]>,
    /// The name, and whether the order is descending.
    order: Option<(&'a [u8], bool)>,
    offset: usize,
    count: usize,
    filters: Vec<Filter>,
}

impl Request {
    /// Parses the arguments after the name of the index.
    ///
    /// # Errors
    ///
    /// If they are not valid, exceed a limit, or use a feature that is not supported.
    pub fn parse(definition: &Arc<Definition>, words: &[&[u8]]) -> Result<Request, SearchError> {
        let mut arguments = Arguments(words);
        let text = arguments.value("the query")?;
        let mut options = Options { count: 10, ..Options::default() };
        options.query.dialect = 1;
        while let Some(word) = arguments.next() {
            options.read(word, &mut arguments, definition)?;
        }

        let mut query = query::parse(definition, text, &options.query)?;
        if !options.filters.is_empty() {
            options.filters.push(query.filter);
            query.filter = Filter::And(options.filters);
        }

        let mut request = Request {
            definition: Arc::clone(definition),
            query,
            order: None,
            offset: options.offset,
            count: options.count,
            returned: None,
            returns_arrays: options.query.dialect >= 3,
        };
        if let Some((name, is_descending)) = options.order {
            request.order = Some(Order { by: request.sort_key(name)?, is_descending });
        }
        let returned = if options.has_no_content { Some(&[][..]) } else { options.returned };
        request.returned = returned.map(|words| request.parse_returned(words)).transpose()?;
        Ok(request)
    }

    /// Whether the reply has fields, and not only keys.
    pub fn has_content(&self) -> bool {
        self.returned.as_ref().is_none_or(|fields| !fields.is_empty())
    }

    fn distance(&self, name: &[u8]) -> Option<usize> {
        self.query.distances.iter().position(|(other, _)| other == name)
    }

    fn sort_key(&self, name: &[u8]) -> Result<SortKey, SearchError> {
        let name = name.strip_prefix(b"@").unwrap_or(name);
        if let Some(position) = self.distance(name) {
            return Ok(SortKey::Distance(self.query.distances[position].1.clone()));
        }

        let is_sortable = |at: &usize| !matches!(self.definition.attributes[*at].kind, Kind::Vector { .. });
        let error = || SearchError::Invalid(format!("Property `{}` not loaded nor in schema", quote(name)));
        self.definition.find(name).filter(is_sortable).map(SortKey::Attribute).ok_or_else(error)
    }

    fn parse_returned(&self, words: &[&[u8]]) -> Result<Vec<(Vec<u8>, Returned)>, SearchError> {
        check_limit(words.iter().map(|word| word.len()).sum(), QUERY_BYTES_MAX, "bytes after RETURN")?;
        let mut arguments = Arguments(words);
        let mut fields: Vec<(Vec<u8>, Returned)> = Vec::new();

        while let Some(identifier) = arguments.next() {
            let name = if arguments.accept("AS") { arguments.value("RETURN")? } else { identifier };
            if fields.iter().all(|(other, _)| other != name) {
                fields.push((name.to_vec(), self.returned_field(identifier)?));
            }
        }
        Ok(fields)
    }

    fn returned_field(&self, identifier: &[u8]) -> Result<Returned, SearchError> {
        if let Some(position) = self.distance(identifier) {
            return Ok(Returned::Distance(position));
        }
        if let Some(position) = self.definition.find(identifier) {
            return Ok(Returned::Field(self.definition.attributes[position].field.clone()));
        }

        // In a document, another name than a path finds nothing.
        let key_type = if identifier.starts_with(b"$") { self.definition.key_type } else { KeyType::Hash };
        Definition::field(key_type, identifier).map(Returned::Field)
    }
}

impl<'a> Options<'a> {
    fn read(
        &mut self,
        word: &[u8],
        arguments: &mut Arguments<'a>,
        index: &Definition,
    ) -> Result<(), SearchError> {
        match &*option_name(word) {
            "NOCONTENT" => self.has_no_content = true,
            "VERBATIM" => self.query.is_verbatim = true,
            "NOSTOPWORDS" => self.query.keeps_stop_words = true,
            "RETURN" => self.returned = Some(short_list(arguments, "RETURN")?),
            "INFIELDS" => {
                let names = short_list(arguments, "INFIELDS")?;
                self.query.text_attributes = Some(names).filter(|names| !names.is_empty());
            }
            "INKEYS" => {
                let keys = arguments.list("INKEYS")?;
                self.add_filter(Filter::Keys(keys.iter().map(|key| key.to_vec()).collect()))?;
            }
            "FILTER" => {
                let is_numeric = |at: &usize| matches!(index.attributes[*at].kind, Kind::Numeric);
                let position = index.find(arguments.value("FILTER")?).filter(is_numeric);
                let position = position.filter(|at| !index.attributes[*at].has("NOINDEX"));
                self.add_filter(query::range(
                    position,
                    arguments.value("FILTER")?,
                    arguments.value("FILTER")?,
                )?)?;
            }
            "SORTBY" => {
                let name = arguments.value("SORTBY")?;
                self.order = Some((name, !arguments.accept("ASC") && arguments.accept("DESC")));
            }
            "LIMIT" => {
                self.offset = arguments.count("LIMIT")?;
                self.count = arguments.count("LIMIT")?;
                check_limit(self.offset.saturating_add(self.count), RESULTS_MAX, "results")?;
            }
            "PARAMS" => {
                let (pairs, []) = arguments.list("PARAMS")?.as_chunks() else {
                    return Err(bad_value("PARAMS"));
                };
                self.query.parameters.extend(pairs.iter().map(|[name, value]| (*name, *value)));
            }
            "DIALECT" => {
                let dialect = Some(arguments.count("DIALECT")?).filter(|dialect| (1..=4).contains(dialect));
                self.query.dialect = dialect.ok_or_else(|| bad_value("DIALECT"))?;
            }
            "LANGUAGE" => arguments.language()?,
            // A search is never cut short, and its total is always exact.
            "TIMEOUT" => _ = arguments.count("TIMEOUT")?,
            "WITHCOUNT" | "WITHOUTCOUNT" => {}
            name @ ("WITHSCORES" | "SCORER" | "EXPLAINSCORE" | "WITHPAYLOADS" | "PAYLOAD"
            | "WITHSORTKEYS" | "SUMMARIZE" | "HIGHLIGHT" | "SLOP" | "INORDER" | "EXPANDER"
            | "GEOFILTER" | "FORMAT") => {
                return Err(SearchError::Unsupported(name.into()));
            }
            _ => return Err(unknown(word)),
        }
        Ok(())
    }

    fn add_filter(&mut self, filter: Filter) -> Result<(), SearchError> {
        self.filters.push(filter);
        check_limit(self.filters.len(), CONDITIONS_MAX, "conditions in a query")
    }
}

/// A list of fields, each of which can have the option `AS` and a name.
fn short_list<'a>(arguments: &mut Arguments<'a>, option: &str) -> Result<&'a [&'a [u8]], SearchError> {
    let words = arguments.list(option)?;
    check_limit(words.len(), 3 * ATTRIBUTES_MAX, "words in a list of fields").map(|()| words)
}

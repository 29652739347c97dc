//! Parses the query language of RediSearch.
//!
//! | | dialect 1 | later dialects |
//! |---|---|---|
//! | `a b \| c` | `a (b \| c)` | `(a b) \| c` |
//! | `-a b` | `-(a b)` | `(-a) b` |
//! | `@f:a b \| c` | `@f:(a b \| c)` | `(@f:a b) \| c` |
//! | `'a b'` | `a b` | `"a b"` |
//!
//! A part that has only stop words is `None`, and is left out of the condition around it.

use std::collections::{BTreeMap, BTreeSet};

use crate::arguments::{bad_value, option_name, parse_count, parse_number};
use crate::definition::{Definition, Kind};
use crate::error::{SearchError, check_limit, quote};
use crate::filter::{Affix, Filter, Target, Test};
use crate::limits::{CONDITIONS_MAX, DEPTH_MAX, QUERY_BYTES_MAX, RESULTS_MAX};
use crate::text::{is_in_word, lower_case, stem, take_word, words};
use crate::vector::{COMPONENT_BYTES, Vector};

/// Bytes with a meaning in a query. Other punctuation separates words.
const OPERATORS: &[u8] = b"()[]{}|-~@\"*%$:=\\";

/// Options of a search for vectors that only tune an approximate search.
const TUNING: [&str; 6] =
    ["EF_RUNTIME", "EPSILON", "HYBRID_POLICY", "BATCH_SIZE", "SHARD_K_RATIO", "SEARCH_WINDOW_SIZE"];

/// A parsed query.
#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) filter: Filter,
    /// The matches must also have at most this distance. Unlike the filter, it is checked for many at once.
    pub(crate) range: Option<(Target, f32)>,
    /// Only this many of the matches count: those that are nearest to the target.
    pub(crate) nearest: Option<(usize, Target)>,
    /// The distances that the reply can have, with their names.
    pub(crate) distances: Vec<(Vec<u8>, Target)>,
}

/// The options of `FT.SEARCH` on which the meaning of a query depends.
#[derive(Default)]
pub(crate) struct QueryOptions<'a> {
    pub(crate) dialect: usize,
    pub(crate) parameters: BTreeMap<&'a [u8], &'a [u8]>,
    pub(crate) is_verbatim: bool,
    pub(crate) keeps_stop_words: bool,
    /// The attributes for words without an attribute. `None`: all with a text.
    pub(crate) text_attributes: Option<&'a [&'a [u8]]>,
}

type Parsed<T = Option<Filter>> = Result<T, SearchError>;

pub(crate) fn parse(definition: &Definition, text: &[u8], options: &QueryOptions<'_>) -> Parsed<Query> {
    let mut parser = Parser {
        definition,
        options,
        text,
        rest: text,
        last_word: 0,
        depth: 0,
        conditions: 0,
        bytes: 0,
        distances: Vec::new(),
    };
    parser.count_bytes(text.len())?;

    let is_chosen = |name: &[u8]| options.text_attributes.is_none_or(|names| names.contains(&name));
    let texts = definition.attributes.iter().enumerate();
    let texts = texts.filter(|(_, it)| matches!(it.kind, Kind::Text { .. }) && is_chosen(&it.name));
    let scope: Vec<usize> = texts.map(|(position, _)| position).collect();

    let filter = if text.trim_ascii().is_empty() { None } else { parser.expression(&scope)? };
    let nearest = if parser.accept("=>") { Some(parser.nearest()?) } else { None };
    if parser.peek().is_some() {
        return Err(parser.error());
    }

    let mut filter = filter.unwrap_or(Filter::NOTHING);
    let range = filter.take_range();
    Ok(Query { filter, range, nearest, distances: parser.distances })
}

struct Parser<'a> {
    definition: &'a Definition,
    options: &'a QueryOptions<'a>,
    text: &'a [u8],
    /// The end of `text` that was not read yet.
    rest: &'a [u8],
    /// Where the last word began, for an error at the end of the text.
    last_word: usize,
    depth: usize,
    conditions: usize,
    /// The size of the text, of the parameters that it has used, and of words that were copied.
    bytes: usize,
    distances: Vec<(Vec<u8>, Target)>,
}

/// The structure of a query. `scope` has the positions of the attributes in which words are searched.
impl<'a> Parser<'a> {
    fn expression(&mut self, scope: &[usize]) -> Parsed {
        match self.options.dialect {
            1 => self.sequence(|parser| parser.alternatives(|parser| parser.factor(scope))),
            _ => self.alternatives(|parser| parser.sequence(|parser| parser.factor(scope))),
        }
    }

    fn alternatives(&mut self, part: impl Fn(&mut Self) -> Parsed) -> Parsed {
        let mut parts = Vec::from_iter(part(self)?);
        while self.accept("|") {
            parts.extend(part(self)?);
        }
        Ok(join(parts, Filter::Or))
    }

    fn sequence(&mut self, part: impl Fn(&mut Self) -> Parsed) -> Parsed {
        let mut parts = Vec::from_iter(part(self)?);
        while self.peek().is_some_and(|byte| !b"|)=".contains(&byte)) {
            parts.extend(part(self)?);
        }

        // Distances take longest, so they are only computed for keys that fulfil the other conditions.
        parts.sort_by_key(|part| matches!(part, Filter::Near(..)));
        Ok(join(parts, Filter::And))
    }

    fn factor(&mut self, scope: &[usize]) -> Parsed {
        self.depth += 1;
        check_limit(self.depth, DEPTH_MAX, "levels in a query")?;
        self.count_conditions(1)?;

        let filter = self.bare_factor(scope)?;
        if let Some(name) = self.annotations()? {
            let Some(Filter::Near(target, _)) = &filter else { return Err(bad_value("$YIELD_DISTANCE_AS")) };
            self.add_distance(name, target)?;
        }
        self.depth -= 1;
        Ok(filter)
    }

    fn bare_factor(&mut self, scope: &[usize]) -> Parsed {
        if self.accept("-") {
            let negated = if self.options.dialect == 1 { self.expression(scope) } else { self.factor(scope) };
            return Ok(negated?.map(|filter| Filter::Not(Box::new(filter))));
        }
        if self.accept("(") {
            let filter = self.expression(scope)?;
            return self.expect(")").map(|()| filter);
        }
        if self.accept("@") {
            return self.attribute_condition();
        }
        if self.accept("ismissing(") {
            return self.missing();
        }

        match self.rest {
            [b'~', ..] => Err(SearchError::unsupported(b"optional words (~), which need a ranking")),
            [b'%', ..] => Err(SearchError::unsupported(b"fuzzy matching (%)")),
            [b'w', b'\'', ..] => Err(SearchError::unsupported(b"wildcard patterns (w'...')")),
            _ if self.is_quote(self.offset()) => self.phrase(scope),
            _ => self.term(scope),
        }
    }

    /// The part after `@`.
    fn attribute_condition(&mut self) -> Parsed {
        let name = self.word()?;
        if let Some(filter) = self.comparison(&name)? {
            return Ok(Some(filter));
        }

        let mut names = vec![name];
        while self.accept("|") {
            self.count_conditions(1)?;
            names.push(self.word()?);
        }
        self.expect(":")?;

        if let [name] = &names[..] {
            if self.accept("{") {
                return self.tags(name).map(Some);
            }
            if self.accept("[") {
                return self.brackets(name).map(Some);
            }
        }
        let mut scope = Vec::new();
        for name in &names {
            scope.extend(self.attribute(name, "TEXT")?);
        }
        self.words_of_attribute(&scope)
    }

    fn words_of_attribute(&mut self, scope: &[usize]) -> Parsed {
        if self.options.dialect > 1 {
            return self.factor(scope);
        }

        self.alternatives(|parser| {
            let mut parts = Vec::from_iter(parser.factor(scope)?);
            while parser.peek().is_some_and(is_in_word) {
                parts.extend(parser.factor(scope)?);
            }
            Ok(join(parts, Filter::And))
        })
    }

    /// The part after `ismissing(`.
    fn missing(&mut self) -> Parsed {
        self.expect("@")?;
        let name = self.word()?;
        self.expect(")")?;

        let position =
            self.definition.find(&name).filter(|at| self.definition.attributes[*at].has("INDEXMISSING"));
        let error =
            || format!("'ismissing' requires field '{}' to be defined with 'INDEXMISSING'", quote(&name));
        Ok(Some(Filter::Missing(position.ok_or_else(|| SearchError::Invalid(error()))?)))
    }

    /// Reads `=>{$name: value; ...}`, if that follows. Returns the name for a distance, if it has one.
    fn annotations(&mut self) -> Parsed<Option<Vec<u8>>> {
        let before = self.rest;
        if !(self.accept("=>") && self.accept("{")) {
            self.rest = before;
            return Ok(None);
        }

        let mut distance = None;
        while !self.accept("}") {
            self.expect("$")?;
            let name = option_name(&self.word()?);
            self.expect(":")?;
            let value = self.value()?;
            match &*name {
                "YIELD_DISTANCE_AS" => distance = Some(value),
                name if TUNING.contains(&name) => {}
                name => return Err(SearchError::Unsupported(format!("${}", quote(name.as_bytes())))),
            }
        }
        Ok(distance)
    }
}

/// Texts and tags.
impl Parser<'_> {
    fn term(&mut self, scope: &[usize]) -> Parsed {
        let is_open_before = self.accept_directly(b'*');
        if is_open_before && !self.rest.first().is_some_and(|byte| is_in_word(*byte) || b"\\$".contains(byte))
        {
            return Ok(Some(Filter::ALL));
        }

        let text = if self.accept_directly(b'$') { self.parameter()? } else { self.word()? };
        let text = lower_case(text);
        let is_open_after = self.accept_directly(b'*');
        if is_open_before || is_open_after {
            let bytes = text.len();
            let affix = Affix { text, is_open_before, is_open_after };
            return self.in_scope(scope, bytes, |_| Test::PartOfWord(affix.clone()));
        }
        if self.is_stop_word(&text) {
            return Ok(None);
        }

        let is_verbatim = self.options.is_verbatim;
        self.in_scope(scope, text.len(), |stem_of| match is_verbatim {
            true => Test::Phrase(vec![text.clone()], stem_of(&text)),
            false => Test::Stem(stem_of(&text)),
        })
    }

    fn phrase(&mut self, scope: &[usize]) -> Parsed {
        let text = self.quoted()?;
        if text.is_empty() {
            self.check_empty_values(scope)?;
            return self.in_scope(scope, 0, |_| Test::EmptyText);
        }

        let words: Vec<_> = words(text).filter(|word| !self.is_stop_word(word)).collect();
        let Some(first) = words.first() else { return Ok(None) };
        self.count_conditions(words.len() / 16)?;
        self.in_scope(scope, text.len(), |stem_of| Test::Phrase(words.clone(), stem_of(first)))
    }

    /// The condition that one of these attributes passes a test of this size. The test is made with the
    /// function that finds stems in that attribute.
    fn in_scope(
        &mut self,
        scope: &[usize],
        bytes: usize,
        test: impl Fn(fn(&[u8]) -> Vec<u8>) -> Test,
    ) -> Parsed {
        let copies = scope.len().saturating_sub(1);
        self.count_conditions(copies)?;
        self.count_bytes(copies * bytes)?;

        let attributes = scope.iter().map(|position| (*position, &self.definition.attributes[*position]));
        let parts =
            attributes.filter(|(_, attribute)| !attribute.has("NOINDEX")).map(|(position, attribute)| {
                let has_stems = !attribute.has("NOSTEM");
                Filter::Has(
                    position,
                    test(if has_stems { |word| stem(word).into_owned() } else { <[u8]>::to_vec }),
                )
            });
        Ok(join(parts.collect(), Filter::Or).or(Some(Filter::NOTHING)))
    }

    /// The part after `@name:{`.
    fn tags(&mut self, name: &[u8]) -> Parsed<Filter> {
        let position = self.attribute(name, "TAG")?;
        let mut whole = BTreeSet::new();
        let mut tests = Vec::new();
        loop {
            let mut affix = self.tag()?;
            if let Some(position) = position {
                affix.text = self.definition.attributes[position].normal_tag(affix.text);
            }
            if affix.is_open_before || affix.is_open_after {
                self.count_conditions(1)?;
                tests.push(Test::PartOfTag(affix));
            } else {
                whole.insert(affix.text);
            }
            if !self.accept_directly(b'|') {
                break;
            }
        }
        self.expect("}")?;

        let Some(position) = position else { return Ok(Filter::NOTHING) };
        if whole.contains(&b""[..]) {
            self.check_empty_values(&[position])?;
        }
        tests.extend((!whole.is_empty()).then_some(Test::Tags(whole)));
        Ok(Filter::Or(tests.into_iter().map(|test| Filter::Has(position, test)).collect()))
    }

    /// Reads up to the next `|` or `}`.
    fn tag(&mut self) -> Parsed<Affix> {
        self.rest = self.rest.trim_ascii_start();
        if self.rest.starts_with(b"w'") {
            return Err(SearchError::unsupported(b"wildcard patterns (w'...')"));
        }

        let is_open_before = self.accept_directly(b'*');
        let text = if self.accept_directly(b'$') {
            self.parameter()?
        } else if self.is_quote(self.offset()) {
            unescape(self.quoted()?)
        } else {
            let text = unescape(self.until(b"|}*"));
            if text.is_empty() { Err(self.error()) } else { Ok(text) }?
        };
        let is_open_after = self.accept_directly(b'*');
        self.rest = self.rest.trim_ascii_start();

        // Stored tags have no outer spaces, but a part of one can.
        let text = if is_open_before { &text } else { text.trim_ascii_start() };
        let text = if is_open_after { text } else { text.trim_ascii_end() };
        Ok(Affix { text: text.to_vec(), is_open_before, is_open_after })
    }

    fn is_stop_word(&self, word: &[u8]) -> bool {
        !self.options.keeps_stop_words && self.definition.is_stop_word(word)
    }

    fn check_empty_values(&self, scope: &[usize]) -> Parsed<()> {
        if scope.is_empty() || scope.iter().any(|at| self.definition.attributes[*at].has("INDEXEMPTY")) {
            return Ok(());
        }
        let text = "Use `INDEXEMPTY` in field creation in order to index and query for empty strings";
        Err(SearchError::Invalid(text.into()))
    }
}

/// Numbers and vectors.
impl Parser<'_> {
    /// The part after `@name:[`.
    fn brackets(&mut self, name: &[u8]) -> Parsed<Filter> {
        let is_word = self.peek_value().is_some_and(|byte| byte.is_ascii_alphabetic());
        if is_word && self.accept("VECTOR_RANGE") {
            return self.vector_range(name);
        }

        let position = self.attribute(name, "NUMERIC")?;
        let min = self.value()?;
        let max = if self.peek_value() == Some(b']') { min.clone() } else { self.value()? };
        self.expect("]")?;
        range(position, &min, &max)
    }

    /// Reads an operator such as `>=` and a number, if they follow.
    fn comparison(&mut self, name: &[u8]) -> Parsed {
        self.rest = self.rest.trim_ascii_start();
        let operators = ["==", "!=", ">=", "<=", ">", "<"];
        let Some(operator) = operators.into_iter().find(|it| self.rest.starts_with(it.as_bytes())) else {
            return Ok(None);
        };
        self.rest = &self.rest[operator.len()..];

        let position = self.attribute(name, "NUMERIC")?;
        let number = self.value()?;
        let excluded = [b"(", &number[..]].concat();
        let filter = match operator {
            ">=" => range(position, &number, b"inf")?,
            ">" => range(position, &excluded, b"inf")?,
            "<=" => range(position, b"-inf", &number)?,
            "<" => range(position, b"-inf", &excluded)?,
            "==" => range(position, &number, &number)?,
            _ => Filter::Not(Box::new(range(position, &number, &number)?)),
        };
        Ok(Some(filter))
    }

    #[expect(clippy::cast_possible_truncation, reason = "distances are FLOAT32")]
    fn vector_range(&mut self, name: &[u8]) -> Parsed<Filter> {
        let radius = parse_number(&self.value()?).filter(|radius| *radius >= 0.0);
        let radius = radius.ok_or_else(|| bad_value("the radius of VECTOR_RANGE"))?;
        let target = self.target(name)?;
        self.expect("]")?;
        Ok(Filter::Near(target, radius as f32))
    }

    /// The part after `=>`.
    fn nearest(&mut self) -> Parsed<(usize, Target)> {
        self.expect("[")?;
        self.expect("KNN")?;
        let count = parse_count(&self.value()?).ok_or_else(|| bad_value("the count of KNN"))?;
        check_limit(count, RESULTS_MAX, "results")?;
        self.expect("@")?;
        let attribute = self.word()?;
        let target = self.target(&attribute)?;

        let mut name = [b"__", &attribute[..], b"_score"].concat();
        while !self.accept("]") {
            match &*option_name(&self.word()?) {
                "AS" => name = self.value()?,
                option if TUNING.contains(&option) => drop(self.value()?),
                option => return Err(SearchError::unsupported(option.as_bytes())),
            }
        }
        let name = self.annotations()?.unwrap_or(name);
        self.add_distance(name, &target)?;
        Ok((count, target))
    }

    /// Reads the parameter with the vector for this attribute.
    fn target(&mut self, name: &[u8]) -> Parsed<Target> {
        let found = self.definition.find(name).map(|at| (at, &self.definition.attributes[at].kind));
        let Some((attribute, &Kind::Vector { dimensions, metric, .. })) = found else {
            return Err(SearchError::Invalid(format!("Expected a VECTOR field: '{}'", quote(name))));
        };

        self.expect("$")?;
        let bytes = self.parameter()?;
        let expected = dimensions * COMPONENT_BYTES;
        let squares = Vector::new(&bytes, dimensions).map(|vector| vector.squares).ok_or_else(|| {
            SearchError::Invalid(match bytes.len() {
                size if size == expected => "the query vector has a number that is not finite".into(),
                size => format!(
                    "query vector blob size ({size}) does not match index's expected size ({expected})"
                ),
            })
        })?;
        Ok(Target { attribute, metric, bytes: bytes.into(), squares })
    }

    fn add_distance(&mut self, name: Vec<u8>, target: &Target) -> Parsed<()> {
        if self.definition.find(&name).is_some() || self.distances.iter().any(|(other, _)| *other == name) {
            return Err(SearchError::Invalid(format!("Property `{}` already exists", quote(&name))));
        }
        self.distances.push((name, target.clone()));
        Ok(())
    }
}

/// Words and punctuation.
impl<'a> Parser<'a> {
    /// The position of an attribute, which must have this type. `None` if no key can match.
    fn attribute(&self, name: &[u8], kind: &str) -> Parsed<Option<usize>> {
        let Some(position) = self.definition.find(name) else { return Ok(None) };
        let attribute = &self.definition.attributes[position];
        if attribute.kind.name() != kind {
            return Err(SearchError::Invalid(format!("Expected a {kind} field: '{}'", quote(name))));
        }
        Ok((!attribute.has("NOINDEX")).then_some(position))
    }

    /// Skips separators, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        let is_token = |at: &usize| {
            is_in_word(self.text[*at]) || OPERATORS.contains(&self.text[*at]) || self.is_quote(*at)
        };
        let start = (self.offset()..self.text.len()).find(is_token);
        self.rest = &self.text[start.unwrap_or(self.text.len())..];
        self.rest.first().copied()
    }

    /// Whether a text in quotes begins at this offset. An apostrophe, as in `don't`, only separates words.
    fn is_quote(&self, offset: usize) -> bool {
        match self.text.split_at(offset) {
            (_, [b'"', ..]) => true,
            (before, [b'\'', after @ ..]) => {
                let is_after_word = before.last().is_some_and(|byte| is_in_word(*byte));
                self.options.dialect > 1 && !is_after_word && after.contains(&b'\'')
            }
            _ => false,
        }
    }

    /// Reads the text between the quote that follows and the next one of its kind.
    fn quoted(&mut self) -> Parsed<&'a [u8]> {
        let Some((quote, rest)) = self.rest.split_first() else { return Err(self.error()) };
        self.rest = rest;
        let text = self.until(&[*quote]);
        if self.accept_directly(*quote) { Ok(text) } else { Err(self.error()) }
    }

    /// Skips this text if it follows, in any case.
    fn accept(&mut self, text: &str) -> bool {
        self.peek();
        let start = self.rest.get(..text.len());
        let is_next = start.is_some_and(|start| start.eq_ignore_ascii_case(text.as_bytes()));
        if is_next {
            self.rest = &self.rest[text.len()..];
        }
        is_next
    }

    /// Skips this byte if it follows without a separator.
    fn accept_directly(&mut self, byte: u8) -> bool {
        let rest = self.rest.strip_prefix(&[byte]);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn expect(&mut self, text: &str) -> Parsed<()> {
        if self.accept(text) { Ok(()) } else { Err(self.error()) }
    }

    fn word(&mut self) -> Parsed<Vec<u8>> {
        self.peek();
        let start = self.offset();
        let word = take_word(&mut self.rest);
        if word.is_empty() {
            return Err(self.error());
        }
        self.last_word = start;
        Ok(word)
    }

    /// Reads up to the first of these bytes that has no backslash before it.
    fn until(&mut self, ends: &[u8]) -> &'a [u8] {
        self.last_word = self.offset();
        let mut length = 0;
        while let Some(byte) = self.rest.get(length).filter(|byte| !ends.contains(byte)) {
            length += if *byte == b'\\' { 2 } else { 1 };
        }
        let (text, rest) = self.rest.split_at(length.min(self.rest.len()));
        self.rest = rest;
        text
    }

    /// Like [`Parser::peek`] before a number, which can begin with a dot.
    fn peek_value(&mut self) -> Option<u8> {
        while self.accept_directly(b',') || self.rest.first().is_some_and(u8::is_ascii_whitespace) {
            self.rest = self.rest.trim_ascii_start();
        }
        self.rest.first().copied()
    }

    /// Reads a number or a name. A parameter is replaced by its value, also after `(` or a sign.
    fn value(&mut self) -> Parsed<Vec<u8>> {
        self.peek_value();
        let mut value = unescape(self.until(b" \t\r\n,;]})|$"));
        if self.accept_directly(b'$') {
            value.extend(self.parameter()?);
        }
        if value.is_empty() { Err(self.error()) } else { Ok(value) }
    }

    /// The value of the parameter whose name follows.
    fn parameter(&mut self) -> Parsed<Vec<u8>> {
        let name = self.word()?;
        let missing = || SearchError::Invalid(format!("No such parameter `{}`", quote(&name)));
        let value = *self.options.parameters.get(&name[..]).ok_or_else(missing)?;
        self.count_bytes(value.len())?;
        Ok(value.to_vec())
    }

    fn count_conditions(&mut self, count: usize) -> Parsed<()> {
        self.conditions += count;
        check_limit(self.conditions, CONDITIONS_MAX, "conditions in a query")
    }

    fn count_bytes(&mut self, bytes: usize) -> Parsed<()> {
        self.bytes += bytes;
        check_limit(self.bytes, QUERY_BYTES_MAX, "bytes in a query with its parameters")
    }

    fn offset(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    fn error(&self) -> SearchError {
        let offset = if self.rest.is_empty() { self.last_word } else { self.offset() };
        let rest = &self.text[offset..];
        let length = rest.iter().take_while(|byte| is_in_word(**byte)).count().max(1);
        SearchError::Syntax { offset, near: quote(&rest[..length.min(rest.len())]) }
    }
}

/// The condition for a number between two bounds. A bound that begins with `(` is excluded.
pub(crate) fn range(position: Option<usize>, min: &[u8], max: &[u8]) -> Parsed<Filter> {
    let bound = |text: &[u8], inwards: fn(f64) -> f64| {
        let invalid = || SearchError::Invalid(format!("Expected a number in a range: '{}'", quote(text)));
        let excluded = text.strip_prefix(b"(");
        let number = parse_number(excluded.unwrap_or(text)).ok_or_else(invalid)?;
        // There is no number beyond infinity.
        Ok(if excluded.is_some() { Some(inwards(number)).filter(|it| *it != number) } else { Some(number) })
    };
    Ok(match (position, bound(min, f64::next_up)?, bound(max, f64::next_down)?) {
        (Some(position), Some(min), Some(max)) => Filter::Has(position, Test::Range(min, max)),
        _ => Filter::NOTHING,
    })
}

fn join(mut parts: Vec<Filter>, combine: fn(Vec<Filter>) -> Filter) -> Option<Filter> {
    if parts.len() > 1 { Some(combine(parts)) } else { parts.pop() }
}

fn unescape(text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    let mut bytes = text.iter().copied();
    while let Some(byte) = bytes.next() {
        plain.push(if byte == b'\\' { bytes.next().unwrap_or(byte) } else { byte });
    }
    plain
}

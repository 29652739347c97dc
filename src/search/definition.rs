//! The definition of an index: the arguments of `FT.CREATE`.

use std::collections::BTreeSet;

use quorate_json::Path;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::arguments::{Arguments, bad_value, option_name, unknown};
use crate::error::{SearchError, check_limit, quote};
use crate::limits::{ATTRIBUTES_MAX, DEFINITION_BYTES_MAX, DIMENSIONS_MAX, PREFIXES_MAX, REPETITIONS_MAX};
use crate::record::Field;
use crate::text::{STOP_WORDS, lower_case};
use crate::vector::Metric;

/// The memory of a definition and of an empty index, for each argument and for each of its bytes.
const BYTES_PER_ARGUMENT: usize = 256;
const BYTES_PER_BYTE: usize = 32;

/// Which keys an index covers, and what it takes from them. Two definitions are equal if their arguments are.
#[derive(Debug)]
pub struct Definition {
    /// The arguments of `FT.CREATE`, beginning with the name.
    arguments: Vec<Box<[u8]>>,
    digest: u64,
    repetitions: usize,
    /// The type of its keys.
    pub key_type: KeyType,
    /// Each of its keys begins with one of these. There is at least one, which can be empty.
    pub prefixes: Vec<Box<[u8]>>,
    /// The words that texts are indexed without, unless they are the usual ones.
    pub stop_words: Option<BTreeSet<Box<[u8]>>>,
    /// There is at least one, and their names differ.
    pub attributes: Vec<Attribute>,
}

/// The type of the values in an index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyType {
    /// Hashes.
    Hash,
    /// JSON documents.
    Json,
}

/// A part of a value that queries can ask about.
#[derive(Debug)]
pub struct Attribute {
    /// Where it is in the value.
    pub field: Field,
    /// Its name in queries.
    pub name: Box<[u8]>,
    /// How it is compared.
    pub kind: Kind,
    /// Its options without a value, in capitals, in a fixed order.
    pub flags: Vec<&'static str>,
}

/// The options of an attribute that have no value.
const FLAGS: [&str; 8] =
    ["CASESENSITIVE", "SORTABLE", "UNF", "NOSTEM", "NOINDEX", "WITHSUFFIXTRIE", "INDEXEMPTY", "INDEXMISSING"];

/// The type of an attribute.
#[derive(Debug)]
pub enum Kind {
    /// Strings that are compared as a whole.
    Tag {
        /// The byte between two tags in one string.
        separator: Option<u8>,
    },
    /// Numbers.
    Numeric,
    /// Words.
    Text {
        /// Only reported, because there is no ranking.
        weight: f64,
    },
    /// Vectors of `FLOAT32`.
    Vector {
        /// The number of components.
        dimensions: usize,
        /// Their distance.
        metric: Metric,
        /// The options `M` and `EF_CONSTRUCTION`, if the algorithm is `HNSW`. They are only reported.
        graph: Option<[usize; 2]>,
    },
}

impl Kind {
    /// Its name in commands.
    pub fn name(&self) -> &'static str {
        match self {
            Kind::Tag { .. } => "TAG",
            Kind::Numeric => "NUMERIC",
            Kind::Text { .. } => "TEXT",
            Kind::Vector { .. } => "VECTOR",
        }
    }
}

impl Definition {
    /// Parses the arguments of `FT.CREATE`.
    ///
    /// # Errors
    ///
    /// If they are not valid, exceed a limit, or name an option that is not supported.
    pub fn parse(words: &[&[u8]]) -> Result<Definition, SearchError> {
        let bytes = words.iter().map(|word| word.len() + 1).sum();
        check_limit(bytes, DEFINITION_BYTES_MAX, "bytes in the definition of an index")?;

        let mut definition = Definition {
            arguments: words.iter().map(|word| (*word).into()).collect(),
            digest: words.iter().fold(0, |digest, word| xxh3_64_with_seed(word, digest)),
            repetitions: 1,
            key_type: KeyType::Hash,
            prefixes: Vec::new(),
            stop_words: None,
            attributes: Vec::new(),
        };
        let mut arguments = Arguments(words);
        arguments.value("the name")?;
        while !arguments.accept("SCHEMA") {
            definition.read_option(&mut arguments)?;
        }
        if definition.prefixes.is_empty() {
            definition.prefixes.push(Box::default());
        }

        while let Some(identifier) = arguments.next() {
            let attribute = Attribute::parse(identifier, definition.key_type, &mut arguments)?;
            if definition.find(&attribute.name).is_some() {
                return Err(SearchError::Invalid(format!(
                    "Duplicate field in schema - {}",
                    quote(&attribute.name)
                )));
            }
            definition.attributes.push(attribute);
            check_limit(definition.attributes.len(), ATTRIBUTES_MAX, "attributes in an index")?;

            let same = definition.attributes.iter().filter(|it| *it.field.identifier == *identifier).count();
            check_limit(same, REPETITIONS_MAX, "attributes for one field")?;
            definition.repetitions = definition.repetitions.max(same);
        }
        if definition.attributes.is_empty() {
            return Err(SearchError::Invalid("Fields arguments are missing".into()));
        }
        Ok(definition)
    }

    fn read_option(&mut self, arguments: &mut Arguments<'_>) -> Result<(), SearchError> {
        let word = arguments.next().ok_or_else(|| SearchError::Invalid("No schema found".into()))?;
        match &*option_name(word) {
            "ON" if arguments.accept("HASH") => self.key_type = KeyType::Hash,
            "ON" if arguments.accept("JSON") => self.key_type = KeyType::Json,
            "ON" => return Err(bad_value("ON")),
            "PREFIX" => {
                self.prefixes.extend(arguments.list("PREFIX")?.iter().map(|prefix| (*prefix).into()));
                check_limit(self.prefixes.len(), PREFIXES_MAX, "prefixes in an index")?;
            }
            "STOPWORDS" => {
                let words = arguments.list("STOPWORDS")?.iter();
                self.stop_words = Some(words.map(|word| lower_case(word.to_vec()).into()).collect());
            }
            "LANGUAGE" => arguments.language()?,
            // These only concern the ranking, or the memory of RediSearch.
            "SCORE" => _ = arguments.number("SCORE")?,
            "MAXTEXTFIELDS" | "NOFREQS" | "NOHL" => {}
            name @ ("FILTER" | "LANGUAGE_FIELD" | "SCORE_FIELD" | "PAYLOAD_FIELD" | "TEMPORARY"
            | "NOOFFSETS" | "NOFIELDS" | "SKIPINITIALSCAN" | "INDEXALL") => {
                return Err(SearchError::Unsupported(name.into()));
            }
            _ => return Err(unknown(word)),
        }
        Ok(())
    }

    /// The name of the index.
    pub fn name(&self) -> &[u8] {
        &self.arguments[0]
    }

    /// The arguments of the `FT.CREATE` that creates this index.
    pub fn arguments(&self) -> &[Box<[u8]>] {
        &self.arguments
    }

    /// A hash of the arguments.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The highest number of attributes that have the same field or path.
    pub fn repetitions(&self) -> usize {
        self.repetitions
    }

    /// Whether a key has one of the prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// The memory of the definition and of an empty index, in bytes.
    pub fn bytes(&self) -> usize {
        self.arguments.iter().map(|word| BYTES_PER_ARGUMENT + BYTES_PER_BYTE * word.len()).sum()
    }

    /// The position of the attribute with this name.
    pub(crate) fn find(&self, name: &[u8]) -> Option<usize> {
        self.attributes.iter().position(|attribute| *attribute.name == *name)
    }

    pub(crate) fn is_stop_word(&self, word: &[u8]) -> bool {
        match &self.stop_words {
            Some(words) => words.contains(word),
            None => STOP_WORDS.binary_search_by(|other| other.as_bytes().cmp(word)).is_ok(),
        }
    }

    /// The field of a hash with this name, or the path with this text.
    pub(crate) fn field(key_type: KeyType, identifier: &[u8]) -> Result<Field, SearchError> {
        let invalid = |_| SearchError::Invalid(format!("Invalid JSONPath '{}'", quote(identifier)));
        let path = match key_type {
            KeyType::Hash => None,
            KeyType::Json => Some(Path::parse(identifier).map_err(invalid)?),
        };
        Ok(Field { identifier: identifier.into(), path })
    }
}

impl PartialEq for Definition {
    fn eq(&self, other: &Definition) -> bool {
        self.arguments == other.arguments
    }
}

impl Eq for Definition {}

impl Attribute {
    fn parse(
        identifier: &[u8],
        key_type: KeyType,
        arguments: &mut Arguments<'_>,
    ) -> Result<Self, SearchError> {
        let field = Definition::field(key_type, identifier)?;
        let name = if arguments.accept("AS") { arguments.value("AS")? } else { identifier };

        let invalid = || SearchError::Invalid(format!("Invalid field type for field `{}`", quote(name)));
        let mut kind = match &*option_name(arguments.next().ok_or_else(invalid)?) {
            "TAG" => Kind::Tag { separator: (key_type == KeyType::Hash).then_some(b',') },
            "NUMERIC" => Kind::Numeric,
            "TEXT" => Kind::Text { weight: 1.0 },
            "VECTOR" => parse_vector(arguments)?,
            other @ ("GEO" | "GEOSHAPE") => {
                return Err(SearchError::Unsupported(format!("{other} attributes")));
            }
            _ => return Err(invalid()),
        };

        let mut given = BTreeSet::new();
        loop {
            if let Some(flag) = FLAGS.into_iter().find(|flag| arguments.accept(flag)) {
                given.insert(flag);
            } else if !read_option_of_kind(&mut kind, arguments)? {
                break;
            }
        }

        let flags = FLAGS.into_iter().filter(|flag| given.contains(flag)).collect();
        Ok(Attribute { field, name: name.into(), kind, flags })
    }

    /// Whether it has one of the [`FLAGS`].
    pub(crate) fn has(&self, flag: &str) -> bool {
        self.flags.contains(&flag)
    }

    /// A tag as it is compared.
    pub(crate) fn normal_tag(&self, tag: Vec<u8>) -> Vec<u8> {
        if self.has("CASESENSITIVE") { tag } else { lower_case(tag) }
    }

    /// A string as `SORTBY` compares it.
    pub(crate) fn sorted_text(&self, text: Vec<u8>) -> Vec<u8> {
        if self.has("SORTABLE") && !self.has("UNF") { self.normal_tag(text) } else { text }
    }
}

/// Reads the next option if it has a value and belongs to this type. Returns whether it does.
fn read_option_of_kind(kind: &mut Kind, arguments: &mut Arguments<'_>) -> Result<bool, SearchError> {
    let option = arguments.0.first().map(|word| option_name(word)).unwrap_or_default();
    match (kind, &*option) {
        (Kind::Tag { separator }, "SEPARATOR") => {
            arguments.next();
            let [byte] = arguments.value("SEPARATOR")? else { return Err(bad_value("SEPARATOR")) };
            *separator = Some(*byte);
        }
        (Kind::Text { weight }, "WEIGHT") => {
            arguments.next();
            *weight = arguments.number("WEIGHT")?;
        }
        (Kind::Text { .. }, "PHONETIC") => return Err(SearchError::Unsupported(option)),
        _ => return Ok(false),
    }
    Ok(true)
}

/// Parses the words after `VECTOR`.
fn parse_vector(arguments: &mut Arguments<'_>) -> Result<Kind, SearchError> {
    let algorithm = arguments.value("VECTOR")?;
    let mut graph = match &*option_name(algorithm) {
        "FLAT" => None,
        "HNSW" => Some([16, 200]),
        _ => return Err(SearchError::Unsupported(format!("the algorithm {}", quote(algorithm)))),
    };

    let mut options = Arguments(arguments.list("VECTOR")?);
    let mut has_type = false;
    let mut dimensions = None;
    let mut metric = None;
    while let Some(word) = options.next() {
        match (&*option_name(word), &mut graph) {
            ("TYPE", _) if options.accept("FLOAT32") => has_type = true,
            ("TYPE", _) => {
                let name = quote(options.value("TYPE")?);
                return Err(SearchError::Unsupported(format!("vectors of {name}; use FLOAT32")));
            }
            ("DIM", _) => dimensions = Some(options.count("DIM")?).filter(|count| *count > 0),
            ("DISTANCE_METRIC", _) => {
                let found = Metric::ALL.into_iter().find(|metric| options.accept(metric.name()));
                metric = Some(found.ok_or_else(|| bad_value("DISTANCE_METRIC"))?);
            }
            ("M", Some([edges, _])) => *edges = options.count("M")?,
            ("EF_CONSTRUCTION", Some([_, width])) => *width = options.count("EF_CONSTRUCTION")?,
            // The search is exact, so these have nothing to tune.
            (name @ ("INITIAL_CAP" | "BLOCK_SIZE" | "EF_RUNTIME" | "EPSILON"), _) => {
                _ = options.number(name)?;
            }
            _ => return Err(unknown(word)),
        }
    }

    let (true, Some(dimensions), Some(metric)) = (has_type, dimensions, metric) else {
        return Err(SearchError::Invalid("a vector needs TYPE, a positive DIM, and DISTANCE_METRIC".into()));
    };
    check_limit(dimensions, DIMENSIONS_MAX, "dimensions in a vector")?;
    Ok(Kind::Vector { dimensions, metric, graph })
}

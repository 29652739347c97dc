//! The record of a key: the attributes of its value, in the form in which queries compare them.
//!
//! A record is a sequence of *parts*, each with its length before it. The first is the key. Then each
//! attribute has a part, which is empty if the value lacks the attribute, or else has one byte and the
//! following:
//!
//! | type | content |
//! |---|---|
//! | `TAG` | a part with the string for `SORTBY`, empty if it equals the first tag; a part for each tag |
//! | `NUMERIC` | each number, as `f64` |
//! | `TEXT` | for each word a part, and one for its stem if that differs; an empty word ends a string |
//! | `VECTOR` | for each vector the sum of its squares, and its components unless a hash has them |
//!
//! If the value does not fit the definition, the part [`INVALID`] follows the key. The record still has the
//! attributes that do fit. So it does not grow when a wrong field is deleted or expires, which no limit could
//! refuse.

use std::borrow::Cow;

use quorate_json::{Budget, Document, Json, JsonError, Kind as JsonKind, Path};

use crate::arguments::parse_number;
use crate::definition::{Attribute, Definition, KeyType, Kind};
use crate::limits::{PATH_BYTES_MAX, RECORD_BYTES_MAX, RECORD_STEPS_MAX};
use crate::text::{next_word, stem};
use crate::vector::{COMPONENT_BYTES, Vector};

/// The part that marks a record which no search finds. That of an attribute is empty or begins with 1.
const INVALID: &[u8] = &[0];

/// The steps to find an attribute in a value, or to add a tag or a number.
const ITEM_STEPS: usize = 10;

/// The steps to add a word with its stem.
const WORD_STEPS: usize = 50;

/// Many paths can name the same value. So a document only gets this many steps for each of its bytes.
const DOCUMENT_STEPS_PER_BYTE: usize = 256;

/// A short document gets this many steps.
const DOCUMENT_STEPS_MIN: usize = 4_000_000;

/// For the same reason, its record only has this many bytes for each of its own. Four attributes on an array
/// of digits need half of that.
const RECORD_BYTES_PER_DOCUMENT_BYTE: usize = 32;

/// Beside that, each attribute has this many bytes.
const ATTRIBUTE_BYTES: usize = 16;

/// One step is enough to copy or compare this many bytes.
pub(crate) const BYTES_PER_STEP: usize = 16;

/// The value of a key.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    /// A hash, as the function that finds the value of a field.
    Hash(&'a dyn Fn(&[u8]) -> Option<&'a [u8]>),
    /// A JSON document.
    Json(&'a Document),
}

impl Source<'_> {
    pub(crate) fn key_type(self) -> KeyType {
        match self {
            Source::Hash(_) => KeyType::Hash,
            Source::Json(_) => KeyType::Json,
        }
    }

    /// The steps that all attributes share.
    fn steps_max(self) -> usize {
        let Source::Json(document) = self else { return RECORD_STEPS_MAX };
        let steps = document.text().len().saturating_mul(DOCUMENT_STEPS_PER_BYTE);
        steps.clamp(DOCUMENT_STEPS_MIN, RECORD_STEPS_MAX)
    }

    /// The size that these attributes may have together, in bytes.
    fn bytes_max(self, attributes: usize) -> usize {
        let Source::Json(document) = self else { return RECORD_BYTES_MAX };
        let bytes = document.text().len() * RECORD_BYTES_PER_DOCUMENT_BYTE + attributes * ATTRIBUTE_BYTES;
        bytes.min(RECORD_BYTES_MAX)
    }
}

/// The name of a field in a hash, or a path in a document.
#[derive(Clone, Debug)]
pub struct Field {
    /// As the user has written it.
    pub identifier: Box<[u8]>,
    pub(crate) path: Option<Path>,
}

/// A value in a hash or in a document.
#[derive(Clone, Copy)]
pub(crate) enum Item<'a> {
    Bytes(&'a [u8]),
    Json(Json<'a>),
}

impl Field {
    /// What the field names in a value. Fails if the path needs too much work or memory.
    pub(crate) fn select<'a>(
        &self,
        source: Source<'a>,
        steps: &mut usize,
    ) -> Result<Vec<Item<'a>>, JsonError> {
        *steps += ITEM_STEPS;
        match (source, &self.path) {
            (Source::Hash(field), _) => Ok(field(&self.identifier).map(Item::Bytes).into_iter().collect()),
            (Source::Json(document), Some(path)) => {
                let mut budget = Budget::for_input(document.text().len()).with_memory(PATH_BYTES_MAX);
                let matches = path.select(Json::of(document), &mut budget);
                *steps += budget.steps();
                Ok(matches?.into_iter().map(Item::Json).collect())
            }
            (Source::Json(_), None) => Ok(Vec::new()),
        }
    }
}

impl<'a> Item<'a> {
    /// The elements of an array, or else the item itself. Nulls are left out.
    pub(crate) fn flatten(self) -> impl Iterator<Item = Item<'a>> {
        let array = match self {
            Item::Json(json) if json.kind() == JsonKind::Array => Some(json),
            _ => None,
        };
        let elements = array.into_iter().flat_map(Json::elements).map(Item::Json);
        array.is_none().then_some(self).into_iter().chain(elements).filter(|item| !item.is_null())
    }

    pub(crate) fn is_null(self) -> bool {
        matches!(self, Item::Json(json) if json.kind() == JsonKind::Null)
    }

    pub(crate) fn string(self) -> Option<Cow<'a, [u8]>> {
        match self {
            Item::Bytes(bytes) => Some(Cow::Borrowed(bytes)),
            Item::Json(json) => Some(match json.as_str()? {
                Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
                Cow::Owned(text) => Cow::Owned(text.into_bytes()),
            }),
        }
    }

    fn tags(self) -> Option<Cow<'a, [u8]>> {
        match self {
            Item::Json(json) if json.kind() == JsonKind::Boolean => Some(json.text().as_bytes().into()),
            _ => self.string(),
        }
    }

    fn number(self) -> Option<f64> {
        match self {
            Item::Bytes(bytes) => parse_number(bytes),
            Item::Json(json) => json.as_f64().map(|number| number + 0.0),
        }
    }
}

/// An encoded record.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Record<'a>(pub(crate) &'a [u8]);

impl<'a> Record<'a> {
    pub(crate) fn key(self) -> &'a [u8] {
        Parts(self.0).next().unwrap_or_default()
    }

    /// Whether the value fits the definition. Otherwise no search finds the key.
    pub(crate) fn is_valid(self) -> bool {
        Parts(self.0).nth(1).is_some_and(|part| part != INVALID)
    }

    /// The content of the attribute at this position in a valid record. `None` if the value lacks it.
    pub(crate) fn attribute(self, position: usize) -> Option<&'a [u8]> {
        Parts(self.0).nth(1 + position)?.get(1..)
    }

    /// The same for all attributes of any record.
    pub(crate) fn attributes(self) -> impl Iterator<Item = Option<&'a [u8]>> {
        Parts(self.0).skip(1).skip_while(|part| *part == INVALID).map(|part| part.get(1..))
    }
}

/// The tags in the content of an attribute.
pub(crate) fn tags(content: &[u8]) -> impl Iterator<Item = &[u8]> {
    Parts(content).skip(1)
}

/// The string by which an attribute with tags is sorted.
pub(crate) fn sorted_tags(content: &[u8]) -> Option<&[u8]> {
    let mut parts = Parts(content);
    parts.next().filter(|text| !text.is_empty()).or_else(|| parts.next())
}

/// The numbers in the content of an attribute.
pub(crate) fn numbers(content: &[u8]) -> impl Iterator<Item = f64> {
    content.as_chunks().0.iter().copied().map(f64::from_le_bytes)
}

/// A word of a text.
#[derive(Clone, Copy)]
pub(crate) struct Token<'a> {
    pub(crate) word: &'a [u8],
    pub(crate) stem: &'a [u8],
}

/// The words in the content of an attribute.
pub(crate) fn tokens(content: &[u8]) -> Tokens<'_> {
    Tokens(Parts(content))
}

/// See [`tokens`].
#[derive(Clone)]
pub(crate) struct Tokens<'a>(Parts<'a>);

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    #[inline]
    fn next(&mut self) -> Option<Token<'a>> {
        let word = self.0.next()?;
        Some(Token { word, stem: self.0.next().filter(|stem| !stem.is_empty()).unwrap_or(word) })
    }
}

/// The vectors in the content of an attribute. For a hash, their bytes are empty.
pub(crate) fn vectors(content: &[u8], dimensions: usize) -> impl Iterator<Item = Vector<'_>> {
    content.chunks((1 + dimensions) * COMPONENT_BYTES).filter_map(|chunk| {
        let (squares, bytes) = chunk.split_first_chunk()?;
        Some(Vector { bytes, squares: f32::from_le_bytes(*squares) })
    })
}

/// Encodes the record of a key. Its `old` record only saves time: neither the result nor the steps depend
/// on it.
pub(crate) fn encode(
    definition: &Definition,
    key: &[u8],
    source: Source<'_>,
    old: Option<Record<'_>>,
    steps: &mut usize,
) -> Box<[u8]> {
    let mut record = Vec::new();
    add_part(&mut record, key);
    let key_bytes = record.len();
    let steps_end = steps.saturating_add(source.steps_max());
    let bytes_max = source.bytes_max(definition.attributes.len());
    let mut old_contents = old.unwrap_or_default().attributes();
    let mut is_valid = true;

    for attribute in &definition.attributes {
        let old_tokens = tokens(old_contents.next().flatten().unwrap_or_default());
        let mut writer =
            Writer { definition, attribute, old_tokens, content: Vec::new(), bytes_max, steps: 0 };
        let items = attribute.field.select(source, steps);
        let fits = items.is_ok_and(|items| writer.add_all(&items).is_some());
        *steps += writer.steps;

        is_valid &= fits;
        add_part(&mut record, if fits { &writer.content } else { &[] });
        if *steps > steps_end || record.len() - key_bytes > bytes_max {
            is_valid = false;
            break;
        }
    }

    if !is_valid {
        let mut mark = Vec::new();
        add_part(&mut mark, INVALID);
        record.splice(key_bytes..key_bytes, mark);
    }

    // A copy has the size that is counted, which an allocation that shrinks may not.
    record.as_slice().into()
}

/// Encodes one attribute. Its functions return `None` if a value has the wrong type, or is too large.
struct Writer<'a> {
    definition: &'a Definition,
    attribute: &'a Attribute,
    /// For a text: the words that the old record has from this place on.
    old_tokens: Tokens<'a>,
    content: Vec<u8>,
    bytes_max: usize,
    steps: usize,
}

impl Writer<'_> {
    fn add_all(&mut self, items: &[Item<'_>]) -> Option<()> {
        if items.is_empty() {
            return Some(());
        }

        self.content.push(1);
        let mut scalars = items.iter().flat_map(|item| item.flatten());
        match self.attribute.kind {
            Kind::Tag { separator } => scalars.try_for_each(|item| self.add_tags(&item.tags()?, separator)),
            Kind::Numeric => scalars.try_for_each(|item| self.add_bytes(&item.number()?.to_le_bytes())),
            Kind::Text { .. } => scalars.try_for_each(|item| self.add_text(&item.string()?)),
            Kind::Vector { dimensions, .. } => {
                items.iter().try_for_each(|it| self.add_vectors(*it, dimensions))
            }
        }
    }

    fn add_tags(&mut self, text: &[u8], separator: Option<u8>) -> Option<()> {
        self.count(text)?;
        let attribute = self.attribute;
        let tags = text.split(|byte| Some(*byte) == separator).map(<[u8]>::trim_ascii);
        let tags = tags.filter(|tag| !tag.is_empty() || attribute.has("INDEXEMPTY"));
        let mut tags = tags.map(|tag| attribute.normal_tag(tag.to_vec())).peekable();

        let is_first = self.content.len() == 1;
        if is_first {
            let sorted = attribute.sorted_text(text.to_vec());
            self.add_part(if tags.peek() == Some(&sorted) { &[] } else { &sorted })?;
        }
        tags.try_for_each(|tag| self.add_part(&tag))
    }

    fn add_text(&mut self, mut text: &[u8]) -> Option<()> {
        self.count(text)?;
        let is_empty = text.is_empty();
        let has_stems = !self.attribute.has("NOSTEM");

        let mut buffer = Vec::new();
        while let Some(word) = next_word(&mut text, buffer) {
            self.steps += WORD_STEPS;
            self.add_word(&word, has_stems)?;
            buffer = word;
        }

        // The "stem" of the end says whether the string was empty.
        self.old_tokens.find(|token| token.word.is_empty());
        self.add_part(&[])?;
        self.add_part(if is_empty { &[] } else { b"." })
    }

    fn add_word(&mut self, word: &[u8], has_stem: bool) -> Option<()> {
        // Most writes leave a text as it is, and stems take most of the time.
        let old = self.old_tokens.clone().next().filter(|token| !token.word.is_empty());
        let stem = match old {
            Some(old) if old.word == word => Cow::Borrowed(old.stem),
            _ if self.definition.is_stop_word(word) => return Some(()),
            _ if has_stem => stem(word),
            _ => Cow::Borrowed(word),
        };
        if old.is_some() {
            self.old_tokens.next();
        }

        self.add_part(word)?;
        self.add_part(if *stem == *word { &[] } else { &stem })
    }

    fn add_vectors(&mut self, item: Item<'_>, dimensions: usize) -> Option<()> {
        match item {
            Item::Bytes(bytes) => {
                self.steps += dimensions * COMPONENT_BYTES / BYTES_PER_STEP;
                self.add_bytes(&Vector::new(bytes, dimensions)?.squares.to_le_bytes())
            }
            _ if item.is_null() => Some(()),
            Item::Json(json) if json.elements().next()?.kind() == JsonKind::Array => {
                json.elements().try_for_each(|array| self.add_array(array, dimensions))
            }
            Item::Json(json) => self.add_array(json, dimensions),
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "vectors are stored as FLOAT32")]
    fn add_array(&mut self, array: Json<'_>, dimensions: usize) -> Option<()> {
        let mut bytes = Vec::new();
        for element in array.elements().take(dimensions + 1) {
            self.steps += ITEM_STEPS;
            bytes.extend((element.as_f64()? as f32).to_le_bytes());
        }
        self.add_bytes(&Vector::new(&bytes, dimensions)?.squares.to_le_bytes())?;
        self.add_bytes(&bytes)
    }

    /// Counts a string before it is copied.
    fn count(&mut self, text: &[u8]) -> Option<()> {
        self.steps += ITEM_STEPS + text.len() / 2;
        (text.len() <= RECORD_BYTES_MAX).then_some(())
    }

    fn add_part(&mut self, part: &[u8]) -> Option<()> {
        add_length(&mut self.content, part.len());
        self.add_bytes(part)
    }

    fn add_bytes(&mut self, bytes: &[u8]) -> Option<()> {
        self.steps += ITEM_STEPS;
        self.content.extend_from_slice(bytes);
        (self.content.len() <= self.bytes_max).then_some(())
    }
}

fn add_part(bytes: &mut Vec<u8>, part: &[u8]) {
    add_length(bytes, part.len());
    bytes.extend_from_slice(part);
}

/// Adds seven bits in each byte, beginning with the lowest. The eighth says that more follow.
fn add_length(bytes: &mut Vec<u8>, mut length: usize) {
    while length >= 0x80 {
        bytes.push(length.to_le_bytes()[0] | 0x80);
        length >>= 7;
    }
    bytes.push(length.to_le_bytes()[0]);
}

/// Reads parts.
#[derive(Clone)]
struct Parts<'a>(&'a [u8]);

impl<'a> Iterator for Parts<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let mut length = 0;
        let mut shift = 0;
        loop {
            let byte = *self.0.split_off_first()?;
            length |= usize::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return self.0.split_off(..length);
            }
            shift += 7;
        }
    }
}

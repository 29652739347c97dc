//! Reads a value inside a document.

use std::borrow::Cow;
use std::iter;

use crate::{Budget, Document, JsonError, Number, scan};

/// The memory for a member of an object in a list, in bytes.
const MEMBER_BYTES: usize = 32;

/// The steps to sort a member by its name.
pub(crate) const SORTING_STEPS: usize = 16;

/// A value, as its part of a canonical text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Json<'a>(&'a str);

/// The type of a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `null`.
    Null,
    /// `true` or `false`.
    Boolean,
    /// A number without a fraction or an exponent, which fits into 64 bits.
    Integer,
    /// Any other number.
    Float,
    /// A string.
    String,
    /// An array.
    Array,
    /// An object.
    Object,
}

impl Kind {
    /// The name that JSON.TYPE returns.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Integer => "integer",
            Kind::Float => "number",
            Kind::String => "string",
            Kind::Array => "array",
            Kind::Object => "object",
        }
    }
}

impl<'a> Json<'a> {
    /// The outermost value of a document.
    #[inline]
    pub fn of(document: &'a Document) -> Json<'a> {
        Json(document.text())
    }

    #[inline]
    pub(crate) fn of_canonical(text: &'a str) -> Json<'a> {
        Json(text)
    }

    /// The canonical text.
    #[inline]
    pub fn text(self) -> &'a str {
        self.0
    }

    /// The type.
    #[inline]
    pub fn kind(self) -> Kind {
        match self.0.as_bytes()[0] {
            b'n' => Kind::Null,
            b't' | b'f' => Kind::Boolean,
            b'"' => Kind::String,
            b'[' => Kind::Array,
            b'{' => Kind::Object,
            _ if self.0.bytes().any(|byte| matches!(byte, b'.' | b'e')) => Kind::Float,
            _ => Kind::Integer,
        }
    }

    /// The value of a boolean.
    pub fn as_bool(self) -> Option<bool> {
        self.0.parse().ok()
    }

    /// The value of a number.
    pub fn as_number(self) -> Option<Number> {
        self.0.parse().map(Number::Integer).ok().or_else(|| self.as_f64().map(Number::Float))
    }

    /// The nearest float to a number.
    #[inline]
    pub fn as_f64(self) -> Option<f64> {
        self.0.parse().ok()
    }

    /// The content of a string.
    pub fn as_str(self) -> Option<Cow<'a, str>> {
        let mut rest = self.inside(b'"')?;
        if !rest.contains('\\') {
            return Some(Cow::Borrowed(rest));
        }

        let mut content = String::with_capacity(rest.len());
        while let Some((plain, escaped)) = rest.split_once('\\') {
            let (character, length) = match escaped.as_bytes()[0] {
                b'u' => (char::from(u8::from_str_radix(&escaped[1..5], 16).ok()?), 5),
                letter => (unescaped(letter)?, 1),
            };
            content.push_str(plain);
            content.push(character);
            rest = &escaped[length..];
        }
        content.push_str(rest);
        Some(Cow::Owned(content))
    }

    /// The length of a string's content in bytes; 0 for other values.
    ///
    /// # Errors
    ///
    /// If the budget is used up.
    pub fn string_length(self, budget: &mut Budget) -> Result<usize, JsonError> {
        let bytes = self.inside(b'"').unwrap_or_default().as_bytes();
        budget.scan(bytes.len())?;

        let mut length = bytes.len();
        let mut at = scan::plain_end(bytes, 0);
        while at < bytes.len() {
            // Each escape stands for one byte.
            length -= if bytes[at + 1] == b'u' { 5 } else { 1 };
            at = scan::plain_end(bytes, at + 2);
        }
        Ok(length)
    }

    /// The elements of an array. Other values have none.
    #[inline]
    pub fn elements(self) -> impl Iterator<Item = Json<'a>> + use<'a> {
        let mut rest = self.inside(b'[').unwrap_or_default();
        iter::from_fn(move || (!rest.is_empty()).then(|| take_value(&mut rest)))
    }

    /// The names and values of an object. Other values have none.
    #[inline]
    pub fn members(self) -> impl Iterator<Item = (Json<'a>, Json<'a>)> + use<'a> {
        let mut rest = self.inside(b'{').unwrap_or_default();
        iter::from_fn(move || (!rest.is_empty()).then(|| (take_value(&mut rest), take_value(&mut rest))))
    }

    /// The elements of an array, or the values of an object.
    pub(crate) fn children(self) -> impl Iterator<Item = Json<'a>> + use<'a> {
        self.elements().chain(self.members().map(|(_, value)| value))
    }

    /// The number of elements or members.
    ///
    /// # Errors
    ///
    /// If the budget is used up.
    pub fn count(self, budget: &mut Budget) -> Result<usize, JsonError> {
        let count = self.children().count();
        budget.scan(self.0.len())?;
        budget.spend(count)?;
        Ok(count)
    }

    /// Whether it is an array or an object.
    #[inline]
    pub(crate) fn is_container(self) -> bool {
        matches!(self.0.as_bytes()[0], b'[' | b'{')
    }

    /// Whether it is `[]` or `{}`.
    pub fn is_empty_container(self) -> bool {
        matches!(self.0, "[]" | "{}")
    }

    /// The levels of arrays and objects in it.
    pub(crate) fn depth(self) -> usize {
        if self.is_container() { scan::container(self.0.as_bytes()).depth } else { 0 }
    }

    /// The offset of its text in that of a value which contains it.
    #[inline]
    pub(crate) fn offset_in(self, outer: Json<'_>) -> usize {
        self.0.as_ptr().addr() - outer.0.as_ptr().addr()
    }

    /// A copy as a document of its own.
    pub(crate) fn to_document(self) -> Document {
        Document::of_canonical(self.0.into())
    }

    /// Whether two values are equal, apart from the order of members. An integer differs from a float.
    ///
    /// # Errors
    ///
    /// If the budget is used up.
    pub fn equals(self, other: Json<'_>, budget: &mut Budget) -> Result<bool, JsonError> {
        if self.0.len() != other.0.len() {
            return Ok(false);
        }
        budget.scan(2 * self.0.len())?;
        if self == other || self.kind() != other.kind() || !self.is_container() {
            return Ok(self == other);
        }

        // With equal lengths, neither value can have further children after equal ones.
        for (one, other) in self.elements().zip(other.elements()) {
            if !one.equals(other, budget)? {
                return Ok(false);
            }
        }
        let members = self.sorted_members(budget)?;
        let others = other.sorted_members(budget)?;
        let mut are_equal = true;
        for (one, other) in members.iter().zip(&others) {
            are_equal = are_equal && one.0 == other.0 && one.1.equals(other.1, budget)?;
        }
        budget.release((members.len() + others.len()) * MEMBER_BYTES);
        Ok(are_equal)
    }

    fn sorted_members(self, budget: &mut Budget) -> Result<Vec<(Json<'a>, Json<'a>)>, JsonError> {
        let mut members = Vec::new();
        for member in self.members() {
            budget.take(MEMBER_BYTES)?;
            budget.spend(SORTING_STEPS)?;
            members.push(member);
        }
        members.sort_unstable_by_key(|(name, _)| name.0);
        Ok(members)
    }

    /// The text between the brackets or quotes, if it begins with this one.
    #[inline]
    pub(crate) fn inside(self, opening: u8) -> Option<&'a str> {
        (self.0.as_bytes()[0] == opening).then(|| &self.0[1..self.0.len() - 1])
    }
}

/// Removes the first value from the inside of an array or an object, with the comma or colon after it.
#[inline]
fn take_value<'a>(rest: &mut &'a str) -> Json<'a> {
    let (value, after) = rest.split_at(scan::value_length(rest.as_bytes()));
    *rest = after.get(1..).unwrap_or_default();
    Json(value)
}

/// The character for which a backslash and this letter stand, except for `u`.
pub(crate) fn unescaped(letter: u8) -> Option<char> {
    Some(match letter {
        b'"' | b'\\' | b'/' => char::from(letter),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => return None,
    })
}

/// Appends the canonical spelling of a character in a string.
pub(crate) fn push_character(text: &mut String, character: char) {
    match character {
        '"' => text.push_str("\\\""),
        '\\' => text.push_str("\\\\"),
        '\u{8}' => text.push_str("\\b"),
        '\u{c}' => text.push_str("\\f"),
        '\n' => text.push_str("\\n"),
        '\r' => text.push_str("\\r"),
        '\t' => text.push_str("\\t"),
        ..'\u{20}' => {
            text.push_str("\\u00");
            let digits = [u32::from(character) / 16, u32::from(character) % 16];
            text.extend(digits.into_iter().filter_map(|digit| char::from_digit(digit, 16)));
        }
        _ => text.push(character),
    }
}

/// Appends the JSON string with this content.
pub fn push_string(text: &mut String, content: &str) {
    text.push('"');
    for character in content.chars() {
        push_character(text, character);
    }
    text.push('"');
}

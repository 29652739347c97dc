//! Checks a JSON text, and writes its canonical form in the same pass.
//!
//! serde_json would build a tree, and rounds floats correctly only with a feature that changes all its other
//! uses. The errors have its wording, because those of RedisJSON do.

use quorate_base::limits::{JSON_DEPTH_MAX, VALUE_BYTES_MAX};

use crate::value::{SORTING_STEPS, push_character, unescaped};
use crate::{Budget, FloatType, JsonError, scan};

/// The memory for a [`Member`], and for its copy while the names are compared, in bytes.
const MEMBER_BYTES: usize = 48;

/// Up to this many names are compared with each other without sorting.
const FEW_MEMBERS: usize = 16;

/// The steps to convert a float to its value and back, and to round it to a [`FloatType`].
const FLOAT_STEPS: usize = 12;
const NARROWING_STEPS: usize = 60;

/// A float with up to this many digits has no shorter spelling.
const EXACT_DIGITS_MAX: usize = 15;

/// The canonical form of a JSON text. Its length remains taken from the budget.
pub(crate) fn canonical(
    text: &[u8],
    floats: Option<FloatType>,
    budget: &mut Budget,
) -> Result<String, JsonError> {
    budget.take(text.len())?;
    budget.scan(text.len())?;
    let input = str::from_utf8(text).map_err(|_| JsonError::Encoding)?;
    let output = String::with_capacity(input.len());
    let mut parser = Parser { input, at: 0, output, members: Vec::new(), floats, budget };

    parser.value(0)?;
    if parser.next_token().is_some() {
        return Err(parser.error("trailing characters"));
    }
    if parser.output.len() > VALUE_BYTES_MAX {
        return Err(JsonError::TooLong);
    }
    Ok(parser.output)
}

/// The offsets of a member in the output.
#[derive(Clone, Copy)]
struct Member {
    start: usize,
    name_end: usize,
    end: usize,
}

struct Parser<'a> {
    input: &'a str,
    /// The offset of the next byte in the input.
    at: usize,
    output: String,
    /// The members of all objects that have begun and not ended.
    members: Vec<Member>,
    floats: Option<FloatType>,
    budget: &'a mut Budget,
}

impl Parser<'_> {
    /// Parses a value inside `depth` arrays and objects.
    fn value(&mut self, depth: usize) -> Result<(), JsonError> {
        self.budget.scan(0)?;
        match self.next_token() {
            None => Err(self.error("EOF while parsing a value")),
            Some(b'"') => self.string(),
            Some(b'-' | b'0'..=b'9') => self.number(None),
            Some(b'[' | b'{') if depth == JSON_DEPTH_MAX => Err(self.error("recursion limit exceeded")),
            Some(b'[') => self.array(depth + 1),
            Some(b'{') => self.object(depth + 1),
            Some(b't') => self.word("true"),
            Some(b'f') => self.word("false"),
            Some(b'n') => self.word("null"),
            Some(_) => Err(self.error("expected value")),
        }
    }

    fn word(&mut self, word: &str) -> Result<(), JsonError> {
        for letter in word.bytes() {
            match self.peek() {
                None => return Err(self.error("EOF while parsing a value")),
                Some(byte) if byte != letter => return Err(self.error("expected ident")),
                Some(_) => self.at += 1,
            }
        }
        self.output.push_str(word);
        Ok(())
    }

    fn array(&mut self, depth: usize) -> Result<(), JsonError> {
        self.copy('[');
        match self.next_token() {
            None => return Err(self.error("EOF while parsing a list")),
            Some(b']') => {}
            Some(_) => self.elements(depth)?,
        }
        self.copy(']');
        Ok(())
    }

    fn elements(&mut self, depth: usize) -> Result<(), JsonError> {
        let mut floats = self.floats;
        loop {
            if floats.is_some() && matches!(self.next_token(), Some(b'-' | b'0'..=b'9')) {
                self.number(floats)?;
            } else {
                floats = None;
                self.value(depth)?;
            }

            match self.next_token() {
                Some(b',') => self.copy(','),
                Some(b']') => return Ok(()),
                Some(_) => return Err(self.error("expected `,` or `]`")),
                None => return Err(self.error("EOF while parsing a list")),
            }
            if self.next_token() == Some(b']') {
                return Err(self.error("trailing comma"));
            }
        }
    }

    fn object(&mut self, depth: usize) -> Result<(), JsonError> {
        self.copy('{');
        let first = self.members.len();
        while self.next_token() != Some(b'}') {
            self.member(depth)?;

            match self.next_token() {
                Some(b',') => self.copy(','),
                Some(b'}') => break,
                Some(_) => return Err(self.error("expected `,` or `}`")),
                None => return Err(self.error("EOF while parsing an object")),
            }
            if self.next_token() == Some(b'}') {
                return Err(self.error("trailing comma"));
            }
        }

        self.remove_repeated_names(first)?;
        self.budget.release((self.members.len() - first) * MEMBER_BYTES);
        self.members.truncate(first);
        self.copy('}');
        Ok(())
    }

    fn member(&mut self, depth: usize) -> Result<(), JsonError> {
        let start = self.output.len();
        match self.peek() {
            Some(b'"') => self.string()?,
            Some(_) => return Err(self.error("key must be a string")),
            None => return Err(self.error("EOF while parsing an object")),
        }
        let name_end = self.output.len();

        match self.next_token() {
            Some(b':') => self.copy(':'),
            Some(_) => return Err(self.error("expected `:`")),
            None => return Err(self.error("EOF while parsing an object")),
        }
        self.value(depth)?;

        self.budget.take(MEMBER_BYTES)?;
        self.members.push(Member { start, name_end, end: self.output.len() });
        Ok(())
    }

    /// If the object whose members begin at `first` repeats a name, keeps the last value in the first place.
    fn remove_repeated_names(&mut self, first: usize) -> Result<(), JsonError> {
        let members = &self.members[first..];
        let name = |member: &Member| &self.output.as_bytes()[member.start..member.name_end];
        let is_repeated = |at: usize| members[..at].iter().any(|other| name(other) == name(&members[at]));
        if members.len() <= FEW_MEMBERS && !(1..members.len()).any(is_repeated) {
            return Ok(());
        }

        self.budget.spend(members.len() * SORTING_STEPS)?;
        let mut sorted = members.to_vec();
        sorted.sort_unstable_by_key(|member| (name(member), member.start));
        let groups = || sorted.chunk_by(|one, other| name(one) == name(other));
        if groups().count() == members.len() {
            return Ok(());
        }

        let start = members[0].start;
        let length = self.output.len() - start;
        self.budget.take(length)?;
        let mut kept: Vec<(usize, &Member)> = groups().map(|it| (it[0].start, &it[it.len() - 1])).collect();
        kept.sort_unstable_by_key(|(place, _)| *place);
        let texts: Vec<&str> = kept.iter().map(|(_, it)| &self.output[it.start..it.end]).collect();
        let text = texts.join(",");

        self.output.truncate(start);
        self.output.push_str(&text);
        self.budget.release(length);
        Ok(())
    }

    fn string(&mut self) -> Result<(), JsonError> {
        let bytes = self.input.as_bytes();
        let mut start = self.at;
        self.at += 1;
        loop {
            self.at = scan::plain_end(bytes, self.at);
            match (self.peek(), bytes.get(self.at + 1)) {
                (Some(b'"'), _) => break,
                // These escapes are canonical.
                (Some(b'\\'), Some(b'"' | b'\\' | b'b' | b'f' | b'n' | b'r' | b't')) => self.at += 2,
                (Some(b'\\'), _) => {
                    self.output.push_str(&self.input[start..self.at]);
                    let character = self.escape()?;
                    push_character(&mut self.output, character);
                    start = self.at;
                }
                (Some(_), _) => {
                    return Err(
                        self.error("control character (\\u0000-\\u001F) found while parsing a string")
                    );
                }
                (None, _) => return Err(self.error("EOF while parsing a string")),
            }
        }

        self.at += 1;
        self.output.push_str(&self.input[start..self.at]);
        Ok(())
    }

    /// Parses a backslash and what belongs to it.
    fn escape(&mut self) -> Result<char, JsonError> {
        self.at += 1;
        let letter = self.peek().ok_or_else(|| self.error("EOF while parsing a string"))?;
        if letter != b'u' {
            let character = unescaped(letter).ok_or_else(|| self.error("invalid escape"))?;
            self.at += 1;
            return Ok(character);
        }

        self.at += 1;
        let first = self.code_unit()?;
        if let Some(character) = char::from_u32(first.into()) {
            return Ok(character);
        }
        let mut second = 0;
        if self.input.as_bytes()[self.at..].starts_with(b"\\u") {
            self.at += 2;
            second = self.code_unit()?;
        }
        let character = char::decode_utf16([first, second]).next().and_then(Result::ok);
        character.ok_or_else(|| self.error("lone surrogate in hex escape"))
    }

    fn code_unit(&mut self) -> Result<u16, JsonError> {
        let digits = self.input.get(self.at..self.at + 4).filter(|digits| !digits.starts_with('+'));
        let unit = digits.and_then(|digits| u16::from_str_radix(digits, 16).ok());
        let unit = unit.ok_or_else(|| self.error("invalid escape"))?;
        self.at += 4;
        Ok(unit)
    }

    fn number(&mut self, float_type: Option<FloatType>) -> Result<(), JsonError> {
        let start = self.at;
        let is_canonical = self.skip_number()?;
        let text = &self.input[start..self.at];
        if is_canonical && float_type.is_none() {
            self.output.push_str(text);
            return Ok(());
        }

        self.budget.spend(FLOAT_STEPS)?;
        let float = text.parse().ok().filter(|float: &f64| float.is_finite());
        let mut float = float.ok_or_else(|| self.error("number out of range"))?;
        if let Some(float_type) = float_type {
            self.budget.spend(NARROWING_STEPS)?;
            float = float_type.narrow(float).ok_or(JsonError::FloatOutOfRange)?;
        }

        // Only here can the output grow beyond the input: 1e15 has 18 characters in it.
        let mut buffer = ryu::Buffer::new();
        let canonical = buffer.format_finite(float);
        self.budget.take(2 * canonical.len().saturating_sub(text.len()))?;
        self.output.push_str(canonical);
        Ok(())
    }

    /// Checks the syntax of a number. Returns whether it is certainly canonical, as most numbers are.
    fn skip_number(&mut self) -> Result<bool, JsonError> {
        let input = self.input;
        let start = self.at;
        self.at += usize::from(self.peek() == Some(b'-'));
        let whole_start = self.at;
        let whole = self.digits()?;
        let is_below_one = input.as_bytes()[whole_start] == b'0';
        if is_below_one && whole > 1 {
            self.at = whole_start + 1;
            return Err(self.error("invalid number"));
        }

        let mut places = 0;
        if self.peek() == Some(b'.') {
            self.at += 1;
            places = self.digits()?;
        }
        if matches!(self.peek(), Some(b'e' | b'E')) {
            self.at += 1;
            self.at += usize::from(matches!(self.peek(), Some(b'+' | b'-')));
            self.digits()?;
            return Ok(false);
        }

        let text = &input[start..self.at];
        if places == 0 {
            let fits = whole < 19 || text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok();
            return Ok(fits && text != "-0");
        }
        let fraction = &text[text.len() - places..];
        let needs_exponent = is_below_one && fraction.starts_with("00000");
        Ok(whole + places <= EXACT_DIGITS_MAX && (places == 1 || !text.ends_with('0')) && !needs_exponent)
    }

    /// Skips at least one digit. Returns their number.
    fn digits(&mut self) -> Result<usize, JsonError> {
        let count = self.input.as_bytes()[self.at..].iter().take_while(|it| it.is_ascii_digit()).count();
        self.at += count;
        match (count, self.peek()) {
            (0, None) => Err(self.error("EOF while parsing a value")),
            (0, Some(_)) => Err(self.error("invalid number")),
            _ => Ok(count),
        }
    }

    #[inline]
    fn peek(&self) -> Option<u8> {
        self.input.as_bytes().get(self.at).copied()
    }

    /// Skips white space, and returns the next byte.
    #[inline]
    fn next_token(&mut self) -> Option<u8> {
        while matches!(self.peek(), Some(b' ' | b'\n' | b'\r' | b'\t')) {
            self.at += 1;
        }
        self.peek()
    }

    /// Moves the next character, which is this one, to the output.
    #[inline]
    fn copy(&mut self, character: char) {
        self.output.push(character);
        self.at += 1;
    }

    /// The error for a problem at the next byte, or at the last one if there is none.
    #[cold]
    fn error(&self, problem: &'static str) -> JsonError {
        let read = &self.input.as_bytes()[..self.input.len().min(self.at + 1)];
        let line = 1 + read.iter().filter(|byte| **byte == b'\n').count();
        let column = read.iter().rev().take_while(|byte| **byte != b'\n').count();
        JsonError::Syntax { problem, line, column }
    }
}

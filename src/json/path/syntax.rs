//! Parses a JSONPath. Spaces may stand between all tokens.

use quorate_base::limits::JSON_PATH_DEPTH_MAX;

use super::{Comparison, Filter, Operand, Segment};
use crate::{Document, JsonError, push_string};

/// An operator comes before those with which it begins.
const COMPARISONS: [(&str, Comparison); 7] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessOrEqual),
    ("<", Comparison::Less),
    (">=", Comparison::GreaterOrEqual),
    (">", Comparison::Greater),
    ("=~", Comparison::Matches),
];

/// Parses a path that begins with `$`.
pub(super) fn parse(text: &str) -> Result<Vec<Segment>, JsonError> {
    let mut parser = Parser { text, rest: &text[1..], depth: 0 };
    let segments = parser.segments()?;
    if parser.rest.is_empty() { Ok(segments) } else { Err(parser.expected("'.' or '['")) }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    /// The number of filters and parentheses that have begun and not ended.
    depth: usize,
}

impl<'a> Parser<'a> {
    /// Parses what follows `$` or `@`.
    fn segments(&mut self) -> Result<Vec<Segment>, JsonError> {
        let mut segments = Vec::from_iter(self.shorthand());
        loop {
            let descends = self.accept("..");
            if descends {
                segments.push(Segment::Descendants);
            }
            let has_dot = descends || self.accept(".");

            if self.accept("[") {
                segments.push(self.bracket()?);
                self.expect("]", "']'")?;
            } else if has_dot {
                segments.push(self.shorthand().ok_or_else(|| self.expected("a name, '*' or '['"))?);
            } else {
                return Ok(segments);
            }
        }
    }

    /// Parses `*` or a name without quotes.
    fn shorthand(&mut self) -> Option<Segment> {
        if self.accept("*") {
            return Some(Segment::Children);
        }
        let name =
            self.take_while(|it| it.is_ascii_alphanumeric() || !it.is_ascii() || "-_`~+#%$^/:".contains(it));
        (!name.is_empty()).then(|| Segment::Names(vec![format!("\"{name}\"")]))
    }

    fn bracket(&mut self) -> Result<Segment, JsonError> {
        if self.accept("*") {
            return Ok(Segment::Children);
        }
        if self.accept("?") {
            return self.filter().map(Segment::Filter);
        }
        if let Some(first) = self.string()? {
            let mut names = vec![first];
            while self.accept(",") {
                names.push(self.string()?.ok_or_else(|| self.expected("a name in quotes"))?);
            }
            return Ok(Segment::Names(names));
        }

        let first = self.integer();
        if self.accept(":") {
            return self.slice(first.unwrap_or(0));
        }
        let mut indexes = vec![first.ok_or_else(|| self.expected("an index, a name in quotes, '*' or '?'"))?];
        while self.accept(",") {
            indexes.push(self.integer().ok_or_else(|| self.expected("an index"))?);
        }
        Ok(Segment::Indexes(indexes))
    }

    /// Parses what follows the first colon.
    fn slice(&mut self, start: i64) -> Result<Segment, JsonError> {
        let end = self.integer().unwrap_or(i64::MAX);
        let step = if self.accept(":") { self.integer().unwrap_or(1) } else { 1 };
        let step = usize::try_from(step).ok().filter(|step| *step > 0);
        Ok(Segment::Slice { start, end, step: step.ok_or_else(|| self.expected("a positive step"))? })
    }

    /// Parses conditions with `&&`, which binds more strongly, and `||`.
    fn filter(&mut self) -> Result<Filter, JsonError> {
        if self.depth == JSON_PATH_DEPTH_MAX {
            return Err(JsonError::PathTooLarge);
        }
        self.depth += 1;
        let filter = self.list("||", Filter::Any, |parser| parser.list("&&", Filter::All, Parser::condition));
        self.depth -= 1;
        filter
    }

    fn list(
        &mut self,
        operator: &str,
        combine: fn(Vec<Filter>) -> Filter,
        part: fn(&mut Self) -> Result<Filter, JsonError>,
    ) -> Result<Filter, JsonError> {
        let mut parts = vec![part(self)?];
        while self.accept(operator) {
            parts.push(part(self)?);
        }
        Ok(if parts.len() == 1 { parts.remove(0) } else { combine(parts) })
    }

    fn condition(&mut self) -> Result<Filter, JsonError> {
        if self.accept("(") {
            let filter = self.filter()?;
            self.expect(")", "')'")?;
            return Ok(filter);
        }

        let left = self.operand()?;
        match COMPARISONS.into_iter().find(|(operator, _)| self.accept(operator)) {
            Some((_, comparison)) => Ok(Filter::Compare(left, comparison, self.operand()?)),
            None => Ok(Filter::Exists(left)),
        }
    }

    fn operand(&mut self) -> Result<Operand, JsonError> {
        if self.accept("@") {
            return self.segments().map(Operand::Relative);
        }
        if self.accept("$") {
            return Ok(Operand::Absolute { offset: self.offset(), segments: self.segments()? });
        }
        if let Some(string) = self.string()? {
            return Ok(Operand::Literal(Document::of_canonical(string)));
        }

        let error = self.expected("'@', '$', a string, a number, true, false or null");
        let word = self.take_while(|it| it.is_ascii_alphanumeric() || "+-.".contains(it));
        Document::parse(word.as_bytes()).map(Operand::Literal).map_err(|_| error)
    }

    /// Parses a text in single or double quotes, if one follows. Returns it as a JSON string.
    fn string(&mut self) -> Result<Option<String>, JsonError> {
        let Some(quote) = ["'", "\""].into_iter().find(|quote| self.accept(quote)) else { return Ok(None) };
        let mut content = String::new();
        loop {
            content.push_str(self.take_while(|it| it != '\\' && !quote.starts_with(it)));
            if let Some(rest) = self.rest.strip_prefix(quote) {
                self.rest = rest;
                break;
            }

            let escaped = self.rest.get(1..2).filter(|it| *it == quote || *it == "\\");
            content.push_str(escaped.ok_or_else(|| self.expected("a closing quote, or an escaped one"))?);
            self.rest = &self.rest[2..];
        }

        let mut string = String::new();
        push_string(&mut string, &content);
        Ok(Some(string))
    }

    /// Parses an integer, if one follows. One that is too large becomes the nearest that is not.
    fn integer(&mut self) -> Option<i64> {
        self.skip_spaces();
        let sign = usize::from(self.rest.starts_with('-'));
        let digits = self.rest[sign..].bytes().take_while(u8::is_ascii_digit).count();
        if digits == 0 {
            return None;
        }

        let (integer, rest) = self.rest.split_at(sign + digits);
        self.rest = rest;
        Some(integer.parse().unwrap_or(if sign == 0 { i64::MAX } else { i64::MIN }))
    }

    /// Skips spaces, and then the token if it follows.
    fn accept(&mut self, token: &str) -> bool {
        self.skip_spaces();
        let Some(rest) = self.rest.strip_prefix(token) else { return false };
        self.rest = rest;
        true
    }

    fn expect(&mut self, token: &str, description: &'static str) -> Result<(), JsonError> {
        if self.accept(token) { Ok(()) } else { Err(self.expected(description)) }
    }

    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start_matches(' ');
    }

    fn take_while(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        let (taken, rest) = self.rest.split_at(self.rest.find(|it| !belongs(it)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn offset(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    fn expected(&self, expected: &'static str) -> JsonError {
        JsonError::PathSyntax { position: self.offset(), expected }
    }
}

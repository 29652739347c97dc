//! Splits the text of a script into tokens.

use std::ops::Range;

use crate::number::parse_number;

/// A token. Names and strings are in [`Lexer::text`].
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Token {
    End,
    Name,
    String,
    Number(f64),
    Keyword(Keyword),
    /// One to three characters, such as `<=`.
    Symbol(&'static str),
    /// A character that begins no token.
    Unknown(u8),
}

macro_rules! keywords {
    ($($keyword:ident $text:literal)*) => {
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(super) enum Keyword { $($keyword,)* }

        const KEYWORDS: &[(&str, Keyword)] = &[$(($text, Keyword::$keyword),)*];
    };
}

keywords! {
    And "and" Break "break" Do "do" Else "else" ElseIf "elseif" End "end" False "false" For "for"
    Function "function" If "if" In "in" Local "local" Nil "nil" Not "not" Or "or" Repeat "repeat"
    Return "return" Then "then" True "true" Until "until" While "while"
}

/// All symbols. `...` comes before `..`, and so on, because the first one that matches is used.
const SYMBOLS: &[&str] = &[
    "...", "..", "==", "~=", "<=", ">=", "+", "-", "*", "/", "%", "^", "#", "<", ">", "=", "(", ")", "{",
    "}", "[", "]", ";", ":", ",", ".",
];

/// Reads tokens.
#[derive(Debug)]
pub(super) struct Lexer<'a> {
    source: &'a [u8],
    at: usize,
    /// The line of the next character.
    pub(super) line: u32,
    /// The content of the last name or string.
    pub(super) text: Vec<u8>,
    /// Where the last token began, for errors.
    start: usize,
}

/// Why the text is not a script, without the position. The second part is the text near the error; `None` at
/// the end of the script.
#[derive(Debug)]
pub(super) struct LexError(pub(super) &'static str, pub(super) Option<Vec<u8>>);

impl Keyword {
    pub(super) fn text(self) -> &'static str {
        KEYWORDS.iter().find(|(_, keyword)| *keyword == self).map_or("", |(text, _)| text)
    }
}

impl<'a> Lexer<'a> {
    pub(super) fn new(source: &'a [u8]) -> Lexer<'a> {
        Lexer { source, at: 0, line: 1, text: Vec::new(), start: 0 }
    }

    /// The position of the last token in the source, from which `written` gets its text for an error.
    pub(super) fn last_token(&self) -> Range<usize> {
        self.start..self.at
    }

    /// A part of the text, for errors.
    pub(super) fn written(&self, range: Range<usize>) -> String {
        String::from_utf8_lossy(&self.source[range]).into_owned()
    }

    fn last_bytes(&self) -> &'a [u8] {
        &self.source[self.start..self.at]
    }

    fn peek(&self) -> Option<u8> {
        self.source.get(self.at).copied()
    }

    /// Reads the next token.
    pub(super) fn next(&mut self) -> Result<Token, LexError> {
        self.skip_space()?;
        self.start = self.at;
        let Some(first) = self.peek() else { return Ok(Token::End) };
        let second = self.source.get(self.at + 1).copied();
        match first {
            b'a'..=b'z' | b'A'..=b'Z' | b'_' => Ok(self.name()),
            b'0'..=b'9' => self.number(),
            b'.' if second.is_some_and(|byte| byte.is_ascii_digit()) => self.number(),
            b'"' | b'\'' => self.string(first),
            b'[' if self.long_bracket().is_some() => {
                self.long_string("unfinished long string")?;
                Ok(Token::String)
            }
            b'[' if second == Some(b'=') => {
                Err(LexError("invalid long string delimiter", Some(b"[=".to_vec())))
            }
            _ => {
                let rest = &self.source[self.at..];
                let Some(symbol) = SYMBOLS.iter().find(|symbol| rest.starts_with(symbol.as_bytes())) else {
                    self.at += 1;
                    return Ok(Token::Unknown(first));
                };
                self.at += symbol.len();
                Ok(Token::Symbol(symbol))
            }
        }
    }

    /// Skips spaces, line ends and comments.
    fn skip_space(&mut self) -> Result<(), LexError> {
        while let Some(byte) = self.peek() {
            match byte {
                b'\n' | b'\r' => self.line_end(),
                b' ' | b'\t' | 0x0B | 0x0C => self.at += 1,
                b'-' if self.source.get(self.at + 1) == Some(&b'-') => {
                    self.at += 2;
                    self.start = self.at;
                    if self.long_bracket().is_some() {
                        self.long_string("unfinished long comment")?;
                    } else {
                        while self.peek().is_some_and(|byte| !matches!(byte, b'\n' | b'\r')) {
                            self.at += 1;
                        }
                    }
                }
                _ => break,
            }
        }
        Ok(())
    }

    /// Skips a line end: `\n`, `\r`, or both in any order.
    fn line_end(&mut self) {
        let first = self.peek();
        self.at += 1;
        if self.peek().is_some_and(|next| matches!(next, b'\n' | b'\r') && Some(next) != first) {
            self.at += 1;
        }
        self.line += 1;
    }

    fn name(&mut self) -> Token {
        while self.peek().is_some_and(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
            self.at += 1;
        }
        let name = self.last_bytes();
        if let Some((_, keyword)) = KEYWORDS.iter().find(|(text, _)| text.as_bytes() == name) {
            return Token::Keyword(*keyword);
        }
        self.text = name.to_vec();
        Token::Name
    }

    fn skip(&mut self, is_skipped: impl Fn(u8) -> bool) {
        while self.peek().is_some_and(&is_skipped) {
            self.at += 1;
        }
    }

    fn number(&mut self) -> Result<Token, LexError> {
        self.skip(|byte| byte.is_ascii_digit() || byte == b'.');
        // Only an exponent can have a sign: `0xe+1` is an addition.
        if matches!(self.peek(), Some(b'e' | b'E')) {
            self.at += 1;
            self.at += usize::from(matches!(self.peek(), Some(b'+' | b'-')));
        }
        self.skip(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let text = self.last_bytes();
        parse_number(text).map(Token::Number).ok_or_else(|| LexError("malformed number", Some(text.to_vec())))
    }

    fn string(&mut self, quote: u8) -> Result<Token, LexError> {
        self.at += 1;
        self.text.clear();
        loop {
            match self.peek() {
                None => return Err(LexError("unfinished string", None)),
                Some(b'\n' | b'\r') => {
                    return Err(LexError("unfinished string", Some(self.last_bytes().to_vec())));
                }
                Some(b'\\') => self.escape()?,
                Some(byte) => {
                    self.at += 1;
                    if byte == quote {
                        return Ok(Token::String);
                    }
                    self.text.push(byte);
                }
            }
        }
    }

    fn escape(&mut self) -> Result<(), LexError> {
        self.at += 1;
        // At the end of the text, the string is unfinished, which the caller finds.
        let Some(byte) = self.peek() else { return Ok(()) };
        let character = match byte {
            b'a' => 0x07,
            b'b' => 0x08,
            b'f' => 0x0C,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 0x0B,
            b'\n' | b'\r' => {
                self.text.push(b'\n');
                self.line_end();
                return Ok(());
            }
            b'0'..=b'9' => return self.decimal_escape(),
            other => other,
        };
        self.text.push(character);
        self.at += 1;
        Ok(())
    }

    /// `\ddd`, with up to three digits.
    fn decimal_escape(&mut self) -> Result<(), LexError> {
        let mut code = 0_u32;
        for _ in 0..3 {
            let Some(digit) = self.peek().filter(u8::is_ascii_digit) else { break };
            code = 10 * code + u32::from(digit - b'0');
            self.at += 1;
        }
        let near = || Some(self.last_bytes().to_vec());
        let byte = u8::try_from(code).map_err(|_| LexError("escape sequence too large", near()))?;
        self.text.push(byte);
        Ok(())
    }

    /// The number of `=` in `[==[`, if that is next.
    fn long_bracket(&self) -> Option<usize> {
        let rest = self.source[self.at..].strip_prefix(b"[")?;
        let level = rest.iter().take_while(|byte| **byte == b'=').count();
        (rest.get(level) == Some(&b'[')).then_some(level)
    }

    /// Reads a string or a comment in long brackets.
    fn long_string(&mut self, unfinished: &'static str) -> Result<(), LexError> {
        let level = self.long_bracket().unwrap_or_default();
        self.at += level + 2;
        self.text.clear();
        if matches!(self.peek(), Some(b'\n' | b'\r')) {
            self.line_end();
        }
        let end = [&b"]"[..], &vec![b'='; level], b"]"].concat();
        loop {
            match self.peek() {
                None => return Err(LexError(unfinished, None)),
                Some(b'\n' | b'\r') => {
                    self.text.push(b'\n');
                    self.line_end();
                }
                Some(b']') if self.source[self.at..].starts_with(&end) => {
                    self.at += end.len();
                    return Ok(());
                }
                Some(byte) => {
                    self.text.push(byte);
                    self.at += 1;
                }
            }
        }
    }
}

//! Adds indentation and line breaks to a canonical text.

use crate::{Budget, JsonError, scan};

/// The options INDENT, NEWLINE and SPACE of JSON.GET.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Layout<'a> {
    /// Begins a line, once for each level.
    pub indent: &'a [u8],
    /// Ends a line.
    pub newline: &'a [u8],
    /// Follows the colon after a name.
    pub space: &'a [u8],
}

impl Layout<'_> {
    /// Whether it adds nothing.
    pub fn is_compact(&self) -> bool {
        *self == Layout::default()
    }

    /// Lays out a text that consists of canonical values, and of arrays and objects around them.
    ///
    /// # Errors
    ///
    /// If the budget is used up.
    pub fn apply(&self, text: &str, budget: &mut Budget) -> Result<Vec<u8>, JsonError> {
        let bytes = text.as_bytes();
        budget.take(bytes.len())?;
        let mut output = Vec::with_capacity(bytes.len());
        let mut level = 0;
        let mut at = 0;
        while at < bytes.len() {
            let end = match bytes[at..] {
                [b'"', ..] => scan::string_end(bytes, at),
                [b'[', b']', ..] | [b'{', b'}', ..] => at + 2,
                _ => at + 1,
            };
            let token = &bytes[at..end];
            at = end;

            if matches!(token, b"]" | b"}") {
                level -= 1;
                self.break_line(&mut output, level, budget)?;
            }
            output.extend_from_slice(token);
            level += usize::from(matches!(token, b"[" | b"{"));
            match token {
                b"[" | b"{" | b"," => self.break_line(&mut output, level, budget)?,
                b":" => {
                    budget.take(self.space.len())?;
                    output.extend_from_slice(self.space);
                }
                _ => {}
            }
        }
        budget.scan(4 * bytes.len())?;
        Ok(output)
    }

    fn break_line(&self, output: &mut Vec<u8>, level: usize, budget: &mut Budget) -> Result<(), JsonError> {
        let levels = if self.indent.is_empty() { 0 } else { level };
        budget.take(self.newline.len() + levels * self.indent.len())?;
        budget.spend(levels / 2)?;

        output.extend_from_slice(self.newline);
        for _ in 0..levels {
            output.extend_from_slice(self.indent);
        }
        Ok(())
    }
}

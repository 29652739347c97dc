//! Reads stdin, with a limit.

use std::io::{self, BufRead, Read};

use quorate_base::text::without_byte_order_mark;
use quorate_console::Failure;

/// Longest line or argument in bytes: that of a value in Redis.
const BYTES_MAX: u64 = 512 << 20;

/// Skips the mark with which some editors begin a file.
pub(super) fn skip_byte_order_mark(stdin: &mut impl BufRead) -> Result<(), Failure> {
    let length = stdin.fill_buf().map(|bytes| bytes.len() - without_byte_order_mark(bytes).len());
    check(length.inspect(|length| stdin.consume(*length)))
}

/// Reads a line with its end. `None` at the end of the input.
pub(super) fn read_line(stdin: &mut impl BufRead) -> Result<Option<Vec<u8>>, Failure> {
    let mut line = Vec::new();
    check(stdin.take(BYTES_MAX + 1).read_until(b'\n', &mut line))?;
    Ok(Some(line).filter(|line| !line.is_empty()))
}

/// Reads all of stdin.
pub(super) fn read_all() -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    check(io::stdin().take(BYTES_MAX + 1).read_to_end(&mut bytes))?;
    Ok(bytes)
}

fn check(length: io::Result<usize>) -> Result<(), Failure> {
    match length {
        Ok(length) if length as u64 <= BYTES_MAX => Ok(()),
        Ok(_) => Err(Failure::io(format!("a command on stdin has more than {BYTES_MAX} bytes"))),
        Err(error) => Err(Failure::io(format!("cannot read from stdin: {error}"))),
    }
}

//! Commands in append-only files, and from a server to its replicas: arrays of strings.

use std::io::BufRead;

use quorate_wire::resp::number::parse_i64;

use super::encoding::{ReadError, Reader};

/// The highest number of arguments that Redis accepts, and the longest argument, in bytes. A server can
/// permit much more than quorate does. Memory is only allocated for what has arrived.
const LENGTH_MAX: usize = i32::MAX as usize;

/// Reads the next command. `None` at the end of the input.
///
/// # Errors
///
/// If the command is damaged or incomplete.
pub fn read_command<R: BufRead>(reader: &mut Reader<R>) -> Result<Option<Vec<Vec<u8>>>, ReadError> {
    while !reader.is_at_end()? {
        match reader.byte()? {
            // A comment, such as a timestamp.
            b'#' => drop(read_line(reader)?),
            b'*' => {
                let count = read_number(reader)?;
                let mut words = Vec::new();
                for _ in 0..count {
                    words.push(read_word(reader)?);
                }
                if !words.is_empty() {
                    return Ok(Some(words));
                }
            }
            // Servers send empty lines while they prepare data.
            b'\n' | b'\r' => {}
            _ => return Err(reader.error("a command does not start with *")),
        }
    }
    Ok(None)
}

fn read_word<R: BufRead>(reader: &mut Reader<R>) -> Result<Vec<u8>, ReadError> {
    if reader.byte()? != b'$' {
        return Err(reader.error("an argument does not start with $"));
    }
    let length = read_number(reader)?;
    let word = reader.take(length as u64)?;
    if reader.array()? == *b"\r\n" { Ok(word) } else { Err(reader.error("an argument has a wrong length")) }
}

/// A length, which ends its line.
fn read_number<R: BufRead>(reader: &mut Reader<R>) -> Result<usize, ReadError> {
    let line = read_line(reader)?;
    let number = parse_i64(&line).and_then(|number| usize::try_from(number).ok());
    number.filter(|number| *number <= LENGTH_MAX).ok_or_else(|| reader.error("a length is not valid"))
}

/// The longest line that is stored: a comment can be longer.
const LINE_BYTES_MAX: usize = 32;

/// The beginning of a line, without its end. Reads the whole line.
fn read_line<R: BufRead>(reader: &mut Reader<R>) -> Result<Vec<u8>, ReadError> {
    let mut line = Vec::new();
    loop {
        match reader.byte()? {
            b'\n' => break,
            byte if line.len() < LINE_BYTES_MAX => line.push(byte),
            _ => {}
        }
    }
    if line.last() == Some(&b'\r') {
        line.pop();
    }
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_read_up_to_the_end() {
        let input = b"#TS:1797900853\r\n*1\r\n$4\r\nping\r\n\n*2\r\n$3\r\nGET\r\n$2\r\n\r\n\r\n";
        let mut reader = Reader::new(&input[..]);
        let mut read = || read_command(&mut reader).expect("valid commands");
        assert_eq!(read(), Some(vec![b"ping".to_vec()]));
        assert_eq!(read(), Some(vec![b"GET".to_vec(), b"\r\n".to_vec()]));
        assert_eq!(read(), None);
        for invalid in
            [&b"*1\r\n$4\r\nping"[..], b"*1\r\n$4\r\npingpong", b"GET a\r\n", b"*-1\r\n", b"*1\r\n:1\r\n"]
        {
            assert!(read_command(&mut Reader::new(invalid)).is_err(), "{}", invalid.escape_ascii());
        }
    }

    #[test]
    fn a_command_can_have_more_arguments_than_a_node_accepts() {
        let count = quorate_base::limits::RESP_ARGUMENTS_MAX + 1;
        let input = format!("*{count}\r\n{}", "$0\r\n\r\n".repeat(count));
        let command = read_command(&mut Reader::new(input.as_bytes())).expect("a valid command");
        assert_eq!(command.map(|words| words.len()), Some(count));
    }
}

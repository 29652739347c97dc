//! `quorate cli --scan` and `--pipe`, which list and write many keys.

use std::io::{self, BufRead, BufReader};
use std::thread;
use std::time::Duration;

use quorate_client::{Client, Reply, Value, encode, read_reply};
use quorate_console::{Failure, print, show_bytes};
use quorate_wire::resp::words_of;

use super::{Repl, further_replies, input};

/// `--pipe` reads the replies after this number of bytes. If it sent more than the connection can buffer,
/// the client and the server could wait for each other.
const BATCH_BYTES: usize = 64 << 10;

/// Prints each key on a line. `options` are those of SCAN. Returns `false` after an error reply.
pub(super) fn scan(repl: &mut Repl, options: &[Vec<u8>], interval: Duration) -> Result<bool, Failure> {
    scan_with(repl, options, interval, |repl, keys| {
        show_bytes(&keys.iter().flat_map(|key| repl.format.text(key)).collect::<Vec<u8>>())
    })
}

/// Passes the keys of each reply to `take`, until that returns `false`. Returns `false` after an error reply.
pub(super) fn scan_with(
    repl: &mut Repl,
    options: &[Vec<u8>],
    interval: Duration,
    mut take: impl FnMut(&mut Repl, &[Value]) -> Result<bool, Failure>,
) -> Result<bool, Failure> {
    let incomplete = |reason: &str| format!("the list of keys is incomplete: {reason}");
    let lost = |failure: Failure| Failure::io(incomplete(&failure.message));
    repl.client()?;
    repl.follows_moved = is_shard(&repl.request(&[b"HELLO".to_vec()]).map_err(lost)?);
    let name: &[u8] = if repl.follows_moved { b"CLUSTERSCAN" } else { b"SCAN" };
    let mut request = [&[name.to_vec(), b"0".to_vec()], options].concat();
    loop {
        let reply = repl.request_from_owner(&request).map_err(lost)?;
        if let Some(error) = reply.error() {
            eprintln!("quorate: {}", incomplete(&String::from_utf8_lossy(error)));
            return Ok(false);
        }
        let elements = if let Value::Aggregate(_, elements) = &reply { &elements[..] } else { &[] };
        let [Value::Plain(Reply::Bulk(cursor)), Value::Aggregate(_, keys)] = elements else {
            return Err(Failure::io(incomplete("the reply to SCAN is not valid")));
        };
        if !take(repl, keys)? || cursor == b"0" {
            return Ok(true);
        }
        request[1].clone_from(cursor);
        thread::sleep(interval);
    }
}

/// Whether the reply to HELLO, which every user may send, comes from a shard.
fn is_shard(hello: &Value) -> bool {
    let Value::Aggregate(_, fields) = hello else { return false };
    fields.chunks(2).any(|field| {
        matches!(field, [Value::Plain(Reply::Bulk(name)), Value::Plain(Reply::Bulk(mode))]
            if name == b"mode" && mode == b"cluster")
    })
}

/// Sends the requests on stdin in batches, and prints the errors and a summary as redis-cli does. Returns
/// `false` if there was an error.
pub(super) fn pipe(client: &mut Client) -> Result<bool, Failure> {
    let mut stdin = BufReader::with_capacity(BATCH_BYTES, io::stdin().lock());
    input::skip_byte_order_mark(&mut stdin)?;
    let mut is_in_transaction = false;
    let (mut batch, mut unanswered, mut replies, mut errors) = (Vec::new(), 0, 0_u64, 0_u64);
    let end = loop {
        let request = read_request(&mut stdin);
        if let Ok(Some(words)) = &request
            && !words.is_empty()
        {
            batch.extend(encode(words));
            unanswered += 1;
            match words[0].to_ascii_lowercase().as_slice() {
                b"multi" => is_in_transaction = true,
                b"exec" | b"discard" | b"reset" => is_in_transaction = false,
                _ => {}
            }
        }
        // If stdin has no more bytes for now, its next ones can take long.
        if batch.len() >= BATCH_BYTES || stdin.buffer().is_empty() || request.is_err() {
            let lost = |error| Failure::io(format!("lost the connection after {replies} replies: {error}"));
            errors += exchange(client, &batch, unanswered).map_err(lost)?;
            replies += std::mem::take(&mut unanswered);
            batch.clear();
        }
        match request {
            Ok(Some(_)) => {}
            end => break end,
        }
    };
    match &end {
        Ok(_) => {
            print("All data transferred. Waiting for the last reply...\nLast reply received from server.\n")?;
        }
        Err(reason) => {
            eprintln!("quorate: request {} {reason}; it and the rest of stdin were not sent", replies + 1);
            errors += 1;
        }
    }
    if is_in_transaction {
        eprintln!("quorate: the last MULTI has no EXEC, so its commands were not executed");
        errors += 1;
    }
    print(&format!("errors: {errors}, replies: {replies}\n"))?;
    Ok(errors == 0)
}

/// Sends `count` requests, and prints the errors among their replies. Returns the number of errors.
fn exchange(client: &mut Client, requests: &[u8], mut count: u64) -> io::Result<u64> {
    client.send(requests)?;
    let mut errors = 0;
    while count > 0 {
        let reply = client.receive()?;
        count -= u64::from(!reply.is_invalidation());
        // The errors of a transaction are inside the reply to EXEC.
        let elements = if let Value::Aggregate(_, elements) = &reply { &elements[..] } else { &[] };
        for error in elements.iter().chain([&reply]).filter_map(Value::error) {
            eprintln!("{}", String::from_utf8_lossy(error));
            errors += 1;
        }
    }
    Ok(errors)
}

/// Reads an array of bulk strings, or a line with a command. `None` at the end of the input.
fn read_request(stdin: &mut impl BufRead) -> Result<Option<Vec<Vec<u8>>>, String> {
    let words = match stdin.fill_buf().map_err(|error| format!("cannot be read: {error}"))?.first() {
        None => return Ok(None),
        Some(b'*') => {
            let word = |element| if let Reply::Bulk(word) = element { Some(word) } else { None };
            let Ok(Reply::Array(elements)) = read_reply(stdin) else {
                return Err("is incomplete, or is not valid RESP".to_owned());
            };
            elements.into_iter().map(word).collect::<Option<_>>().ok_or("is not an array of bulk strings")?
        }
        Some(_) => {
            let line = input::read_line(stdin).map_err(|failure| format!("failed: {}", failure.message))?;
            words_of(&line.unwrap_or_default()).ok_or("has unbalanced quotes")?
        }
    };
    let is_word =
        |index: usize, word: &[u8]| words.get(index).is_some_and(|it| it.eq_ignore_ascii_case(word));
    let stops_replies = is_word(0, b"client") && is_word(1, b"reply") && !is_word(2, b"on");
    if stops_replies || (!words.is_empty() && further_replies(&words) > 0) {
        return Err("does not have exactly one reply".to_owned());
    }
    Ok(Some(words))
}

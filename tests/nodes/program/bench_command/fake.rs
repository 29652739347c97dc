//! A fake Redis server that injects faults.
//!
//! Each connection has a thread. Without faults the server is linearizable, because a lock protects the
//! common store during each request. The threads end with the process.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, thread};

use quorate_wire::resp::{Bounds, RequestParser};

/// A fault.
pub(crate) enum Fault {
    /// Sends this reply without executing the request.
    Say(&'static str),
    /// Sends the reply of a successful request without executing it.
    Pretend,
    /// Returns the previous value.
    Stale,
    /// Returns the value with a changed last byte.
    Damage,
    /// Closes the connection.
    Close,
    /// Blocks all requests for this time, then executes the request.
    Stall(Duration),
    /// Executes the request and sends the reply byte by byte.
    InPieces,
}

/// Chooses the fault for a request by its number and words.
type ChooseFault = dyn Fn(u64, &[String]) -> Option<Fault> + Send + Sync;

pub(crate) struct Fake;

#[derive(Default)]
struct Store {
    /// All values of each key since the start.
    values: HashMap<String, Vec<String>>,
    requests: u64,
}

impl Fake {
    /// Starts a server on a Unix socket.
    pub(crate) fn start(
        path: &str,
        choose_fault: impl Fn(u64, &[String]) -> Option<Fault> + Send + Sync + 'static,
    ) {
        let _ = fs::remove_file(path);
        let listener = UnixListener::bind(path).expect("the directory is writable");
        let (choose_fault, store): (Arc<ChooseFault>, _) =
            (Arc::new(choose_fault), Arc::new(Mutex::new(Store::default())));
        thread::spawn(move || {
            for stream in listener.incoming() {
                let (stream, choose_fault, store) =
                    (stream.expect("a connection"), choose_fault.clone(), store.clone());
                // A closed connection is not an error.
                thread::spawn(move || drop(serve(stream, &*choose_fault, &store)));
            }
        });
    }
}

fn serve(mut stream: UnixStream, choose_fault: &ChooseFault, store: &Mutex<Store>) -> std::io::Result<()> {
    let mut parser = RequestParser::new();
    let (mut input, mut chunk) = (Vec::new(), [0; 4096]);
    loop {
        let step = parser.parse(&input, &Bounds::default()).expect("a request");
        let words = step.request.map(|request| {
            request.iter().map(|word| String::from_utf8(word.to_vec()).expect("text")).collect::<Vec<_>>()
        });
        let used = step.used;
        input.drain(..used);
        match words {
            Some(words) if !answer(&mut stream, &words, choose_fault, store)? => return Ok(()),
            Some(_) => {}
            None => match stream.read(&mut chunk)? {
                0 => return Ok(()),
                count => input.extend_from_slice(&chunk[..count]),
            },
        }
    }
}

/// Executes a request. Returns whether the connection stays open.
fn answer(
    stream: &mut UnixStream,
    words: &[String],
    choose_fault: &ChooseFault,
    store: &Mutex<Store>,
) -> std::io::Result<bool> {
    let mut store = store.lock().expect("no thread has panicked");
    store.requests += 1;
    let fault = choose_fault(store.requests - 1, words);
    match fault {
        Some(Fault::Close) => return Ok(false),
        Some(Fault::Say(text)) => stream.write_all(text.as_bytes())?,
        Some(Fault::InPieces) => {
            for byte in store.carry_out(words).as_bytes() {
                stream.write_all(&[*byte])?;
                // Yielding instead would cost a whole time slice on a busy machine.
                thread::sleep(Duration::from_micros(20));
            }
        }
        Some(Fault::Stall(time)) => {
            thread::sleep(time);
            stream.write_all(store.carry_out(words).as_bytes())?;
        }
        Some(Fault::Pretend) => stream.write_all(store.pretend(words).as_bytes())?,
        Some(Fault::Stale) => stream.write_all(bulk(store.value(words, 1)).as_bytes())?,
        Some(Fault::Damage) => {
            let mut value = store.value(words, 0).cloned();
            if let Some(value) = &mut value {
                value.pop();
                value.push('!');
            }
            stream.write_all(bulk(value.as_ref()).as_bytes())?;
        }
        None => stream.write_all(store.carry_out(words).as_bytes())?,
    }
    Ok(true)
}

impl Store {
    fn carry_out(&mut self, words: &[String]) -> String {
        match words[0].as_str() {
            "PING" => return "+PONG\r\n".to_owned(),
            "GET" => return bulk(self.value(words, 0)),
            "SET" => self.values.entry(words[1].clone()).or_default().push(words[2].clone()),
            "INCR" => {
                let next = self.next(words).to_string();
                self.values.entry(words[1].clone()).or_default().push(next);
                return format!(":{}\r\n", self.value(words, 0).expect("it exists"));
            }
            other => return format!("-ERR unknown command '{other}'\r\n"),
        }
        "+OK\r\n".to_owned()
    }

    fn pretend(&self, words: &[String]) -> String {
        if words[0] == "INCR" { format!(":{}\r\n", self.next(words)) } else { "+OK\r\n".to_owned() }
    }

    /// The next value of a counter.
    fn next(&self, words: &[String]) -> i64 {
        self.value(words, 0).map_or(0, |number| number.parse::<i64>().expect("a counter")) + 1
    }

    /// The value of a key, or the one before this number of writes.
    fn value(&self, words: &[String], before: usize) -> Option<&String> {
        let values = self.values.get(&words[1])?;
        values.len().checked_sub(1 + before).map(|place| &values[place])
    }
}

fn bulk(value: Option<&String>) -> String {
    value.map_or("$-1\r\n".to_owned(), |value| format!("${}\r\n{value}\r\n", value.len()))
}

//! Messages between two nodes over a pair of Unix sockets, with encoding, frames, buffers and event loops.
//! The minimum is to send the same bytes through the same kind of sockets.

use std::hint::black_box;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::thread;

use mio::{Events, Poll, Token};
use quorate_base::codec;
use quorate_base::identity::ClusterId;
use quorate_base::limits::FRAME_BYTES_MAX;
use quorate_net::{Socket, Stream};
use quorate_node::Buffers;
use quorate_raft::Envelope;
use quorate_wire::frame::{Frames, append_frame};

use crate::harness::{calls, compare, timed};
use crate::samples;

const CLUSTER: ClusterId = ClusterId(7);

/// Number of messages per write.
const TURN: usize = 16;

/// Number of writes in a round.
const TURNS: usize = 100;

/// Number of messages with a reply.
const ROUNDS: usize = 200;

pub(crate) fn run() {
    for count in [1, 64] {
        let message = samples::append(count);
        let bytes = framed(&message).len();
        let what = format!("peers: an append of {count}, without waiting");
        compare(&what, || stream(&message), "as many bytes through sockets", || raw_stream(bytes));
        let what = format!("peers: an append of {count}, round trip");
        compare(&what, || round_trip(&message), "as many bytes, round trip", || raw_echo(bytes));
    }
}

fn framed(message: &Envelope) -> Vec<u8> {
    let mut frame = Vec::new();
    append_frame(&mut frame, CLUSTER, |buffer| codec::encode_into(message, buffer));
    frame
}

/// One end of a connection between nodes, with its own event loop.
struct End {
    poll: Poll,
    events: Events,
    socket: Socket,
    buffers: Buffers,
    scratch: Vec<u8>,
}

fn pair() -> (End, End) {
    let (one, other) = mio::net::UnixStream::pair().expect("a pair of sockets");
    (End::new(one), End::new(other))
}

impl End {
    fn new(stream: mio::net::UnixStream) -> End {
        let poll = Poll::new().expect("a poll");
        let socket = Socket::new(Stream::Unix(stream), poll.registry(), Token(0)).expect("a socket");
        let (events, scratch) = (Events::with_capacity(4), vec![0; 64 << 10]);
        End { poll, events, socket, buffers: Buffers::default(), scratch }
    }

    fn wait(&mut self) {
        self.poll.poll(&mut self.events, None).expect("a poll");
        for event in &self.events {
            self.socket.record_event(event);
        }
    }

    /// Sends messages. Waits while the socket is full.
    fn send(&mut self, messages: usize, message: &Envelope) {
        for _ in 0..messages {
            append_frame(self.buffers.output(), CLUSTER, |buffer| codec::encode_into(message, buffer));
        }
        while !self.buffers.unsent().is_empty() {
            if !self.socket.is_writable() {
                self.wait();
            }
            let count = self.socket.write(self.buffers.unsent()).expect("a reader");
            self.buffers.mark_sent(count);
        }
    }

    /// Waits for messages and decodes them. Returns how many there were.
    fn receive(&mut self) -> usize {
        if !self.socket.is_readable() {
            self.wait();
        }
        let count = self.socket.read(&mut self.scratch).expect("a writer").expect("it is open");
        self.buffers.receive(&self.scratch[..count]);
        let mut frames = Frames::new(self.buffers.input(), CLUSTER, FRAME_BYTES_MAX);
        let mut count = 0;
        for body in frames.by_ref() {
            black_box(codec::decode::<Envelope>(body.expect("it is complete")).expect("it is a message"));
            count += 1;
        }
        let used = frames.used;
        self.buffers.consume(used);
        count
    }
}

fn stream(message: &Envelope) -> f64 {
    let (mut ours, mut theirs) = pair();
    let message = message.clone();
    let sender = thread::spawn(move || {
        (0..TURNS).for_each(|_| theirs.send(TURN, &message));
        theirs
    });
    let cost = timed(TURNS * TURN, || {
        let mut missing = TURNS * TURN;
        while missing > 0 {
            missing -= ours.receive();
        }
    });
    // The other end is closed only now, because closing it must not be measured.
    drop(sender.join().expect("it does not panic"));
    cost
}

fn round_trip(message: &Envelope) -> f64 {
    let (mut ours, mut theirs) = pair();
    let echoed = message.clone();
    let other = thread::spawn(move || {
        for _ in 0..ROUNDS {
            while theirs.receive() == 0 {}
            theirs.send(1, &echoed);
        }
        theirs
    });
    let cost = calls(ROUNDS, || {
        ours.send(1, message);
        while ours.receive() == 0 {}
    });
    drop(other.join().expect("it does not panic"));
    cost
}

fn raw_stream(bytes: usize) -> f64 {
    let (mut ours, mut theirs) = UnixStream::pair().expect("a pair of sockets");
    let sender = thread::spawn(move || {
        let turn = vec![0; bytes * TURN];
        (0..TURNS).for_each(|_| theirs.write_all(&turn).expect("a reader"));
    });
    let mut scratch = vec![0; 64 << 10];
    let cost = timed(TURNS * TURN, || {
        let mut missing = bytes * TURN * TURNS;
        while missing > 0 {
            missing -= ours.read(&mut scratch).expect("a writer");
        }
    });
    sender.join().expect("it does not panic");
    cost
}

fn raw_echo(bytes: usize) -> f64 {
    let (mut ours, mut theirs) = UnixStream::pair().expect("a pair of sockets");
    let other = thread::spawn(move || {
        let mut buffer = vec![0; bytes];
        for _ in 0..ROUNDS {
            theirs.read_exact(&mut buffer).expect("a writer");
            theirs.write_all(&buffer).expect("a reader");
        }
    });
    let mut buffer = vec![0; bytes];
    let cost = calls(ROUNDS, || {
        ours.write_all(&buffer).expect("a reader");
        ours.read_exact(&mut buffer).expect("a writer");
    });
    other.join().expect("it does not panic");
    cost
}

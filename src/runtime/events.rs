//! Waits for events of sockets.

use std::io::{
    ErrorKind, {self},
};
use std::os::fd::BorrowedFd;
use std::time::Duration;

use mio::{Events, Poll};
use rustix::event::{PollFd, PollFlags};
use rustix::io::Errno;
use smallvec::SmallVec;

/// This many sockets need no allocation: the followers in a cluster of seven nodes.
const INLINE_SOCKETS: usize = 6;

/// Waits for events for at most `timeout`. A signal can end the wait earlier.
pub fn await_events(poll: &mut Poll, events: &mut Events, timeout: Duration) -> io::Result<()> {
    match poll.poll(events, Some(timeout)) {
        Err(error) if error.kind() != ErrorKind::Interrupted => Err(error),
        _ => Ok(()),
    }
}

/// Waits until one of a few sockets is readable, for at most `timeout`. Returns the names of the readable
/// ones. A signal can end the wait earlier. [`await_events`] cannot do this: it reports all sockets, and
/// rounds its timeout up to milliseconds.
pub fn await_readable<'a, Name>(
    sockets: impl Iterator<Item = (Name, BorrowedFd<'a>)>,
    timeout: Duration,
) -> io::Result<SmallVec<[Name; INLINE_SOCKETS]>> {
    let (mut names, mut polled): (SmallVec<[Name; INLINE_SOCKETS]>, SmallVec<[PollFd<'_>; INLINE_SOCKETS]>) =
        sockets.map(|(name, socket)| (name, PollFd::from_borrowed_fd(socket, PollFlags::IN))).unzip();
    match rustix::event::poll(&mut polled, Some(&timeout.try_into().map_err(io::Error::other)?)) {
        Ok(_) | Err(Errno::INTR) => {}
        Err(error) => return Err(error.into()),
    }
    let mut polled = polled.iter();
    names.retain(|_| polled.next().is_some_and(|socket| !socket.revents().is_empty()));
    Ok(names)
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn only_sockets_with_input_or_at_their_end_are_readable() {
        let [(silent, _open), (sending, mut sender), (ending, closer)] =
            [(); 3].map(|()| UnixStream::pair().unwrap());
        let readable = || {
            let sockets = [("silent", &silent), ("sending", &sending), ("ending", &ending)];
            let sockets = sockets.into_iter().map(|(name, socket)| (name, socket.as_fd()));
            await_readable(sockets, Duration::from_micros(100)).unwrap().into_vec()
        };
        assert_eq!(readable(), [""; 0]);
        sender.write_all(b"x").unwrap();
        closer.shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(readable(), ["sending", "ending"]);
    }
}

//! How much of each request the client may send.
//!
//! Clients interleave the frames of all their requests. If each had a large window, a hundred requests of a
//! megabyte would all be incomplete at the same time, and fill the memory. So a window is small at first, and
//! only a few streams at a time get a large one.

use std::collections::BTreeMap;

use super::frame;

/// The windows before the other side has changed them, in bytes.
pub(super) const DEFAULT_WINDOW: usize = 65_535;

/// How much of a long request the client may send before this node has handled the beginning, in bytes. The
/// largest request of the etcd API fits, unless a setting allows more.
pub(super) const LARGE_WINDOW: usize = 5 << 19;

/// Maximum number of streams with a large window. The others wait, in the order of their ids.
const LARGE_WINDOWS_MAX: usize = 8;

/// The smallest increase of a window, in bytes.
const INCREASE_MIN: usize = 4 << 10;

/// The windows of the streams on which a part of the request has arrived.
#[derive(Debug, Default)]
pub(super) struct RequestWindows {
    streams: BTreeMap<u32, Window>,
    /// The longest request that must fit into a large window, in bytes.
    request_bytes: usize,
}

#[derive(Debug)]
struct Window {
    /// How much the client may still send, in bytes.
    remaining: usize,
    is_large: bool,
}

impl RequestWindows {
    /// Lets a request of this size fit into a large window. A window cannot be taken back, so none shrinks.
    pub(super) fn allow(&mut self, request_bytes: usize) {
        self.request_bytes = self.request_bytes.max(request_bytes);
    }

    /// The size of a large window, in bytes.
    pub(super) fn large_bytes(&self) -> usize {
        LARGE_WINDOW.max(self.request_bytes + DEFAULT_WINDOW)
    }

    /// A frame with this many bytes of a request has arrived, and more will follow.
    pub(super) fn receive(&mut self, stream: u32, bytes: usize) {
        let window =
            self.streams.entry(stream).or_insert(Window { remaining: DEFAULT_WINDOW, is_large: false });
        window.remaining = window.remaining.saturating_sub(bytes);
    }

    /// Lets the client send more on the streams whose windows are nearly used up. `buffered` returns how much
    /// of a request was not handled yet, in bytes; `None` if the client sends nothing more on this stream.
    pub(super) fn refill(&mut self, buffered: impl Fn(u32) -> Option<usize>, output: &mut Vec<u8>) {
        let is_long = |bytes: usize| bytes >= DEFAULT_WINDOW / 2;
        self.streams.retain(|stream, window| {
            let bytes = buffered(*stream);
            window.is_large &= bytes.is_some_and(is_long);
            bytes.is_some()
        });
        let large_bytes = self.large_bytes();
        let large_max = (LARGE_WINDOWS_MAX * LARGE_WINDOW / large_bytes).max(1);
        let mut large = self.streams.values().filter(|window| window.is_large).count();
        for (stream, window) in self.streams.iter_mut().filter(|(_, window)| !is_long(window.remaining)) {
            let bytes = buffered(*stream).unwrap_or(0);
            if is_long(bytes) && !window.is_large && large < large_max {
                (window.is_large, large) = (true, large + 1);
            }
            let size = if window.is_large { large_bytes } else { DEFAULT_WINDOW };
            let increase = size.saturating_sub(bytes + window.remaining);
            if increase >= INCREASE_MIN {
                window.remaining += increase;
                let increase = u32::try_from(increase).expect("windows are smaller");
                frame::write(frame::WINDOW_UPDATE, 0, *stream, &increase.to_be_bytes(), output);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interleaved_requests_of_any_size_complete_and_few_are_in_memory() {
        for length in [DEFAULT_WINDOW + 1, 100_000, 1_000_000, LARGE_WINDOW, 3 << 20] {
            let mut windows = RequestWindows::default();
            windows.allow(if length > LARGE_WINDOW { length } else { 0 });
            // Each stream has sent this much of its present message, and has two messages to complete.
            let mut streams: BTreeMap<u32, (usize, usize)> = (1..200).map(|id| (id, (0, 2))).collect();
            while !streams.is_empty() {
                let mut has_sent = false;
                for (id, (sent, messages)) in &mut streams {
                    let remaining = windows.streams.get(id).map_or(DEFAULT_WINDOW, |window| window.remaining);
                    let bytes = remaining.min(length - *sent).min(frame::PAYLOAD_BYTES_MAX);
                    windows.receive(*id, bytes);
                    (*sent, has_sent) = (*sent + bytes, has_sent || bytes > 0);
                    if *sent == length {
                        (*sent, *messages) = (0, *messages - 1);
                    }
                }
                assert!(has_sent, "all requests of {length} bytes wait");
                streams.retain(|_, (_, messages)| *messages > 0);
                assert!(streams.values().map(|(sent, _)| sent).sum::<usize>() < 48 << 20, "{length}");
                windows.refill(|id| streams.get(&id).map(|(sent, _)| *sent), &mut Vec::new());
            }
        }
    }
}

//! Which commands get a reply after CLIENT REPLY.

/// Whether the node replies to the next command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReplyMode {
    On,
    Off,
    /// The next command gets no reply.
    SkipNext,
    /// The last command got no reply, and the next one gets one.
    Skipped,
}

impl ReplyMode {
    /// Records that a command is sent. Returns whether it gets a reply.
    pub(super) fn advance(&mut self, command: &[Vec<u8>], is_in_transaction: bool) -> bool {
        let words: Vec<Vec<u8>> = command.iter().take(4).map(|word| word.to_ascii_lowercase()).collect();
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        *self = match (&words[..], *self) {
            ([b"reset"] | [b"client", b"reply", b"on"], _) => ReplyMode::On,
            // A transaction rejects the other modes.
            ([b"client", b"reply", b"off"], _) if !is_in_transaction => ReplyMode::Off,
            (_, ReplyMode::Off) => ReplyMode::Off,
            ([b"client", b"reply", b"skip"], _) if !is_in_transaction => ReplyMode::SkipNext,
            (_, ReplyMode::SkipNext) => ReplyMode::Skipped,
            (_, ReplyMode::On | ReplyMode::Skipped) => ReplyMode::On,
        };
        // These replies have the form of messages, which are always sent.
        *self == ReplyMode::On || words[0].ends_with(b"subscribe")
    }
}

//! The line of a connection in CLIENT LIST.

use quorate_base::time::Instant;
use quorate_commands::ClientState;

use super::Client;

/// What a connection has done since it was opened.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) input_bytes: u64,
    pub(crate) output_bytes: u64,
    /// The commands that were handled.
    pub(crate) commands: u64,
}

impl Client {
    /// The line of this client in CLIENT LIST and CLIENT INFO, with the fields of Redis in their order. `id`
    /// is the client's id as the sender of that command sees it. The field `fd` shows the number of the
    /// connection, and the fields about buffers that do not exist here are 0.
    ///
    /// `redirect` is `None` without CLIENT TRACKING. Otherwise it has the id in the option REDIRECT, if any.
    pub(crate) fn describe(&self, now: Instant, id: u64, redirect: Option<Option<u64>>) -> String {
        let seconds = |since: Instant| (now - since).0 / 1_000_000;
        let ClientState { id: number, address, local_address, library: (library, version), .. } =
            self.settings();
        let [channels, patterns, shards] = self.settings().subscriptions;
        let name = String::from_utf8_lossy(&self.settings().name);
        let user = self.settings().user_name();
        let database = self.settings().database.number();
        let protocol = self.settings().protocol.version();

        // As in Redis, -1 means "outside of MULTI" or "not tracking", and `redir=0` means "not redirected".
        let (queued, watched) = self.session.transaction_size();
        let queued = queued.map_or("-1".into(), |count| count.to_string());
        let redirect = redirect.map_or("-1".into(), |id| id.unwrap_or(0).to_string());
        let events = if self.output.is_ready() { "rw" } else { "r" };
        let Totals { input_bytes, output_bytes, commands } = self.totals;

        format!(
            "id={id} addr={address} laddr={local_address} fd={number} name={name} age={} idle={} flags={} \
             db={database} sub={channels} psub={patterns} ssub={shards} multi={queued} watch={watched} \
             qbuf={} qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem={} tot-mem={} \
             events={events} cmd={} user={user} redir={redirect} resp={protocol} lib-name={library} \
             lib-ver={version} tot-net-in={input_bytes} tot-net-out={output_bytes} tot-cmds={commands}\n",
            seconds(self.timing.connected_at),
            seconds(self.timing.last_active),
            self.flags(),
            self.input.buffer.unparsed().len() + self.input.backlog_bytes(),
            self.output.bytes(),
            self.held_bytes() + self.output.large_replies.as_ref().map_or(0, |queue| queue.shared_bytes()),
            self.session.last_command().map_or("NULL", |command| command.name),
        )
    }

    /// The field `flags`.
    fn flags(&self) -> String {
        let flags = [
            ('O', self.settings().is_monitor),
            ('P', self.settings().is_subscriber()),
            ('x', self.session.is_in_transaction()),
            ('b', self.is_blocked()),
            ('t', self.settings().is_tracking),
        ];

        let set: String = flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).collect();
        if set.is_empty() { "N".into() } else { set }
    }
}

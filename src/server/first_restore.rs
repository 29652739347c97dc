//! Decides whether `quorate restore --if-empty` restores. It runs before every start of every node.
//!
//! A restore creates a cluster with one voter and a random id. So only the node with the lowest id restores,
//! and only if no other node has data. The others are added to its cluster. The cluster may have grown beyond
//! the setting `peers`, so a member that calls this node is asked, too.

use std::path::Path;
use std::time::Duration;
use std::{io, thread};

use quorate_base::identity::Incarnation;
use quorate_base::time::{Instant, Span};
use quorate_console::Failure;
use quorate_net::{Address, TlsConnector, Url};
use quorate_node::auto_membership::Newcomer;
use quorate_node::auto_membership::message::{
    Answer, Formatted, INQUIRIES, Inquiry, OTHER_CLUSTER, is_complete,
};
use quorate_node::inviter;
use quorate_node::peers::ClusterKey;
use quorate_node::peers::handshake::{NotForUs, hello_of_caller};
use quorate_raft::{Index, NodeId};
use quorate_runtime::arbitrary_seed;
use quorate_wire::frame::cluster_of;
use signal_hook::iterator::Signals;

use crate::Listeners;
use crate::data_directory::has_node;
use crate::first_start::inquire;
use crate::joining::{Waiter, wait_as};
use crate::serve::{listen_on, load_certificates, read_peer_secret};
use crate::settings::Settings;

/// The pause between two rounds of inquiries.
const PAUSE: Duration = Duration::from_millis(500);

/// Why the node with these settings needs no restore; `None` if it needs one. Waits until that is known.
pub fn reason_not_to_restore(settings: &Settings) -> Result<Option<String>, Failure> {
    let data = Path::new(&settings.data);
    if has_node(data)? {
        return Ok(Some(format!("{} contains a node", data.display())));
    }
    // With `bootstrap`, the other nodes would create an empty cluster.
    if settings.peers.len() > 1 && !settings.auto_membership {
        return Err(Failure::usage_of(
            "restore",
            "with several nodes in peers, --if-empty needs auto-membership",
        ));
    }
    let lowest = settings.peers.iter().map(|(id, _)| id.0).min().unwrap_or(settings.id);
    if lowest != settings.id {
        return Ok(Some(format!("only node {lowest} restores, and this node joins its cluster")));
    }
    Ok(find_node_with_data(settings)?
        .map(|id| format!("node {} has data, and this node joins its cluster", id.0)))
}

/// Asks the other nodes until one has a leader, or all are empty. They cannot create a cluster meanwhile,
/// because that needs this node. Data without a leader decides nothing: if it were deleted later, the waiting
/// nodes would create an empty cluster.
fn find_node_with_data(settings: &Settings) -> Result<Option<NodeId>, Failure> {
    let caller = await_call(settings).unwrap_or_else(|Failure { message, .. }| {
        eprintln!("WARNING: members that are not in peers cannot be found: {message}");
        None
    });
    let others: Vec<_> = settings.peers.iter().filter(|(id, _)| id.0 != settings.id).chain(&caller).collect();
    if others.is_empty() {
        return Ok(None);
    }
    let key = &ClusterKey::from_lines(INQUIRIES, &read_peer_secret(settings)?);
    let tls = &load_certificates(settings)?.map(|it| it.loaded.connector.clone()).unwrap_or_default();
    let (incarnation, mut reported) = (Incarnation(arbitrary_seed()), Vec::new());
    loop {
        let answers: Vec<_> = thread::scope(|scope| {
            let start = |&&(id, ref address): &&(NodeId, Address)| {
                let (address, inquiry) = (address.clone(), inquiry(settings, incarnation, id));
                (id, scope.spawn(move || has_data(address, &inquiry, key, tls)))
            };
            let threads: Vec<_> = others.iter().map(start).collect();
            threads.into_iter().map(|(id, thread)| (id, thread.join().expect("a panic aborts"))).collect()
        });
        if let Some((id, _)) = answers.iter().find(|(_, answer)| *answer == Ok(true)) {
            return Ok(Some(*id));
        }
        let unknown: Vec<_> = answers.into_iter().filter_map(|(id, it)| Some((id.0, it.err()?))).collect();
        if unknown.is_empty() {
            return Ok(None);
        }
        for (id, cause) in unknown.iter().filter(|it| !reported.contains(*it)) {
            eprintln!("waiting until node {id} is empty or has a leader: {cause}");
            if caller.as_ref().is_some_and(|(caller, _)| caller.0 == *id) {
                eprintln!("node {id} is not in peers. If it is gone for good, run this command again");
            }
        }
        reported = unknown;
        thread::sleep(PAUSE);
    }
}

/// Listens for as long as a [`Newcomer`] would. Returns the first caller that is not in `peers`.
fn await_call(settings: &Settings) -> Result<Option<(NodeId, Address)>, Failure> {
    let time = Newcomer::time_for_calls(settings.peers.len(), settings.election_timeout);
    if !settings.auto_membership || time == Span(0) || settings.peer.is_empty() {
        return Ok(None);
    }
    let (secret, tls) =
        (&read_peer_secret(settings)?, load_certificates(settings)?.map(|it| it.loaded.clone()));
    let mut listeners = Listeners { peers: listen_on(&settings.peer)?, tls, ..Listeners::default() };
    let waiter = AwaitingCall { settings, secret, time, started_at: None, caller: None };
    // Signals end the process, as in the rest of a restore.
    let caller =
        Signals::new([0_i32; 0]).and_then(|mut none| wait_as(waiter, &mut listeners, &mut None, &mut none));
    caller.map(Option::flatten).map_err(|error| Failure::io(error.to_string()))
}

/// The state of [`await_call`].
struct AwaitingCall<'a> {
    settings: &'a Settings,
    secret: &'a [u8],
    time: Span,
    started_at: Option<Instant>,
    caller: Option<(NodeId, Address)>,
}

impl Waiter for AwaitingCall<'_> {
    type Result = Option<(NodeId, Address)>;

    fn read(&mut self, input: &[u8]) -> Result<Option<Vec<u8>>, NotForUs> {
        let caller = if cluster_of(input) == Some(INQUIRIES) {
            if !is_complete(input) {
                return Ok(None);
            }
            inviter(input, &ClusterKey::from_lines(INQUIRIES, self.secret))
        } else {
            let Some((_, hello)) = hello_of_caller(input, NodeId(self.settings.id), self.secret)? else {
                return Ok(None);
            };
            Some((hello.from, hello.address))
        };
        if let Some((id, address)) = caller
            && self.settings.peers.iter().all(|(listed, _)| *listed != id)
            && let Ok(address) = Address::parse_only(&address, Url::Peer)
        {
            self.caller = Some((id, address));
        }
        Ok(Some(Vec::new()))
    }

    fn turn(&mut self, now: Instant, _: &Listeners) -> io::Result<Option<Self::Result>> {
        let end = *self.started_at.get_or_insert(now) + self.time;
        Ok((self.caller.is_some() || end <= now).then(|| self.caller.take()))
    }
}

/// An inquiry for a directory that belongs to no cluster. That of an empty node would make a leader replace
/// the member with this id.
fn inquiry(settings: &Settings, incarnation: Incarnation, to: NodeId) -> Inquiry {
    let directory = Formatted { cluster: INQUIRIES, unique_id: None, added_by: None, first_entry: Index(0) };
    Inquiry {
        nonce: arbitrary_seed(),
        from: NodeId(settings.id),
        to,
        name: settings.cluster.as_str().into(),
        address: "".into(),
        incarnation,
        directory: Some(directory),
    }
}

/// Returns the cause if the node does not say it.
fn has_data(
    address: Address,
    inquiry: &Inquiry,
    key: &ClusterKey,
    tls: &TlsConnector,
) -> Result<bool, String> {
    match inquire(address, inquiry, key, tls)? {
        Answer::Empty(..) => Ok(false),
        Answer::NoLeader => {
            Err("it has data, but no leader; start or recover its cluster, or empty its nodes".into())
        }
        Answer::Refused(reason) if *reason != *OTHER_CLUSTER => Err(reason.into()),
        _ => Ok(true),
    }
}

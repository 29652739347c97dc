//! Keeps the leadership away from the first node of a shard when a demo starts.
//!
//! The printed commands, the dashboard, the `url` of a test, and the tools without options all use the first
//! node. They should go on working when the user kills the leader. In a new cluster, the second node starts
//! its election first (see `layout`). If the first node has won anyway, as after a restart, it hands over.

use std::io;
use std::thread;

use quorate_base::time::Span;
use quorate_client::Client;
use quorate_wire::resp::errors::ErrorKind;

use super::layout::{Layout, NodeLayout};
use super::{CHECK_INTERVAL, Demo, LEADER_TIMEOUT};
use crate::status;

/// Time limit for the transfers in all shards. The demo handles no signal meanwhile.
const TRANSFER_TIMEOUT: Span = Span::milliseconds(10_000);

/// Lets another node than the first one lead each shard. A failure is only a warning, because the cluster
/// works with any leader.
pub(super) fn move_leadership(demo: &Demo, layout: &Layout) {
    if !layout.avoids_first_leader {
        return;
    }

    let deadline = demo.clock.now() + TRANSFER_TIMEOUT;
    for shard in layout.nodes.chunks(layout.shard_size) {
        while let Err(error) = transfer_if_first_leads(demo, shard) {
            let is_denied = ErrorKind::of(&error.to_string()).is_some_and(ErrorKind::is_denial);
            if is_denied || demo.clock.now() >= deadline {
                eprintln!("WARNING: node {} may be the leader; it did not hand over: {error}", shard[0].id);
                break;
            }

            thread::sleep(CHECK_INTERVAL);
        }
    }
}

/// Succeeds if another node leads the shard, or has taken over.
fn transfer_if_first_leads(demo: &Demo, shard: &[NodeLayout]) -> io::Result<()> {
    let address = shard[0].client_address();
    let leader = status::find_leader(std::slice::from_ref(&address), &demo.access, LEADER_TIMEOUT);
    if leader.is_some_and(|id| id != shard[0].id.to_string()) {
        return Ok(());
    }

    // With a named successor, a repetition cannot give the leadership back to the first node.
    let mut client = Client::connect(&address, &demo.access, Some(LEADER_TIMEOUT))?;
    let reply = client.request(&["RAFT.TRANSFER", &shard[1].id.to_string()])?;

    match reply.error() {
        Some(error) => Err(io::Error::other(String::from_utf8_lossy(error))),
        None => Ok(()),
    }
}

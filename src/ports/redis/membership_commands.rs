//! Parses the commands for administrators: `RAFT.ADD`, `RAFT.PROMOTE`, `RAFT.REMOVE`, `RAFT.TRANSFER`.
//!
//! Every node accepts them and forwards them to the leader, like other requests. As with other requests, an
//! error reply says whether nothing was done or the outcome is unknown. Only `RAFT.TRUST` and
//! `RAFT.SKIP` are about the node that gets them.

use std::sync::Arc;

use quorate_base::limits::CLIENT_ADDRESS_BYTES_MAX;
use quorate_commands::Special;
use quorate_group::{AdminRequest, BackupRequest, Repair};
use quorate_net::{ADDRESS_FORMS, Address, Url, is_host_name, quote_address};
use quorate_raft::{Change, Index, NodeId, Position, Term};
use quorate_wire::resp::Request;
use quorate_wire::resp::number::parse_i64;

/// Parses one of these commands.
///
/// # Errors
///
/// The error reply if its arguments are not valid.
pub(super) fn parse(command: Special, request: Request<'_>) -> Result<AdminRequest, String> {
    match command {
        Special::RaftAdd => add(request),
        Special::RaftPromote => promote(request),
        Special::RaftRemove => id_at(request, 1).map(|id| promote_and_remove(Vec::new(), vec![id])),
        Special::RaftTransfer => match request.get(1) {
            None => Ok(AdminRequest::TransferLeadership(None)),
            Some(_) if request.get(2).is_some() => Err("ERR syntax error".to_owned()),
            Some(_) => id_at(request, 1).map(|id| AdminRequest::TransferLeadership(Some(id))),
        },
        Special::RaftTrust => Ok(AdminRequest::Repair(Repair::Trust)),
        Special::RaftSkip => {
            let index = request.get(1).and_then(parse_i64).and_then(|index| u64::try_from(index).ok());
            let index = index.ok_or("ERR the index of a log entry must be a positive integer")?;
            Ok(AdminRequest::Repair(Repair::Skip(Index(index))))
        }
        other => unreachable!("{other:?} is not about the members"),
    }
}

/// `RAFT.ADD id address`, which adds a node that becomes a voter when it has caught up. With `REPLACING id`,
/// it takes the place of another member. With `LEARNER`, it remains a learner.
fn add(request: Request<'_>) -> Result<AdminRequest, String> {
    let id = id_at(request, 1)?;
    // No node can start with this id. Only RAFT.ADD rejects it: earlier releases could add such a member, and
    // RAFT.REMOVE must be able to remove it.
    if id == NodeId(u16::MAX) {
        return Err(invalid_id(&text_at(request, 1)));
    }

    // Each node looks up the host when it connects. A lookup here would block this node.
    let text = text_at(request, 2);
    let address = Address::parse_only(&text, Url::Peer).and_then(check_characters).map_err(|reason| {
        format!("ERR invalid address {} ({reason}): {ADDRESS_FORMS}", quote_address(&text))
    })?;

    // The consensus core stores the address as a note, which it does not interpret.
    let note: Arc<str> = address.to_string().into();
    if note.len() > CLIENT_ADDRESS_BYTES_MAX {
        return Err(format!("ERR an address has at most {CLIENT_ADDRESS_BYTES_MAX} bytes"));
    }

    Ok(AdminRequest::Change(match (request.get(3), request.get(4), request.get(5)) {
        (None, ..) => Change::AddVoter { id, note, replaces: None },
        (Some(word), None, _) if word.eq_ignore_ascii_case(b"learner") => Change::Add { id, note },
        (Some(word), Some(_), None) if word.eq_ignore_ascii_case(b"replacing") => {
            Change::AddVoter { id, note, replaces: Some(id_at(request, 4)?) }
        }
        _ => return Err("ERR syntax error: RAFT.ADD node address [REPLACING node | LEARNER]".to_owned()),
    }))
}

/// Rejects addresses at which no node can listen, and which would look like further fields in INFO.
fn check_characters(address: Address) -> Result<Address, String> {
    match &address {
        Address::Unix(path) if path.to_string_lossy().contains(',') => {
            Err("the path contains a comma".into())
        }
        // Only an IPv6 address has colons.
        Address::Tcp(to) | Address::Tls(to) if !to.host().contains(':') && !is_host_name(to.host()) => {
            Err("the host is not valid".into())
        }
        _ => Ok(address),
    }
}

/// `RAFT.PROMOTE id`, or `RAFT.PROMOTE id REPLACING other`, which promotes one node and removes the other in
/// one step. So the number of voters does not change while a failed voter is replaced.
fn promote(request: Request<'_>) -> Result<AdminRequest, String> {
    let id = id_at(request, 1)?;
    match (request.get(2), request.get(3), request.get(4)) {
        (None, ..) => Ok(promote_and_remove(vec![id], Vec::new())),
        (Some(word), Some(_), None) if word.eq_ignore_ascii_case(b"replacing") => {
            Ok(promote_and_remove(vec![id], vec![id_at(request, 3)?]))
        }
        _ => Err("ERR syntax error: RAFT.PROMOTE node [REPLACING node]".to_owned()),
    }
}

fn promote_and_remove(promote: Vec<NodeId>, remove: Vec<NodeId>) -> AdminRequest {
    AdminRequest::Change(Change::PromoteAndRemove { promote, remove })
}

/// The word at this position of a request, where the command has position 0. Empty if there is none.
fn text_at(request: Request<'_>, position: usize) -> String {
    String::from_utf8_lossy(request.get(position).unwrap_or_default()).into_owned()
}

/// The node id at this position of a request.
fn id_at(request: Request<'_>, position: usize) -> Result<NodeId, String> {
    let text = text_at(request, position);
    text.parse().map(NodeId).map_err(|_| invalid_id(&text))
}

fn invalid_id(text: &str) -> String {
    format!("ERR {text:?} is not a node id: node ids are numbers up to 65534")
}

/// Parses the arguments of `RAFT.BACKUP`. `None` if there are no arguments. The other forms ask for:
///
/// * `index`: a snapshot that includes this log entry,
/// * `index term offset`: the bytes of that snapshot from the offset on,
/// * `ENTRIES index`: the log entries from this one on,
/// * `ID`: the id of the cluster.
///
/// # Errors
///
/// The error reply if they are not valid.
pub(super) fn parse_backup(request: Request<'_>) -> Result<Option<BackupRequest>, String> {
    let number = |word: &[u8]| parse_i64(word).and_then(|number| u64::try_from(number).ok());
    // `None` if a word from the position `first` on is not a number.
    let numbers_from = |first: usize| request.iter().skip(first).map(number).collect::<Option<Vec<u64>>>();
    let begins_with = |keyword: &[u8]| request.get(1).is_some_and(|word| word.eq_ignore_ascii_case(keyword));
    let syntax_error =
        || Err("ERR syntax error: RAFT.BACKUP [index [term offset] | ENTRIES index | ID]".to_owned());

    if begins_with(b"entries") {
        return match numbers_from(2).as_deref() {
            Some([index]) => Ok(Some(BackupRequest::Entries(Index(*index)))),
            _ => syntax_error(),
        };
    }
    if begins_with(b"id") && request.get(2).is_none() {
        return Ok(Some(BackupRequest::Id));
    }

    match numbers_from(1).as_deref() {
        Some([]) => Ok(None),
        Some([index]) => Ok(Some(BackupRequest::Find(Index(*index)))),
        Some([index, term, offset]) => {
            let last = Position { index: Index(*index), term: Term(*term) };
            Ok(Some(BackupRequest::Read(last, *offset)))
        }
        _ => syntax_error(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_wire::resp::OwnedRequest;

    use super::*;

    #[test]
    fn the_host_name_of_a_new_node_is_not_looked_up() {
        // A part of a host name has at most 63 characters, so a lookup would fail.
        let address = format!("tcp:{}:16379", "x".repeat(64));
        let request = OwnedRequest::new(&["RAFT.ADD", "4", &address]).expect("a request");
        let change = Change::AddVoter { id: NodeId(4), note: address.as_str().into(), replaces: None };
        assert_eq!(parse(Special::RaftAdd, request.view()), Ok(AdminRequest::Change(change)));
    }
}

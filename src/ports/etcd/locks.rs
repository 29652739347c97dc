//! The Lock and Election services: locks and elections that the server manages for its clients.
//!
//! Both consist of keys with leases, as in etcd, so they work together with the locks of etcd's client
//! libraries. Everyone who wants a lock creates a key below its name, and the oldest key has the lock. So a
//! client waits until this node has deleted all older keys. No older key can appear later, so it does not
//! matter that this node may be behind the leader.

use quorate_commands::etcd::{
    Comparison, DeleteRequest, EtcdReply, EtcdRequest, EtcdResponse, Operand, Operation, PutRequest,
    RangeRequest, SortTarget, Txn, check,
};
use quorate_store::Bytes;
use quorate_store::etcd::{EtcdKeys, KeyRange, KeyVersion, LeaseId, RangeEnd};

use super::failure::Failure;
use super::message::{Encoding, Fields, Object};
use super::requests::lease;
use super::responses::key_value;

/// The duration of a lease for a client that has none, in seconds, as in etcd.
const LEASE_SECONDS: u64 = 60;

/// The gRPC code of errors without a better one.
const UNKNOWN: u8 = 2;

/// How the response to the command of such a request is used.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Step {
    /// A lease was created, for a client that wants this lock.
    Grant(Acquisition),
    /// The key of a client that wants this lock was created.
    Create(Acquisition),
    /// The response says who has won an election.
    Leader,
    /// The transaction must have found the key of the client.
    Proclaim,
    /// The response has no content.
    Finish,
}

/// A client that wants a lock, or to win an election.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Acquisition {
    is_election: bool,
    name: Bytes,
    /// The value of the key: what an elected client announces.
    value: Bytes,
    lease: Option<LeaseId>,
    /// The client's key, and the revision of its creation.
    key: Bytes,
    revision: u64,
    /// The revision at which this call has written the key.
    written: u64,
    /// An older key, and the revision of its creation.
    older: Option<(Bytes, u64)>,
}

/// A client that is told who has won an election.
#[derive(Debug)]
pub(super) struct Observation {
    /// The keys of the candidates.
    pub(super) range: KeyRange,
    /// The revision of what the client was told last.
    sent: u64,
}

/// The keys below the name of a lock.
pub(super) fn keys_below(name: &[u8]) -> KeyRange {
    // '0' is the byte after '/'.
    let [start, end] = [b"/", b"0"].map(|byte| Bytes::from([name, byte].concat()));
    KeyRange { start, end: RangeEnd::Before(end) }
}

/// Reads up to `limit` keys of a range, the oldest first; 0 means no limit. So the first key below the name
/// of an election is that of the winner.
fn read(range: KeyRange, limit: u64) -> Operation {
    Operation::Range(RangeRequest {
        range,
        limit,
        revision: 0,
        order: Some(false),
        sort_target: SortTarget::Create,
        keys_only: false,
        count_only: false,
        mod_revisions: (0, 0),
        create_revisions: (0, 0),
    })
}

/// A comparison that is true if the key was created at this revision. Revision 0 means that the key does not
/// exist.
fn was_created(key: &Bytes, revision: i64) -> Comparison {
    Comparison::with_number(KeyRange::single(key.clone()), [false, true, false], Operand::Create, revision)
}

/// Translates a request to one of the two services. `None`: the path belongs to another service.
pub(super) fn request(path: &str, fields: Fields<'_>) -> Option<Result<(EtcdRequest, Step), Failure>> {
    Some(match path {
        "/lock/lock" | "/election/campaign" => acquire(fields, path == "/election/campaign"),
        "/lock/unlock" => fields.bytes(("key", 1)).map(|key| {
            let request = DeleteRequest { range: KeyRange::single(key), prev_kv: false };
            (Operation::Delete(request), Step::Finish)
        }),
        "/election/leader" => {
            fields.bytes(("name", 1)).map(|name| (read(keys_below(&name), 1), Step::Leader))
        }
        "/election/proclaim" => change(fields, true).map(|operation| (operation, Step::Proclaim)),
        "/election/resign" => change(fields, false).map(|operation| (operation, Step::Finish)),
        _ => return None,
    })
    .map(|request| {
        let (operation, step) = request?;
        let request = match step {
            // The lease comes first.
            Step::Grant(_) => EtcdRequest::Grant(None, LEASE_SECONDS),
            _ => EtcdRequest::Keys(operation),
        };
        check(&request)?;
        Ok((request, step))
    })
}

/// Translates Lock or Campaign into the transaction that creates the client's key. If the client has no
/// lease, the operation is a placeholder: `request` replaces it by the grant of a lease.
fn acquire(fields: Fields<'_>, is_election: bool) -> Result<(Operation, Step), Failure> {
    let wanted = Acquisition {
        is_election,
        name: fields.bytes(("name", 1))?,
        value: if is_election { fields.bytes(("value", 3))? } else { Bytes::default() },
        lease: lease(fields, ("lease", 2))?,
        ..Acquisition::default()
    };
    Ok(match wanted.lease {
        Some(lease) => wanted.create(lease),
        None => (Operation::Txn(Txn::default()), Step::Grant(wanted)),
    })
}

/// Translates Proclaim (`is_put`), which changes the value of an elected client's key, or Resign, which
/// deletes the key. Both do nothing unless the key has the creation revision that the client has sent.
fn change(fields: Fields<'_>, is_put: bool) -> Result<Operation, Failure> {
    let leader = fields.message(("leader", 1))?;
    let leader = leader.ok_or_else(|| Failure::new(UNKNOWN, "\"leader\" field must be provided"))?;
    let (key, lease) = (leader.bytes(("key", 2))?, lease(leader, ("lease", 4))?);
    let compare = vec![was_created(&key, leader.number(("rev", 3))?)];
    let operation = if is_put {
        let value = Some(fields.bytes(("value", 2))?);
        Operation::Put(PutRequest { key, value, lease, keeps_lease: false, prev_kv: false })
    } else {
        Operation::Delete(DeleteRequest { range: KeyRange::single(key), prev_kv: false })
    };
    Ok(Operation::Txn(Txn { compare, success: vec![operation], failure: Vec::new() }))
}

impl Observation {
    pub(super) fn new(fields: Fields<'_>) -> Result<Observation, Failure> {
        Ok(Observation { range: keys_below(&fields.bytes(("name", 1))?), sent: 0 })
    }

    /// The key of the winner of the election, if the observing client was not sent this version of it yet.
    /// Records it as sent.
    pub(super) fn next(&mut self, keys: &EtcdKeys) -> Option<(Bytes, KeyVersion)> {
        let oldest = keys.range(&self.range).min_by_key(|(_, version)| version.create_revision);
        let (key, version) = oldest.filter(|(_, version)| version.mod_revision != self.sent)?;
        self.sent = version.mod_revision;
        Some((key.into(), version))
    }
}

/// What follows after a command of such a request.
pub(super) enum Next {
    /// Another command.
    Execute(EtcdRequest, Step),
    /// The client waits for the lock.
    Wait(Acquisition),
    /// The response is complete.
    Answer(Object),
}

impl Step {
    /// Handles the reply to the command. `header`: that of the response.
    pub(super) fn finish(self, form: Encoding, reply: EtcdReply, header: Object) -> Result<Next, Failure> {
        let response = form.object().message(("header", 1), header);
        match (self, reply.result?) {
            (Step::Grant(wanted), EtcdResponse::Lease(id, _)) => {
                let (operation, step) = wanted.create(id);
                Ok(Next::Execute(EtcdRequest::Keys(operation), step))
            }
            (Step::Create(mut wanted), EtcdResponse::Txn(_, responses)) => {
                wanted.written = reply.revision;
                wanted.revision = match responses.last() {
                    Some(EtcdResponse::Put(revision, _)) => *revision,
                    Some(EtcdResponse::Range { keys, .. }) => {
                        keys.first().map_or(0, |found| found.version.create_revision)
                    }
                    _ => 0,
                };
                Ok(Next::Wait(wanted))
            }
            (Step::Leader, EtcdResponse::Range { keys, .. }) => match keys.first() {
                Some(found) => Ok(Next::Answer(response.message(("kv", 2), key_value(form, found)))),
                None => Err(Failure::new(UNKNOWN, "election: no leader")),
            },
            (Step::Proclaim, EtcdResponse::Txn(false, _)) => {
                Err(Failure::new(UNKNOWN, "election: not leader"))
            }
            _ => Ok(Next::Answer(response)),
        }
    }
}

impl Acquisition {
    /// Creates the client's key, unless it exists from an earlier attempt. Then it is written again, so that
    /// a late [`Acquisition::give_up`] of that attempt cannot take the lock from this one.
    fn create(mut self, lease: LeaseId) -> (Operation, Step) {
        self.lease = Some(lease);
        // Go writes negative hexadecimal numbers with a sign, and its clients must find the same key.
        let suffix = format!("/{}{:x}", if lease.0 < 0 { "-" } else { "" }, lease.0.unsigned_abs());
        self.key = [&self.name, suffix.as_bytes()].concat().into();
        let put = |lease, keeps_lease| {
            let (key, value) = (self.key.clone(), Some(self.value.clone()));
            Operation::Put(PutRequest { key, value, lease, keeps_lease, prev_kv: false })
        };
        let failure = vec![put(None, true), read(KeyRange::single(self.key.clone()), 0)];
        let (compare, success) = (vec![was_created(&self.key, 0)], vec![put(self.lease, false)]);
        (Operation::Txn(Txn { compare, success, failure }), Step::Create(self))
    }

    /// Whether the key did not exist before this call.
    pub(super) fn has_created_key(&self) -> bool {
        self.written == self.revision
    }

    /// The size of its data, in bytes.
    pub(super) fn size(&self) -> usize {
        self.name.len() + self.key.len() + self.value.len()
    }

    /// Checks whether the client has the lock now: no older key is left. `None` if it has to wait. Fails if
    /// the client's own key was deleted, for example because its lease has expired.
    pub(super) fn check(&mut self, keys: &EtcdKeys) -> Option<Result<(), Failure>> {
        if keys.revision() < self.revision {
            return None;
        }
        let exists = |key: &[u8], revision| {
            keys.version(key).is_some_and(|version: KeyVersion| version.create_revision == revision)
        };
        if !exists(&self.key, self.revision) {
            return Some(Err(Failure::new(UNKNOWN, "mutex: session is expired")));
        }
        if !self.older.as_ref().is_some_and(|(key, revision)| exists(key, *revision)) {
            let range = keys_below(&self.name);
            let mut older = keys.range(&range).map(|(key, version)| (key, version.create_revision));
            let older = older.find(|(_, revision)| *revision < self.revision);
            self.older = older.map(|(key, revision)| (key.into(), revision));
        }
        self.older.is_none().then_some(Ok(()))
    }

    /// The response when the client has the lock.
    pub(super) fn response(&self, form: Encoding, header: Object) -> Object {
        let response = form.object().message(("header", 1), header);
        if !self.is_election {
            return response.bytes(("key", 2), &self.key);
        }
        let leader = form
            .object()
            .bytes(("name", 1), &self.name)
            .bytes(("key", 2), &self.key)
            .number(("rev", 3), self.revision)
            .signed(("lease", 4), self.lease.map_or(0, |lease| lease.0));
        response.message(("leader", 2), leader)
    }

    /// The request that deletes the key of a client that no longer waits. Otherwise the key would block later
    /// clients until its lease expires.
    pub(super) fn give_up(&self) -> EtcdRequest {
        let range = KeyRange::single(self.key.clone());
        let written = self.written.cast_signed();
        let compare =
            vec![Comparison::with_number(range.clone(), [false, true, false], Operand::Mod, written)];
        let success = vec![Operation::Delete(DeleteRequest { range, prev_kv: false })];
        EtcdRequest::Keys(Operation::Txn(Txn { compare, success, failure: Vec::new() }))
    }
}

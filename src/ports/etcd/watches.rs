//! Watches: streams of changes for clients of the etcd port.
//!
//! The changes come from the history in the store of this node, so a watch needs no queue: it remembers the
//! next revision. If its client reads slowly, the watch waits and continues later. It ends only if the
//! history has lost one of the changes that it needs. So slow clients cost nothing, and no client misses a
//! change. A watch that has sent everything waits in the [`WatchIndex`].

use std::collections::{BTreeMap, BTreeSet};

use quorate_base::limits::ETCD_BUFFERS_BYTES_MAX;
use quorate_store::etcd::{EtcdKeys, KeyRange, KeyValue, RangeEnd};

use super::failure::Failure;
use super::message::{Encoding, Fields, Object};
use super::outbox::{Message, Outbox, SharedEvents};
use super::requests::watched_range;
use super::responses;
use super::watch_index::{ENTRY_BYTES, Place, Subscriber, WatchIndex};

/// The watches of one stream.
#[derive(Debug)]
pub(super) struct Watches {
    form: Encoding,
    watches: BTreeMap<i64, Watch>,
    /// The watches that do not wait in the index: the next revision and the id of each.
    behind: BTreeSet<(u64, i64)>,
    subscriber: Subscriber,
    pub(super) outbox: Outbox,
    /// The size of all watches, in bytes.
    bytes: usize,
    /// The id of the next watch, unless the client chooses one or has used this id already.
    next_id: i64,
    /// If the client has asked up to which revision all watches are complete: the latest revision that it may
    /// know. The answer must not name an older one.
    progress_from: Option<u64>,
}

#[derive(Debug)]
struct Watch {
    range: KeyRange,
    /// The first revision whose changes were not sent yet. It is not updated while the watch waits.
    next: u64,
    /// The `start_revision`, until it was compared with the last compaction.
    start: Option<i64>,
    /// Whether the events of revision `next` are too large to be sent.
    is_overloaded: bool,
    wants_puts: bool,
    wants_deletes: bool,
    /// Whether events contain the previous value of the key.
    wants_old: bool,
    /// Whether a long message may be divided.
    accepts_fragments: bool,
    /// The last revision that the client knows, if the client wants to be told from time to time although
    /// there are no events.
    notified: Option<u64>,
}

/// Size from which on no more changes are added to the messages that are built together, in bytes. The
/// changes of the same revision are still added.
const MESSAGE_BYTES: usize = 64 << 10;

/// The size of the parts of a long message for clients that accept parts, in bytes, as in etcd.
const FRAGMENT_BYTES: usize = 2 << 20;

/// Maximum size of the events of one revision for a watch, in bytes. With more, the connection would be
/// closed, and its client would request the same revision again and again.
const REVISION_BYTES_MAX: usize = ETCD_BUFFERS_BYTES_MAX - (2 << 20);

/// Maximum number of watches on a stream. A progress request visits all of them.
const WATCHES_MAX: usize = 100_000;

const REFUSED: &str = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";

impl Watches {
    /// No watches yet. `form`: the encoding of the stream.
    pub(super) fn new(form: Encoding, index: &WatchIndex, events: SharedEvents) -> Watches {
        Watches {
            form,
            watches: BTreeMap::new(),
            behind: BTreeSet::new(),
            subscriber: index.subscribe(),
            outbox: Outbox::new(events),
            bytes: 0,
            next_id: 0,
            progress_from: None,
        }
    }

    /// Handles a request to create or cancel a watch, and appends the answer. A new watch gets the changes
    /// after `revision`, unless the request names another start. `may_watch` says whether the client has the
    /// permission for a range.
    pub(super) fn handle(
        &mut self,
        request: Fields<'_>,
        revision: u64,
        header: &Object,
        may_watch: impl Fn(&KeyRange) -> bool,
        messages: &mut Vec<Object>,
    ) -> Result<(), Failure> {
        let answer = self.form.object().message(("header", 1), header.clone());
        if let Some(fields) = request.message(("create_request", 1))? {
            let (watch, chosen_id) = (Watch::new(fields, revision)?, fields.number(("watch_id", 7))?);
            let refusal = if !may_watch(&watch.range) {
                Some(REFUSED)
            } else if matches!(&watch.range.end, RangeEnd::Before(end) if *end <= watch.range.start) {
                Some("mvcc: watcher range is empty")
            } else if self.watches.len() >= WATCHES_MAX {
                Some("mvcc: too many watchers on the WatchStream")
            } else if self.watches.contains_key(&chosen_id) && chosen_id != 0 {
                Some("mvcc: duplicate watch ID provided on the WatchStream")
            } else {
                None
            };
            if let Some(reason) = refusal {
                let refused = answer.signed(("watch_id", 2), -1).flag(("created", 3), true);
                messages.push(refused.flag(("canceled", 4), true).text(("cancel_reason", 6), reason));
                return Ok(());
            }
            let id = if chosen_id == 0 { self.take_next_id() } else { chosen_id };
            messages.push(answer.signed(("watch_id", 2), id).flag(("created", 3), true));
            self.bytes += watch.size();
            self.behind.insert((watch.next, id));
            self.watches.insert(id, watch);
        } else if let Some(fields) = request.message(("cancel_request", 2))? {
            let id = fields.number(("watch_id", 1))?;
            if self.remove(id) {
                messages.push(answer.signed(("watch_id", 2), id).flag(("canceled", 4), true));
            }
        } else if request.message(("progress_request", 3))?.is_some() {
            self.progress_from = Some(revision);
        }
        Ok(())
    }

    /// Removes a watch. Returns whether it existed.
    fn remove(&mut self, id: i64) -> bool {
        let Some(watch) = self.watches.remove(&id) else { return false };
        self.bytes -= watch.size();
        self.behind.remove(&(watch.next, id));
        self.subscriber.remove(id, &watch.range);
        true
    }

    /// Adds the watches that the latest changes concern to `behind`.
    fn wake(&mut self, etcd: &EtcdKeys) {
        for (id, revision) in self.subscriber.take_woken(etcd) {
            if let Some(watch) = self.watches.get_mut(&id) {
                watch.next = watch.next.max(revision);
                self.behind.insert((watch.next, id));
            }
        }
    }

    /// Parks the stream if it has nothing to do until a change concerns it. Returns whether it is parked.
    pub(super) fn park(&self, place: Place) -> bool {
        let is_idle = self.behind.is_empty() && self.progress_from.is_none() && self.outbox.is_empty();
        self.subscriber.park(place, is_idle)
    }

    /// The number of streams of all connections that are not parked.
    pub(super) fn active_streams(&self) -> usize {
        self.subscriber.active_streams()
    }

    /// An id for a watch whose client has chosen none.
    fn take_next_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// The number of watches.
    pub(super) fn count(&self) -> usize {
        self.watches.len()
    }

    /// The size of all watches, in bytes.
    pub(super) fn size(&self) -> usize {
        self.bytes + self.outbox.size()
    }

    /// The ranges that are watched.
    pub(super) fn ranges(&self) -> impl Iterator<Item = &KeyRange> {
        self.watches.values().map(|watch| &watch.range)
    }

    /// Appends the next changes, up to about [`MESSAGE_BYTES`]: one message for each watch, first for those
    /// that are furthest behind. The caller continues until [`Watches::is_complete`].
    ///
    /// A watch ends if changes are missing in the history. Returns whether the whole stream must end then:
    /// clients that use JSON, such as Patroni, would overlook the end of a single watch.
    pub(super) fn continue_with(
        &mut self,
        etcd: &EtcdKeys,
        header: impl Fn(u64) -> Object,
        messages: &mut Vec<Message>,
    ) -> bool {
        self.wake(etcd);
        let (form, mut bytes, mut must_end) = (self.form, 0, false);
        let answer =
            |revision, id| form.object().message(("header", 1), header(revision)).signed(("watch_id", 2), id);
        while bytes <= MESSAGE_BYTES
            && let Some((_, id)) = self.behind.pop_first()
            && let Some(watch) = self.watches.get_mut(&id)
        {
            if let Some(revision) = watch.compact_revision(etcd) {
                let canceled = answer(0, id).flag(("canceled", 4), true);
                messages.push(canceled.signed(("compact_revision", 5), revision).into());
                self.remove(id);
                must_end = form == Encoding::Json;
                continue;
            }
            if must_end {
                continue;
            }
            let (events, last) = watch.take_events(form, etcd, &mut bytes);
            let parts = watch.divide(events);
            let count = parts.len();
            for (index, events) in parts.into_iter().enumerate() {
                let fields = answer(last, id).flag(("fragment", 7), index + 1 < count);
                let events = Some(form.object().messages(("events", 11), events.into_iter()));
                messages.push(Message { fields, events });
                watch.notified = watch.notified.map(|_| last);
            }
            if watch.next > etcd.revision() {
                self.subscriber.wait(id, &watch.range);
            } else {
                self.behind.insert((watch.next, id));
            }
        }
        if !must_end && self.can_report_progress(etcd) {
            self.progress_from = None;
            messages.push(answer(etcd.revision(), -1).into());
        }
        must_end
    }

    /// Appends a message for each watch that wants to know the latest revision, and does not know it yet.
    pub(super) fn notify(
        &mut self,
        etcd: &EtcdKeys,
        header: impl Fn(u64) -> Object,
        messages: &mut Vec<Object>,
    ) {
        self.wake(etcd);
        let revision = etcd.revision();
        for (id, watch) in &mut self.watches {
            let is_current = watch.next <= revision + 1 && !self.behind.contains(&(watch.next, *id));
            if is_current && watch.notified.is_some_and(|notified| notified < revision) {
                watch.notified = Some(revision);
                let message = self.form.object().message(("header", 1), header(revision));
                messages.push(message.signed(("watch_id", 2), *id));
            }
        }
    }

    /// Whether the client has asked for the progress, and has all changes. If a watch begins at a later
    /// revision, the client already knows that one from another node, so it must wait until this node has
    /// caught up.
    fn can_report_progress(&self, etcd: &EtcdKeys) -> bool {
        self.progress_from.is_some_and(|revision| revision <= etcd.revision())
            && self.behind.is_empty()
            && self.watches.values().all(|watch| watch.next <= etcd.revision() + 1)
    }

    /// Whether there are no further messages for now.
    pub(super) fn is_complete(&mut self, etcd: &EtcdKeys) -> bool {
        self.wake(etcd);
        self.behind.is_empty() && !self.can_report_progress(etcd)
    }
}

impl Drop for Watches {
    fn drop(&mut self) {
        self.watches.iter().for_each(|(id, watch)| self.subscriber.remove(*id, &watch.range));
    }
}

impl Watch {
    /// Parses a request to create a watch. Without `start_revision`, the watch gets the changes after
    /// `revision`.
    fn new(fields: Fields<'_>, revision: u64) -> Result<Watch, Failure> {
        let filters = fields.choices(("filters", 5), &["NOPUT", "NODELETE"])?;
        let start = fields.number(("start_revision", 3))?;
        Ok(Watch {
            range: watched_range(fields)?,
            next: if start > 0 { start.cast_unsigned() } else { revision + 1 },
            start: (start != 0).then_some(start),
            is_overloaded: false,
            wants_puts: !filters.contains(&0),
            wants_deletes: !filters.contains(&1),
            wants_old: fields.flag(("prev_kv", 6))?,
            accepts_fragments: fields.flag(("fragment", 8))?,
            notified: fields.flag(("progress_notify", 4))?.then_some(0),
        })
    }

    /// Its size, with its entry in the index, in bytes.
    fn size(&self) -> usize {
        size_of::<Watch>() + ENTRY_BYTES + 2 * self.range.size()
    }

    /// If the watch has to end because it would miss changes: the first revision that can be watched.
    fn compact_revision(&mut self, etcd: &EtcdKeys) -> Option<i64> {
        // Before the first compaction, the compacted revision of etcd is -1.
        let signed = |revision: u64| if revision == 0 { -1 } else { revision.cast_signed() };
        let first = signed(etcd.history().compacted_on_request());
        if self.start.take().is_some_and(|start| start < first) || etcd.may_have_lost(&self.range, self.next)
        {
            Some(signed(etcd.history().compacted()))
        } else {
            self.is_overloaded.then(|| self.next.cast_signed() + 1)
        }
    }

    /// Returns the next events, and the revision up to which they are complete. Adds their size to `bytes`.
    /// When `bytes` exceeds [`MESSAGE_BYTES`], the events of later revisions are left for the next call.
    fn take_events(&mut self, form: Encoding, etcd: &EtcdKeys, bytes: &mut usize) -> (Vec<Object>, u64) {
        let (mut events, mut last_revision) = (Vec::new(), 0);
        // The number of events before the latest revision, and the size of the others.
        let (mut earlier, mut revision_bytes) = (0, 0);
        // The keys as they were before the latest revision. A transaction can change a key several times.
        let mut before: BTreeMap<&[u8], Option<&KeyValue>> = BTreeMap::new();
        for change in etcd.history().since_in(&self.range, self.next) {
            if change.revision > last_revision {
                if *bytes > MESSAGE_BYTES {
                    self.next = last_revision + 1;
                    return (events, last_revision);
                }
                (last_revision, earlier, revision_bytes) = (change.revision, events.len(), 0);
                before.clear();
            }
            let old = *before.entry(&change.key).or_insert(change.old.as_ref());
            let is_wanted = if change.new.is_some() { self.wants_puts } else { self.wants_deletes };
            if is_wanted {
                // Like etcd: a key that was created had no value before, even if the same transaction has
                // deleted it first.
                let is_new =
                    change.new.as_ref().is_some_and(|new| new.version.create_revision == change.revision);
                *bytes += change.size();
                let old = old.filter(|_| self.wants_old && !is_new);
                revision_bytes += responses::event_bytes(form, change, old);
                if revision_bytes > REVISION_BYTES_MAX {
                    // The client reads the keys again, as after a compaction.
                    (self.next, self.is_overloaded) = (last_revision, true);
                    events.truncate(earlier);
                    return (events, last_revision - 1);
                }
                events.push(responses::event(form, change, old));
            }
        }
        self.next = self.next.max(etcd.revision() + 1);
        (events, etcd.revision())
    }

    /// Divides events among messages: one, if there are any, or several if the client accepts that.
    fn divide(&self, events: Vec<Object>) -> Vec<Vec<Object>> {
        let (mut parts, mut bytes) = (Vec::<Vec<Object>>::new(), 0);
        for event in events {
            bytes += event.size();
            match parts.last_mut() {
                Some(part) if !self.accepts_fragments || bytes <= FRAGMENT_BYTES => part.push(event),
                _ => {
                    bytes = event.size();
                    parts.push(vec![event]);
                }
            }
        }
        parts
    }
}

#[cfg(test)]
pub(super) mod tests {
    use base64::Engine;
    use base64::prelude::BASE64_STANDARD;
    use quorate_base::work;
    use quorate_commands::etcd::{EtcdRequest, command};
    use quorate_commands::{Batch, Update, apply};
    use quorate_group::ConnectionId;
    use quorate_store::{Bytes, ClusterTime, Database, Store};
    use serde_json::{Value, json};

    use super::*;
    use crate::requests;

    fn fields(value: &Value) -> Fields<'_> {
        Fields::of_json(value).expect("an object")
    }

    /// A stream with an index of its own.
    pub(crate) fn new_watches(form: Encoding) -> Watches {
        Watches::new(form, &WatchIndex::default(), SharedEvents::default())
    }

    /// The header of all answers.
    fn header() -> Object {
        Encoding::Json.object()
    }

    /// Handles a request that names the next revision, or an earlier one.
    fn handle(watches: &mut Watches, revision: u64, request: &Value, is_allowed: bool) -> Vec<Value> {
        let mut messages = Vec::new();
        let handled = watches.handle(fields(request), revision, &header(), |_| is_allowed, &mut messages);
        handled.expect("a valid request");
        messages.into_iter().map(Value::from).collect()
    }

    /// Appends the next changes, and returns whether the stream must end.
    fn continue_with(watches: &mut Watches, etcd: &EtcdKeys, all: &mut Vec<Value>) -> bool {
        let mut messages = Vec::new();
        let must_end = watches.continue_with(etcd, |_| header(), &mut messages);
        let lines = messages.into_iter().map(Message::encode).map(|(start, rest)| [start, rest].concat());
        all.extend(lines.map(|line| serde_json::from_slice::<Value>(&line).expect("JSON")["result"].take()));
        must_end
    }

    /// Executes a request of the etcd API that changes the store.
    pub(crate) fn request(store: &mut Store, path: &str, body: &Value) {
        let request: EtcdRequest =
            requests::request(path, fields(body), store).expect("a path").expect("a valid request");
        let mut batch = Batch::default();
        command(&request, false, &mut batch).expect("it is short");
        let entry = Update::encode(ClusterTime(0), None, &batch);
        apply(store, &Update::decode(&entry).expect("it was just encoded"));
    }

    /// A store in which key `a` has the revisions 2, 3 and so on, with long values.
    fn store(puts: usize) -> Store {
        let mut store = Store::latest();
        let value = "YWJj".repeat(10_000);
        (0..puts).for_each(|_| request(&mut store, "/kv/put", &json!({"key": "YQ==", "value": value})));
        store
    }

    /// Creates a watch with the fields in `create`. Also returns the answer.
    fn watch(store: &Store, create: &Value) -> (Watches, Vec<Value>) {
        let mut watches = new_watches(Encoding::Json);
        let etcd = store.databases().get(Database::ETCD).etcd().expect("it was enabled");
        let messages = handle(&mut watches, etcd.revision(), &json!({"create_request": create}), true);
        (watches, messages)
    }

    /// The revision of each event in these messages.
    fn revisions(messages: &[Value]) -> Vec<&str> {
        let events = messages.iter().flat_map(|message| message["events"].as_array());
        events.flatten().map(|event| event["kv"]["mod_revision"].as_str().expect("a text")).collect()
    }

    #[test]
    fn a_slow_client_gets_the_changes_piece_by_piece() {
        let store = store(9);
        let etcd = store.databases().get(Database::ETCD).etcd().expect("it was enabled");
        let (mut watches, messages) = watch(&store, &json!({"key": "YQ==", "start_revision": 2}));
        assert_eq!(messages, [json!({"header": {}, "created": true})]);
        let (mut all, mut pieces) = (Vec::new(), 0);
        while !watches.is_complete(etcd) {
            assert!(!continue_with(&mut watches, etcd, &mut all));
            pieces += 1;
        }
        assert!(pieces > 2, "{pieces}");
        assert_eq!(revisions(&all), ["2", "3", "4", "5", "6", "7", "8", "9", "10"]);
    }

    #[test]
    fn the_watches_of_a_stream_share_the_limit_and_make_equal_progress() {
        let store = store(9);
        let etcd = store.databases().get(Database::ETCD).etcd().expect("it was enabled");
        let (mut watches, mut all) = (new_watches(Encoding::Json), Vec::new());
        let request = json!({"create_request": {"key": "YQ==", "start_revision": 2, "prev_kv": true}});
        for _ in 0..20 {
            handle(&mut watches, etcd.revision(), &request, true);
        }
        while !watches.is_complete(etcd) {
            let mut messages = Vec::new();
            assert!(!continue_with(&mut watches, etcd, &mut messages));
            assert!(revisions(&messages).len() <= 3, "each of them has 30 KB or more");
            all.extend(messages);
            let next = || watches.watches.values().map(|watch| watch.next);
            assert!(next().max() <= next().min().map(|lowest| lowest + 2), "{watches:?}");
        }
        for id in 0..20 {
            // JSON messages leave out fields that are zero.
            let id = if id == 0 { Value::Null } else { json!(id.to_string()) };
            let own = all.iter().filter(|message| message["watch_id"] == id).cloned();
            let own: Vec<Value> = own.collect();
            assert_eq!(revisions(&own), ["2", "3", "4", "5", "6", "7", "8", "9", "10"]);
        }
    }

    #[test]
    fn a_watch_that_would_miss_changes_ends() {
        let mut store = store(5);
        request(&mut store, "/kv/compaction", &json!({"revision": 4}));
        let etcd = store.databases().get(Database::ETCD).etcd().expect("it was enabled");
        for (start, must_end) in [(3, true), (4, false)] {
            let (mut watches, mut messages) = watch(&store, &json!({"key": "YQ==", "start_revision": start}));
            assert_eq!(continue_with(&mut watches, etcd, &mut messages), must_end);
            let last = messages.last().expect("a message");
            assert_eq!(last["compact_revision"], if must_end { json!("4") } else { Value::Null });
        }
    }

    #[test]
    fn a_watch_ends_at_a_revision_with_too_many_bytes() {
        let mut store = store(0);
        let key = |number: u8| Bytes::from(&[b'a', number][..]);
        for number in 0..48 {
            let mut batch = Batch::default();
            batch.select(Database::ETCD);
            batch.add(&[&b"set"[..], &key(number), &vec![0; 1 << 20]]);
            let entry = Update::encode(ClusterTime(0), None, &batch);
            apply(&mut store, &Update::decode(&entry).expect("it was just encoded"));
        }
        request(&mut store, "/kv/deleterange", &json!({"key": "YQ==", "range_end": "Yg=="}));
        let etcd = store.databases().get(Database::ETCD).etcd().expect("it was enabled");
        for (prev_kv, events) in [(false, 48), (true, 0)] {
            let create = json!({"key": "YQ==", "range_end": "Yg==", "start_revision": 2, "prev_kv": prev_kv});
            let (mut watches, mut messages) = watch(&store, &create);
            while !watches.is_complete(etcd) {
                continue_with(&mut watches, etcd, &mut messages);
            }
            assert_eq!(revisions(&messages).len(), events);
            assert_eq!(messages[1]["compact_revision"], if prev_kv { json!("3") } else { Value::Null });
        }
    }

    #[test]
    fn a_watch_gets_a_deletion_although_its_revision_is_compacted() {
        let mut store = store(1);
        let (mut watches, mut messages) = watch(&store, &json!({"key": "YQ==", "prev_kv": true}));
        request(&mut store, "/kv/deleterange", &json!({"key": "YQ=="}));
        request(&mut store, "/kv/compaction", &json!({"revision": 3}));
        let etcd = store.databases().get(Database::ETCD).etcd().expect("it was enabled");
        assert!(!continue_with(&mut watches, etcd, &mut messages));
        assert_eq!(revisions(&messages), ["3"]);
        assert_eq!(messages[1]["events"][0]["prev_kv"]["mod_revision"], "2");
    }

    #[test]
    fn the_previous_value_is_that_before_the_transaction() {
        let mut store = store(1);
        let put = json!({"request_put": {"key": "YQ==", "value": "Mg=="}});
        let delete = json!({"request_delete_range": {"key": "YQ==", "range_end": "AA=="}});
        request(&mut store, "/kv/txn", &json!({"success": [put, delete]}));
        let etcd = store.databases().get(Database::ETCD).etcd().expect("it was enabled");
        let create = json!({"key": "YQ==", "start_revision": 3, "prev_kv": true, "filters": ["NOPUT"]});
        let (mut watches, mut messages) = watch(&store, &create);
        assert!(!continue_with(&mut watches, etcd, &mut messages));
        let events = messages[1]["events"].as_array().expect("a list");
        assert_eq!((events.len(), &events[0]["prev_kv"]["mod_revision"]), (1, &json!("2")));
    }

    #[test]
    fn clients_can_choose_the_ids_of_watches() {
        let (mut watches, mut messages) = (new_watches(Encoding::Json), Vec::new());
        let wanted = [("1", "1"), ("0", ""), ("0", "2"), ("7", "7"), ("7", "-1"), ("-5", "-5")];
        for (chosen, id) in wanted {
            let request = json!({"create_request": {"key": "YQ==", "watch_id": chosen}});
            messages.extend(handle(&mut watches, 1, &request, true));
            let result = messages.last().expect("an answer");
            assert_eq!(result["watch_id"].as_str().unwrap_or_default(), id, "{chosen}");
            assert_eq!(result["canceled"] == true, id == "-1", "{chosen}");
        }
        assert_eq!(messages[4]["cancel_reason"], "mvcc: duplicate watch ID provided on the WatchStream");
        let empty = json!({"create_request": {"key": "YQ==", "range_end": "YQ=="}});
        messages.extend(handle(&mut watches, 1, &empty, true));
        assert_eq!(messages[6]["cancel_reason"], "mvcc: watcher range is empty");
    }

    #[test]
    fn a_client_without_permission_gets_no_watch() {
        let mut watches = new_watches(Encoding::Json);
        let messages = handle(&mut watches, 1, &json!({"create_request": {"key": "YQ=="}}), false);
        assert_eq!((&messages[0]["canceled"], watches.ranges().count()), (&json!(true), 0));
    }

    #[test]
    fn progress_is_reported_after_all_events() {
        let store = store(9);
        let etcd = store.databases().get(Database::ETCD).etcd().expect("it was enabled");
        let (mut watches, _) = watch(&store, &json!({"key": "YQ==", "start_revision": 2}));
        assert!(handle(&mut watches, etcd.revision(), &json!({"progress_request": {}}), true).is_empty());
        let mut all = Vec::new();
        while !watches.is_complete(etcd) {
            continue_with(&mut watches, etcd, &mut all);
        }
        let progress: Vec<usize> =
            (0..all.len()).filter(|index| all[*index]["watch_id"] == json!("-1")).collect();
        assert_eq!((progress, revisions(&all).len()), (vec![all.len() - 1], 9));
        // This client knows a later revision than the node.
        let (mut early, _) = watch(&store, &json!({"key": "YQ==", "start_revision": etcd.revision() + 2}));
        handle(&mut early, etcd.revision(), &json!({"progress_request": {}}), true);
        let mut messages = Vec::new();
        continue_with(&mut early, etcd, &mut messages);
        assert!(messages.is_empty() && early.is_complete(etcd));
    }

    #[test]
    fn progress_names_no_older_revision_than_the_client_knows() {
        let mut store = store(1);
        let (mut watches, mut messages) = watch(&store, &json!({"key": "Yg=="}));
        // The leader has executed a put that this node has not applied yet.
        handle(&mut watches, 3, &json!({"progress_request": {}}), true);
        continue_with(&mut watches, keys(&store), &mut messages);
        assert!(messages.len() == 1 && !watches.park(PLACE));
        request(&mut store, "/kv/put", &json!({"key": "YQ=="}));
        continue_with(&mut watches, keys(&store), &mut messages);
        assert!(messages[1]["watch_id"] == "-1" && watches.park(PLACE));
    }

    const PLACE: Place = (ConnectionId(1), None);

    fn keys(store: &Store) -> &EtcdKeys {
        store.databases().get(Database::ETCD).etcd().expect("it was enabled")
    }

    #[test]
    fn a_change_does_not_visit_the_watches_for_other_keys() {
        let encode = |text: String| BASE64_STANDARD.encode(text);
        let visits = [1_000, 10_000].map(|count| {
            let (mut store, index, mut messages) = (store(1), WatchIndex::default(), Vec::new());
            let [mut busy, mut idle] =
                [(); 2].map(|()| Watches::new(Encoding::Json, &index, SharedEvents::default()));
            for number in 0..count {
                let [key, end] = ['/', '0'].map(|last| encode(format!("k{number}{last}")));
                let create = json!({"key": key, "range_end": if number % 2 == 0 { &*end } else { "" }});
                let watches = if number % 4 < 2 { &mut busy } else { &mut idle };
                handle(watches, 2, &json!({"create_request": create}), true);
            }
            for (watches, id) in [(&mut busy, 1), (&mut idle, 2)] {
                continue_with(watches, keys(&store), &mut messages);
                assert!(watches.park((ConnectionId(id), None)));
            }
            work::take_visits();
            for key in ["k", "k4/a", "k5/", "k5/a", "l"] {
                request(&mut store, "/kv/put", &json!({"key": encode(key.to_owned())}));
            }
            assert_eq!(index.take_unparked(keys(&store)), [PLACE]);
            continue_with(&mut busy, keys(&store), &mut messages);
            assert_eq!(revisions(&messages), ["4", "5"]);
            work::take_visits()
        });
        assert!(visits[0] == visits[1] && visits[0] < 20, "{visits:?}");
    }

    #[test]
    fn a_waiting_watch_ends_only_if_a_compaction_has_removed_changes_of_its_range() {
        for (key, is_looked_up) in [("YQ==", true), ("YQ==", false), ("Yg==", false)] {
            let mut store = store(1);
            let (mut watches, mut messages) = watch(&store, &json!({"key": "Yg=="}));
            continue_with(&mut watches, keys(&store), &mut messages);
            (0..2).for_each(|_| request(&mut store, "/kv/put", &json!({"key": key})));
            assert!(!is_looked_up || watches.is_complete(keys(&store)));
            request(&mut store, "/kv/compaction", &json!({"revision": 4}));
            assert_eq!(continue_with(&mut watches, keys(&store), &mut messages), key == "Yg==");
        }
    }

    #[test]
    fn with_grpc_only_the_watch_that_would_miss_changes_ends() {
        let mut store = store(5);
        request(&mut store, "/kv/compaction", &json!({"revision": 4}));
        let etcd = store.databases().get(Database::ETCD).etcd().expect("it was enabled");
        let mut watches = new_watches(Encoding::Protobuf);
        // Two requests for key `a`: from revision 3 and from revision 4 on.
        for start in [3, 4] {
            let create = [0x0a, 5, 0x0a, 1, b'a', 0x18, start];
            let fields = Fields::of_protobuf(&create).expect("valid");
            let header = Encoding::Protobuf.object();
            watches.handle(fields, 6, &header, |_| true, &mut Vec::new()).expect("a valid request");
        }
        let mut messages = Vec::new();
        assert!(!watches.continue_with(etcd, |_| Encoding::Protobuf.object(), &mut messages));
        // An empty header, then `canceled` and `compact_revision`.
        assert_eq!(messages[0], Object::Protobuf(vec![0x0a, 0, 0x20, 1, 0x28, 4]).into());
        assert_eq!((messages.len(), watches.watches.len()), (2, 1));
    }

    #[test]
    fn long_messages_are_divided_for_clients_that_accept_it() {
        let event = || Object::Protobuf(vec![0; FRAGMENT_BYTES / 2]);
        let sizes = |accepts_fragments, count| -> Vec<usize> {
            let watch = Watch::new(fields(&json!({"key": "YQ==", "fragment": accepts_fragments})), 1);
            let events = (0..count).map(|_| event()).collect();
            watch.expect("valid").divide(events).iter().map(Vec::len).collect()
        };
        assert_eq!((sizes(true, 5), sizes(false, 5), sizes(true, 0)), (vec![2, 2, 1], vec![5], vec![]));
    }
}

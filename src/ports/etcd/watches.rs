//! Watches: streams of changes for clients of the etcd port.
//!
//! The changes come from the history in the store of this node, so a watch needs no queue: it remembers the
//! next revision. If its client reads slowly, the watch waits and continues later. It ends only if the
//! history does not contain the next revision any more. So slow clients cost nothing, and no client misses a
//! change.

use std::collections::BTreeMap;

use quorate_base::limits::ETCD_BUFFERS_BYTES_MAX;
use quorate_store::etcd::{EtcdKeys, KeyRange, KeyValue, RangeEnd};

use super::failure::Failure;
use super::message::{Encoding, Fields, Object};
use super::requests::watched_range;
use super::responses;

/// The watches of one stream.
#[derive(Debug)]
pub(super) struct Watches {
    form: Encoding,
    watches: BTreeMap<i64, Watch>,
    /// The id of the next watch, unless the client chooses one or has used this id already.
    next_id: i64,
    /// Whether the client has asked up to which revision all watches are complete.
    wants_progress: bool,
}

#[derive(Debug)]
struct Watch {
    range: KeyRange,
    /// The first revision whose changes were not sent yet.
    next: u64,
    /// A negative `start_revision`, until it was compared with the compacted revision.
    negative_start: Option<i64>,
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

/// Maximum number of watches on a stream. Every change visits all of them.
const WATCHES_MAX: usize = 10_000;

const REFUSED: &str = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";

impl Watches {
    /// No watches yet. `form`: the encoding of the stream.
    pub(super) fn new(form: Encoding) -> Watches {
        Watches { form, watches: BTreeMap::new(), next_id: 0, wants_progress: false }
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
            self.watches.insert(id, watch);
        } else if let Some(fields) = request.message(("cancel_request", 2))? {
            let id = fields.number(("watch_id", 1))?;
            if self.watches.remove(&id).is_some() {
                messages.push(answer.signed(("watch_id", 2), id).flag(("canceled", 4), true));
            }
        } else if request.message(("progress_request", 3))?.is_some() {
            self.wants_progress = true;
        }
        Ok(())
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
        self.watches.len() * size_of::<Watch>() + self.ranges().map(KeyRange::size).sum::<usize>()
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
        messages: &mut Vec<Object>,
    ) -> bool {
        let form = self.form;
        let answer =
            |revision, id| form.object().message(("header", 1), header(revision)).signed(("watch_id", 2), id);
        let before = messages.len();
        self.watches.retain(|id, watch| {
            let Some(revision) = watch.compact_revision(etcd) else { return true };
            messages
                .push(answer(0, *id).flag(("canceled", 4), true).signed(("compact_revision", 5), revision));
            false
        });
        if messages.len() > before && form == Encoding::Json {
            return true;
        }
        let mut watches: Vec<(&i64, &mut Watch)> = self.watches.iter_mut().collect();
        watches.sort_unstable_by_key(|(id, watch)| (watch.next, **id));
        let mut bytes = 0;
        for (id, watch) in watches {
            if bytes > MESSAGE_BYTES {
                break;
            }
            let (events, last) = watch.take_events(form, etcd, &mut bytes);
            let parts = watch.divide(events);
            let count = parts.len();
            for (index, events) in parts.into_iter().enumerate() {
                let message = answer(last, *id).flag(("fragment", 7), index + 1 < count);
                messages.push(message.messages(("events", 11), events.into_iter()));
                watch.notified = watch.notified.map(|_| last);
            }
        }
        if self.can_report_progress(etcd) {
            self.wants_progress = false;
            messages.push(answer(etcd.revision(), -1));
        }
        false
    }

    /// Appends a message for each watch that wants to know the latest revision, and does not know it yet.
    pub(super) fn notify(
        &mut self,
        etcd: &EtcdKeys,
        header: impl Fn(u64) -> Object,
        messages: &mut Vec<Object>,
    ) {
        let revision = etcd.revision();
        for (id, watch) in &mut self.watches {
            let is_current = watch.next == revision + 1;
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
        self.wants_progress && self.watches.values().all(|watch| watch.next == etcd.revision() + 1)
    }

    /// Whether there is nothing to send.
    pub(super) fn is_complete(&self, etcd: &EtcdKeys) -> bool {
        let is_complete = |watch: &Watch| watch.next > etcd.revision() && watch.negative_start.is_none();
        self.watches.values().all(is_complete) && !self.can_report_progress(etcd)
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
            negative_start: (start < 0).then_some(start),
            is_overloaded: false,
            wants_puts: !filters.contains(&0),
            wants_deletes: !filters.contains(&1),
            wants_old: fields.flag(("prev_kv", 6))?,
            accepts_fragments: fields.flag(("fragment", 8))?,
            notified: fields.flag(("progress_notify", 4))?.then_some(0),
        })
    }

    /// If the watch has to end because it would miss changes: the first revision that can be watched.
    fn compact_revision(&mut self, etcd: &EtcdKeys) -> Option<i64> {
        let compacted = etcd.history().compacted();
        // Before the first compaction, the compacted revision of etcd is -1.
        let first = if compacted == 0 { -1 } else { compacted.cast_signed() };
        if self.next < compacted || self.negative_start.take().is_some_and(|start| start < first) {
            Some(first)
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
        for change in etcd.history().since(self.next) {
            if change.revision > last_revision {
                if *bytes > MESSAGE_BYTES {
                    self.next = last_revision + 1;
                    return (events, last_revision);
                }
                (last_revision, earlier, revision_bytes) = (change.revision, events.len(), 0);
                before.clear();
            }
            if !self.range.contains(&change.key) {
                continue;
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
    use quorate_commands::etcd::{EtcdRequest, command};
    use quorate_commands::{Batch, Update, apply};
    use quorate_store::{Bytes, ClusterTime, ClusterVersion, Database, Store};
    use serde_json::{Value, json};

    use super::*;
    use crate::requests;

    fn fields(value: &Value) -> Fields<'_> {
        Fields::of_json(value).expect("an object")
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
        all.extend(messages.into_iter().map(Value::from));
        must_end
    }

    /// Executes a request of the etcd API that changes the store.
    pub(crate) fn request(store: &mut Store, path: &str, body: &Value) {
        let request: EtcdRequest =
            requests::request(path, fields(body), store.version()).expect("a path").expect("a valid request");
        let mut batch = Batch::default();
        command(&request, false, &mut batch).expect("it is short");
        let entry = Update::encode(ClusterTime(0), None, &batch);
        apply(store, &Update::decode(&entry).expect("it was just encoded"));
    }

    /// A store in which key `a` has the revisions 2, 3 and so on, with long values.
    fn store(puts: usize) -> Store {
        let mut store = Store::default();
        let value = "YWJj".repeat(10_000);
        (0..puts).for_each(|_| request(&mut store, "/kv/put", &json!({"key": "YQ==", "value": value})));
        store
    }

    /// Creates a watch with the fields in `create`. Also returns the answer.
    fn watch(store: &Store, create: &Value) -> (Watches, Vec<Value>) {
        let mut watches = Watches::new(Encoding::Json);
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
        let (mut watches, mut all) = (Watches::new(Encoding::Json), Vec::new());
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
        store.activate(ClusterVersion::V5);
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
        let (mut watches, mut messages) = (Watches::new(Encoding::Json), Vec::new());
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
        let mut watches = Watches::new(Encoding::Json);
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
        assert!(early.is_complete(etcd));
    }

    #[test]
    fn with_grpc_only_the_watch_that_would_miss_changes_ends() {
        let mut store = store(5);
        request(&mut store, "/kv/compaction", &json!({"revision": 4}));
        let etcd = store.databases().get(Database::ETCD).etcd().expect("it was enabled");
        let mut watches = Watches::new(Encoding::Protobuf);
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
        assert_eq!(messages[0], Object::Protobuf(vec![0x0a, 0, 0x20, 1, 0x28, 4]));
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

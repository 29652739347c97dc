//! FT.SEARCH. In a log entry or a script, it runs at once. A large read runs in steps, like KEYS.

use quorate_base::limits::LARGE_COMMAND_STEPS;
use quorate_base::lower_limits;
use quorate_search::{Content, FieldVisitor, Found, KeyState, Request, Results, Search, SearchError, Values};
use quorate_store::{Document, Hash, Key, Keyspace, Store, Value, indexes};
use quorate_wire::resp::Protocol;

use super::access::Readable;
use super::info::{flatten, text};
use crate::arguments::Arguments;
use crate::error::{CommandError, quote};
use crate::invocation::Invocation;
use crate::keyspace::searches;
use crate::limits::{allowance, reply_room};
use crate::spec::Outcome;

/// The steps of a large search in one turn of the node, which take about 2 ms.
const STEPS_PER_TURN: usize = LARGE_COMMAND_STEPS / 2;

/// After this many restarts, a search runs at once. Otherwise it might never end.
const RESTARTS_MAX: usize = 3;

/// The steps to parse a byte of a query.
const STEPS_PER_QUERY_BYTE: usize = 2;

pub(super) fn search(store: &Store, invocation: &Invocation<'_>) -> Outcome {
    let space = store.databases().get(invocation.database);
    let content = find_index(space, &invocation.words)?;
    searches::count((STEPS_PER_QUERY_BYTE * invocation.words[1].len()) as u64);
    let mut search = begin(content, invocation)?;

    let results = search.run(content, &LiveKeys::of(store, invocation, content));
    searches::count(search.steps() as u64);
    let reply = reply(space, search.request(), results?);

    let bytes_max = invocation.reply_bytes_max.min(reply_room::bytes_max());
    if allowance::exceeds(reply.size(), bytes_max) { Err(CommandError::reply_too_long()) } else { Ok(reply) }
}

pub(super) fn estimate(space: &Keyspace, arguments: &Arguments<'_>) -> Result<usize, CommandError> {
    let content = find_index(space, arguments)?;
    Ok(Search::new(Request::parse(content.definition(), &arguments[1..])?, 0).estimate(content))
}

fn find_index<'a>(space: &'a Keyspace, arguments: &[&[u8]]) -> Result<&'a Content, CommandError> {
    let missing = || CommandError(format!("{}: no such index", quote(arguments[0])).into());
    indexes::find(space, arguments[0]).ok_or_else(missing)
}

fn begin(content: &Content, invocation: &Invocation<'_>) -> Result<Search, SearchError> {
    // Without a protocol, the reply has the forms of both.
    let copies = if reply_room::protocol().is_some() { 1 } else { 2 };
    let bytes_max = invocation.reply_bytes_max.min(reply_room::bytes_max()) / copies;
    Ok(Search::new(Request::parse(content.definition(), &invocation.words[1..])?, bytes_max))
}

/// A large search in progress.
#[derive(Debug, Default)]
pub(crate) struct SteppedSearch {
    /// The search, with the revision of the users whose permissions it has applied.
    running: Option<(Search, u64)>,
    starts: usize,
}

impl SteppedSearch {
    /// Must be called for each key that changes, in any database. `None`: all keys have changed.
    pub(crate) fn note_change(&mut self, key: Option<&Key>) {
        match (&mut self.running, key) {
            (Some((search, _)), Some(key)) => search.note_change(key.as_bytes()),
            _ => self.running = None,
        }
    }

    /// Does a part of the work. Returns the reply after the last part.
    pub(crate) fn step(
        &mut self,
        store: &Store,
        invocation: &Invocation<'_>,
    ) -> Result<Option<Value>, CommandError> {
        let space = store.databases().get(invocation.database);
        let content = find_index(space, &invocation.words)?;
        let users = store.users().revision();

        let (search, _) = match self.running.take().filter(|(it, seen)| it.is_for(content) && *seen == users)
        {
            Some(running) => self.running.insert(running),
            None => {
                self.starts += 1;
                self.running.insert((begin(content, invocation)?, users))
            }
        };
        let steps =
            if self.starts > RESTARTS_MAX { usize::MAX } else { lower_limits::for_work(STEPS_PER_TURN) };

        match search.step(content, &LiveKeys::of(store, invocation, content), steps) {
            Err(SearchError::TooLarge) => Err(reply_room::exceeded(invocation.reply_bytes_max)),
            outcome => Ok(outcome?.map(|results| reply(space, search.request(), results))),
        }
    }
}

/// The keys of a database, as a user sees them now.
struct LiveKeys<'a> {
    space: &'a Keyspace,
    readable: Readable<'a>,
}

impl<'a> LiveKeys<'a> {
    fn of(store: &'a Store, invocation: &Invocation<'_>, content: &Content) -> LiveKeys<'a> {
        let space = store.databases().get(invocation.database);
        space.see_all_keys();
        LiveKeys { space, readable: Readable::of(store, invocation, content.definition()) }
    }
}

impl Values for LiveKeys<'_> {
    fn field(&self, key: &[u8], name: &[u8]) -> Option<&[u8]> {
        let entry = self.space.peek(&Key::new(key))?;
        let hidden = self.space.with_hidden_fields(entry);
        let value = entry.collection::<Hash>()?.get(name);
        value.filter(|_| !hidden.is_some_and(|hash| hash.has_expired(name, self.space.clock())))
    }

    fn stored_fields(&self, keys: &[&[u8]], name: &[u8]) -> Vec<&[u8]> {
        indexes::stored_fields(self.space, keys, name)
    }

    fn visit_fields(&self, key: &[u8], visit: &mut FieldVisitor<'_>) -> Result<(), SearchError> {
        let Some(entry) = self.space.peek(&Key::new(key)) else { return Ok(()) };
        let hidden = self.space.with_hidden_fields(entry);
        let fields = entry.collection::<Hash>().into_iter().flat_map(quorate_store::MapRef::iter);
        let mut live =
            fields.filter(|(name, _)| !hidden.is_some_and(|it| it.has_expired(name, self.space.clock())));
        live.try_for_each(|(name, value)| visit(&name, value))
    }

    fn document(&self, key: &[u8]) -> Option<&Document> {
        self.space.peek(&Key::new(key))?.collection::<Document>()
    }

    fn state(&self, key: &[u8]) -> KeyState {
        match self.space.peek(&Key::new(key)) {
            Some(entry) if self.space.with_hidden_fields(entry).is_some() => KeyState::Partial,
            Some(_) => KeyState::Whole,
            None => KeyState::Expired,
        }
    }

    fn visit_expired(&self, visit: &mut dyn FnMut(&[u8])) {
        indexes::visit_expired(self.space, visit);
    }

    fn may_read(&self, key: &[u8]) -> bool {
        self.readable.contains(key)
    }
}

/// The reply in the form of its protocol if that is known, or else in both forms.
fn reply(space: &Keyspace, request: &Request, results: Results) -> Value {
    let to_values = |Found { key, fields }: Found| {
        // A key that is returned counts as used, so that a cache evicts others first.
        space.get(&Key::new(&key));
        let fields = fields.into_iter().flatten().map(|bytes| Value::Bytes(bytes.into()));
        (Value::Bytes(key.into()), request.has_content().then(|| fields.collect()))
    };
    let total = Value::count(results.total);
    let found: Vec<Hit> = results.found.into_iter().map(to_values).collect();

    match reply_room::protocol() {
        Some(Protocol::Resp2) => as_list(total, found),
        Some(Protocol::Resp3) => as_map(total, found),
        None => Value::ByProtocol(vec![as_list(total.clone(), found.clone()), as_map(total, found)]),
    }
}

/// A key, and the names and values of its fields if the reply has them.
type Hit = (Value, Option<Vec<Value>>);

fn as_list(total: Value, found: Vec<Hit>) -> Value {
    let parts =
        found.into_iter().flat_map(|(key, fields)| std::iter::once(key).chain(fields.map(Value::Array)));
    Value::Array(std::iter::once(total).chain(parts).collect())
}

fn as_map(total: Value, found: Vec<Hit>) -> Value {
    let empty = || Value::Array(Vec::new());
    let results = found.into_iter().map(|(key, fields)| {
        let fields = fields.map(|fields| ("extra_attributes", Value::Map(fields)));
        Value::Map(flatten([("id", key)].into_iter().chain(fields).chain([("values", empty())])))
    });
    Value::Map(flatten([
        ("attributes", empty()),
        ("total_results", total),
        ("format", text(b"STRING")),
        ("results", Value::Array(results.collect())),
        ("warning", empty()),
    ]))
}

//! The reads that return values.

use std::collections::BTreeSet;

use quorate_json::{Budget, Document, Json, Layout, Path, push_string};
use quorate_store::{Keyspace, Value};

use super::costs::{checked, document_bytes, is_root, metered};
use super::expanded::Form;
use super::{find, missing_path, path_text};
use crate::arguments::{Arguments, to_key, to_option};
use crate::error::CommandError;
use crate::keyspace::searches;
use crate::limits::reply_room;
use crate::spec::Outcome;

/// One step is enough to copy this many bytes of a document.
const COPIED_BYTES: u64 = 32;

/// The arguments of JSON.GET after the key.
#[derive(Default)]
struct Request<'a> {
    paths: Vec<&'a [u8]>,
    layout: Layout<'a>,
    /// `None` for a JSON text.
    form: Option<Form>,
    needs_resp3: bool,
}

impl<'a> Request<'a> {
    fn parse(args: &Arguments<'a>) -> Result<Request<'a>, CommandError> {
        let mut request = Request::default();
        let mut words = args.from(1).iter().copied();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| CommandError::wrong_arity(args.command));
            match &*to_option(word) {
                "indent" => request.layout.indent = value()?,
                "newline" => request.layout.newline = value()?,
                "space" => request.layout.space = value()?,
                "format" => {
                    request.form = Form::parse(value()?, b"STRING")?;
                    request.needs_resp3 = request.form.is_some() || request.paths.is_empty();
                }
                // An option of RedisJSON 1, which escaped all characters outside of ASCII.
                "noescape" => {}
                _ => request.paths.push(word),
            }
        }

        if request.paths.is_empty() {
            request.paths.push(b".");
        }
        Ok(request)
    }

    fn reply(&self, document: &Document, args: &Arguments<'_>) -> Outcome {
        if let ([path], None) = (&self.paths[..], self.form)
            && is_root(path)
            && self.layout.is_compact()
        {
            return whole(document, Path::is_legacy_text(path));
        }

        let reply = metered(args, document.text().len(), |budget| match self.form {
            Some(form) => self.expanded(document, form, budget),
            None => {
                let text = self.text(document, budget)?;
                self.lay_out(text, budget)
            }
        })?;
        checked(args, reply)
    }

    /// The JSON text for one path, or an object with a member for each of several.
    fn text(&self, document: &Document, budget: &mut Budget) -> Result<String, CommandError> {
        let is_legacy = self.paths.iter().all(|path| Path::is_legacy_text(path));
        let mut text = String::new();
        if let [path] = self.paths[..] {
            let matches = Path::parse_within(path, budget)?.select(Json::of(document), budget)?;
            push_matches(&mut text, &matches, is_legacy, budget)?;
            return Ok(text);
        }

        let mut seen = BTreeSet::new();
        for path in self.paths.iter().filter(|path| seen.insert(**path)) {
            let matches = Path::parse_within(path, budget)?.select(Json::of(document), budget)?;
            text.push(if text.is_empty() { '{' } else { ',' });
            push_string(&mut text, &String::from_utf8_lossy(path));
            text.push(':');
            push_matches(&mut text, &matches, is_legacy, budget)?;
        }
        text.push('}');
        Ok(text)
    }

    /// A list of the matches for each path.
    fn expanded(&self, document: &Document, form: Form, budget: &mut Budget) -> Outcome {
        let mut lists = Vec::new();
        for path in &self.paths {
            let mut replies = Vec::new();
            for value in Path::parse_within(path, budget)?.select(Json::of(document), budget)? {
                let is_text = form == Form::Scalars && value.text().starts_with(['[', '{']);
                replies.push(if is_text {
                    budget.take(value.text().len())?;
                    self.lay_out(value.text().into(), budget)?
                } else {
                    form.reply(value, budget)?
                });
            }
            lists.push(Value::Array(replies));
        }
        Ok(Value::Array(lists))
    }

    fn lay_out(&self, text: String, budget: &mut Budget) -> Outcome {
        let bytes =
            if self.layout.is_compact() { text.into_bytes() } else { self.layout.apply(&text, budget)? };
        Ok(Value::Bytes(bytes.into()))
    }
}

/// The text of a whole document. Like a string, it can be longer than other replies of its node.
fn whole(document: &Document, is_legacy: bool) -> Outcome {
    let text = document.text().as_bytes();
    reply_room::check_string(text.len())?;
    searches::count(text.len() as u64 / COPIED_BYTES);
    Ok(if is_legacy { Value::bytes(text) } else { Value::Bytes([b"[", text, b"]"].concat().into()) })
}

/// Appends an array of the matches, or the first one for a legacy path.
fn push_matches(
    text: &mut String,
    matches: &[Json<'_>],
    is_legacy: bool,
    budget: &mut Budget,
) -> Result<(), CommandError> {
    if is_legacy {
        let first = matches.first().ok_or_else(missing_path)?.text();
        budget.take(first.len())?;
        text.push_str(first);
        return Ok(());
    }

    let length = matches.iter().map(|value| value.text().len() + 1).fold(1, usize::saturating_add);
    budget.take(length)?;
    text.reserve(length);
    text.push('[');
    text.extend(matches.iter().flat_map(|value| [",", value.text()]).skip(1));
    text.push(']');
    Ok(())
}

/// `JSON.GET key [INDENT text] [NEWLINE text] [SPACE text] [FORMAT STRING | EXPAND1 | EXPAND] [path ...]`
pub(super) fn get(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let request = Request::parse(args)?;
    let reply = match find(store, &args.key(0)?)? {
        Some(document) => request.reply(document, args)?,
        None => Value::Nil,
    };

    if !request.needs_resp3 {
        return Ok(reply);
    }
    let error = CommandError::new("FORMAT argument is not supported on RESP2");
    Ok(Value::ByProtocol(vec![error.into(), reply]))
}

/// `JSON.MGET key [key ...] path`: nil for a key without a document, or without a match of a legacy path.
pub(super) fn get_many(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let (keys, path) = args.split_at(args.len() - 1);
    let bytes = keys.iter().map(|key| document_bytes(store, key)).fold(0, usize::saturating_add);
    let replies = metered(args, bytes, |budget| {
        let path = Path::parse_within(path[0], budget)?;
        let mut replies = Vec::new();
        for key in keys {
            budget.take(Value::OWN_BYTES)?;
            let document = find(store, &to_key(key)?).unwrap_or_default();
            let matches = document.map(|document| path.select(Json::of(document), budget)).transpose()?;
            let Some(matches) = matches.filter(|matches| !path.is_legacy() || !matches.is_empty()) else {
                replies.push(Value::Nil);
                continue;
            };

            let mut text = String::new();
            push_matches(&mut text, &matches, path.is_legacy(), budget)?;
            replies.push(Value::Bytes(text.into_bytes().into()));
        }
        Ok(replies)
    })?;
    checked(args, Value::Array(replies))
}

/// `JSON.RESP key [path]`
pub(super) fn resp(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let Some(document) = find(store, &args.key(0)?)? else { return Ok(Value::Nil) };
    let reply = metered(args, document.text().len(), |budget| {
        let path = Path::parse_within(path_text(args, 1), budget)?;
        let matches = path.select(Json::of(document), budget)?;
        let mut replies = matches.into_iter().map(|value| Form::Brackets.reply(value, budget));
        if path.is_legacy() {
            replies.next().ok_or_else(missing_path)?
        } else {
            replies.collect::<Result<_, _>>().map(Value::Array)
        }
    })?;
    checked(args, reply)
}

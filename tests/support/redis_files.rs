//! The content of RDB files in the form of the JSON files that describe it.
//!
//! `REDIS_FILES` names a folder with files of Redis and Valkey, each beside a JSON file with its expected
//! content. Tests that read it are skipped without it.

use std::fs;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_rdb::{FileReader, Group, Part, Record};
use quorate_store::stream::StreamId;
use serde_json::{Value as Json, json};

/// The files or folders with this ending, and the description of each.
pub fn described(ending: &str) -> Vec<(PathBuf, PathBuf)> {
    let Some(folder) = std::env::var_os("REDIS_FILES").map(PathBuf::from) else {
        eprintln!("skipped: REDIS_FILES is not set");
        return Vec::new();
    };
    let folders = [folder.join("public"), folder.join("made")];
    let files = folders.iter().flat_map(|folder| fs::read_dir(folder).expect("a folder"));
    let files = files.map(|file| file.expect("a file").path());
    let files = files.filter(|path| path.extension().unwrap_or_default() == ending);
    let describe = |path: PathBuf| {
        let description = [path.with_extension("json"), path.with_added_extension("json")];
        Some((path, description.into_iter().find(|path| path.exists())?))
    };
    files.filter_map(describe).collect()
}

/// A text, or bytes in base64.
fn text(bytes: &[u8]) -> Json {
    match std::str::from_utf8(bytes) {
        Ok(text) => json!(text),
        Err(_) => json!({ "base64": BASE64_STANDARD.encode(bytes) }),
    }
}

fn id(id: StreamId) -> Json {
    json!(id.to_string())
}

fn group(group: &Group) -> Json {
    let consumers: Vec<Json> = group
        .consumers
        .iter()
        .map(|consumer| {
            let pending: Vec<Json> = consumer
                .pending
                .iter()
                .map(|entry| {
                    json!({
                        "id": id(entry.id),
                        "delivered_at": entry.delivered_at,
                        "deliveries": entry.deliveries,
                    })
                })
                .collect();
            json!({ "name": text(&consumer.name), "seen_time": consumer.seen_at, "pending": pending })
        })
        .collect();
    json!({
        "name": text(&group.name),
        "last_id": id(group.last_delivered_id),
        "entries_read": group.entries_read,
        "consumers": consumers,
    })
}

/// A score as the JSON files have it: a number, or the text `inf` or `-inf`.
fn score(score: f64) -> Json {
    if score.is_finite() { json!(score) } else { json!(score.to_string()) }
}

/// Adds a part to a value.
fn add(value: &mut Json, part: &Part<'_>) {
    let mut push = |element| {
        if value.is_null() {
            *value = json!([]);
        }
        value.as_array_mut().expect("a collection").push(element);
    };
    match part {
        Part::String(bytes) => *value = text(bytes),
        Part::Document(document) => *value = text(document.text().as_bytes()),
        Part::Element(bytes) | Part::Member(bytes) => push(text(bytes)),
        Part::ScoredMember(member, number) => push(json!([text(member), score(*number)])),
        Part::Field(field, content, None) => push(json!([text(field), text(content)])),
        Part::Field(field, content, Some(time)) => push(json!([text(field), text(content), time])),
        Part::Entry(entry) => {
            let fields: Vec<Json> = entry.fields.iter().map(|field| text(field)).collect();
            push(json!([id(entry.id), fields]));
        }
        Part::Stream(info) => {
            *value = json!({
                "entries": if value.is_null() { json!([]) } else { value.take() },
                "last_id": id(info.last_id),
                "max_deleted_id": id(info.highest_deleted_id),
                "entries_added": info.entries_added,
                "groups": [],
            });
        }
        Part::Group(part) => value["groups"].as_array_mut().expect("a list").push(group(part)),
        // The descriptions of the files have only entries and groups.
        Part::Producers(_) => {}
    }
}

/// The content of a file in the form of the JSON files, and why some values were skipped.
pub fn read(file: &[u8]) -> (Json, Vec<String>) {
    let mut reader = FileReader::open(file).expect("an RDB file");
    let (mut keys, mut functions, mut skipped) = (Vec::new(), Vec::new(), Vec::new());
    while let Some(record) = reader.next_record().expect("a valid record") {
        match record {
            Record::Key { database, name, expires_at } => {
                let mut value = Json::Null;
                let reason = reader.value(&mut |part| add(&mut value, &part)).expect("a valid value");
                let name = text(&name.expect("a short name"));
                match reason {
                    Some(reason) => skipped.push(format!("{name}: {reason}")),
                    None => keys.push(json!([database, name, value, expires_at])),
                }
            }
            Record::Function(code) => functions.push(text(&code.expect("a short function"))),
            Record::Information(..) | Record::Keys(_) | Record::ModuleData => {}
        }
    }
    (json!([functions, keys]), skipped)
}

/// The content of a JSON file, without what this build does not read.
pub fn expected(path: &Path) -> Json {
    let file: Json = serde_json::from_slice(&fs::read(path).expect("a readable file")).expect("valid JSON");
    let keys = file["keys"].as_array().expect("a list").iter().filter(|key| key["type"] != "module");
    let keys = keys.map(|key| {
        let mut value = key["value"].clone();
        if let Some(stream) = value.as_object_mut().filter(|_| key["type"] == "stream") {
            stream.remove("first_id");
            // Files of Redis 5 and 6 lack some numbers.
            let entries = stream["entries"].as_array().expect("a list").len();
            stream.entry("entries_added").or_insert_with(|| json!(entries));
            stream.entry("max_deleted_id").or_insert_with(|| json!("0-0"));
            let last_id = stream["last_id"].clone();
            let groups = stream["groups"].as_array_mut().expect("a list");
            groups.iter_mut().for_each(|group| {
                // Redis derives it for a group that has read everything.
                let read = json!((group["last_id"] == last_id).then_some(entries));
                group.as_object_mut().expect("a map").entry("entries_read").or_insert(read);
            });
            let consumers =
                groups.iter_mut().flat_map(|group| group["consumers"].as_array_mut().expect("a list"));
            consumers
                .for_each(|consumer| drop(consumer.as_object_mut().expect("a map").remove("active_time")));
        }
        if key["type"] == "zset" {
            let members = value.as_array_mut().expect("a list").iter_mut();
            members.filter_map(|member| Some((member[1].as_f64()?, member))).for_each(|(number, member)| {
                member[1] = json!(number);
            });
        }
        json!([key["db"], key["key"], value, key["expires_at_ms"]])
    });
    json!([file["functions"], keys.collect::<Vec<_>>()])
}

/// Sorts lists whose order has no meaning.
pub fn sorted(mut content: Json) -> Json {
    let keys = content[1].as_array_mut().expect("a list");
    for key in keys.iter_mut() {
        if let Some(elements) = key[2].as_array_mut() {
            elements.sort_by_key(Json::to_string);
        }
    }
    keys.sort_by_key(Json::to_string);
    content[0].as_array_mut().expect("a list").sort_by_key(Json::to_string);
    content
}

/// Compares the keys one by one, for a short message.
pub fn assert_same(content: &Json, expected: &Json, path: &Path) {
    let keys = |content: &Json| content[1].as_array().expect("a list").clone();
    for (key, expected) in keys(content).iter().zip(&keys(expected)) {
        assert_eq!(key, expected, "{}", path.display());
    }
    assert!(content == expected, "{} has other keys or functions", path.display());
}

//! The reply to FT.INFO, from which libraries rebuild the schema of an index.

use quorate_search::{Attribute, Content, Definition, KeyType, Kind};
use quorate_store::{Keyspace, Score, Value, indexes};

use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::spec::Outcome;

pub(super) fn describe(space: &Keyspace, arguments: &Arguments<'_>) -> Outcome {
    let content =
        indexes::find(space, arguments[0]).ok_or_else(|| CommandError("Unknown index name".into()))?;
    let definition = content.definition();

    let mut fields = vec![
        ("index_name", text(definition.name())),
        ("index_options", Value::Array(Vec::new())),
        ("index_definition", keys_of(definition)),
        ("attributes", Value::Array(definition.attributes.iter().map(attribute).collect())),
    ];
    fields.extend(sizes(content));
    if let Some(words) = &definition.stop_words {
        fields.push(("stopwords_list", Value::Array(words.iter().map(|word| Value::bytes(word)).collect())));
    }
    Ok(Value::Map(flatten(fields)))
}

fn keys_of(definition: &Definition) -> Value {
    let key_type = match definition.key_type {
        KeyType::Hash => "HASH",
        KeyType::Json => "JSON",
    };
    Value::Map(flatten([
        ("key_type", text(key_type.as_bytes())),
        ("prefixes", Value::Array(definition.prefixes.iter().map(|prefix| text(prefix)).collect())),
        ("default_score", double(1.0)),
    ]))
}

#[expect(clippy::cast_precision_loss, reason = "no index has 2^53 bytes")]
fn sizes(content: &Content) -> [(&'static str, Value); 6] {
    let bytes = content.definition().bytes() + content.bytes();
    [
        ("num_docs", Value::count(content.key_count())),
        ("num_records", Value::count(content.posting_count())),
        ("total_index_memory_sz_mb", double(bytes as f64 / f64::from(1 << 20))),
        ("hash_indexing_failures", Value::count(content.failure_count())),
        // An index is invisible until it is complete.
        ("indexing", Value::count(0)),
        ("percent_indexed", double(1.0)),
    ]
}

/// In RESP2, the flags follow the other options. RESP3 has a list of them.
fn attribute(attribute: &Attribute) -> Value {
    let mut options = vec![
        ("identifier", text(&attribute.field.identifier)),
        ("attribute", text(&attribute.name)),
        ("type", text(attribute.kind.name().as_bytes())),
    ];
    match attribute.kind {
        Kind::Tag { separator } => options.push(("SEPARATOR", text(separator.as_slice()))),
        Kind::Numeric => {}
        Kind::Text { weight } => options.push(("WEIGHT", double(weight))),
        Kind::Vector { dimensions, metric, graph } => {
            options.push(("algorithm", text(if graph.is_some() { b"HNSW" } else { b"FLAT" })));
            options.push(("data_type", text(b"FLOAT32")));
            options.push(("dim", Value::count(dimensions)));
            options.push(("distance_metric", text(metric.name().as_bytes())));
            options.extend(
                ["M", "ef_construction"].into_iter().zip(graph.into_iter().flatten().map(Value::count)),
            );
        }
    }

    let options = flatten(options);
    let flags: Vec<Value> = attribute.flags.iter().map(|flag| text(flag.as_bytes())).collect();
    let list = [&options[..], &flags].concat();
    let map = [options, vec![text(b"flags"), Value::Array(flags)]].concat();
    Value::ByProtocol(vec![Value::Array(list), Value::Map(map)])
}

pub(super) fn flatten(fields: impl IntoIterator<Item = (&'static str, Value)>) -> Vec<Value> {
    fields.into_iter().flat_map(|(name, value)| [Value::Text(name.into()), value]).collect()
}

/// A simple string, as in RediSearch, if the bytes can be one.
pub(super) fn text(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(['\r', '\n']) => Value::Text(text.into()),
        _ => Value::bytes(bytes),
    }
}

fn double(number: f64) -> Value {
    Score::new(number).map_or(Value::Nil, Value::Double)
}

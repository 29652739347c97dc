//! JSON paths and documents. An input has a path, a document and a value, separated by zero bytes.

use quorate_json::{Budget, Condition, Document, Edit, FloatType, Json, Layout, Number, Operation, Path};

use super::verdict::Verdict;
use super::weigh::weigh;

/// The memory of each budget, in bytes.
const BUDGET_BYTES: usize = 1 << 20;

/// A growing list has its old and its new memory for a moment, and the check parses each result again.
const MEMORY_MORE: u64 = 6 * BUDGET_BYTES as u64;
const MEMORY_PER_BYTE: u64 = 512;

/// For inputs without a valid document, so that their paths are still used.
const DOCUMENT: &str = r#"{"a":[1,2.5,"x",{"a":[true,null]}],"b":{"c":"\"é","d":{}},"n":2}"#;

pub(crate) fn check(input: &[u8]) -> Verdict {
    let (decoded, weight) = weigh(|| {
        let mut parts = input.split(|byte| *byte == 0);
        let path = Path::parse(parts.next().unwrap_or_default());
        let [document, value] = [None, Some(FloatType::F16)].map(|floats| {
            let parsed = Document::parse_within(parts.next().unwrap_or_default(), floats, &mut budget());
            assert_canonical(parsed.or_else(|_| Document::parse(DOCUMENT.as_bytes())).expect("it is valid"))
        });
        path.map_or(0, |path| 1 + check_path(&path, Json::of(&document), value))
    });
    Verdict { decoded, peak: weight.peak }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

fn budget() -> Budget {
    Budget::for_input(0).with_memory(BUDGET_BYTES)
}

/// A snapshot must be able to load every document.
fn assert_canonical(document: Document) -> Document {
    assert_eq!(Document::load(document.text().as_bytes()).as_ref(), Some(&document));
    document
}

/// Reads and changes a document in every way. Returns the number of changes that have succeeded.
fn check_path(path: &Path, old: Json<'_>, value: Document) -> u64 {
    let layout = Layout { indent: b"\t", newline: b"\n", space: b" " };
    for found in path.select(old, &mut budget()).into_iter().flatten().take(3) {
        let Ok(text) = layout.apply(found.text(), &mut budget()) else { continue };
        assert_eq!(Document::parse(&text).expect("only spaces were added").text(), found.text());
    }

    let mut changes = 0;
    let mut verify = |new: Option<Document>| changes += u64::from(new.map(assert_canonical).is_some());
    verify(old.set(path, &value, Condition::Always, &mut budget()).unwrap_or_default());
    verify(old.merge(path, &value, &mut budget()).unwrap_or_default());
    verify(old.delete(path, &mut budget()).unwrap_or_default().map(|(new, _)| new));
    verify(old.clear(path, &mut budget()).unwrap_or_default().map(|(new, _)| new));

    let values = [value];
    let edits = [
        Edit::Calculate(Operation::Power, Json::of(&values[0]).as_number().unwrap_or(Number::Integer(2))),
        Edit::Toggle,
        Edit::AppendString(Json::of(&values[0])),
        Edit::Insert(Some(-1), &values),
        Edit::Pop(1),
        Edit::Trim(1, -2),
    ];
    for edit in edits {
        verify(old.edit(path, edit, &mut budget()).unwrap_or_default().0);
    }
    changes
}

pub(crate) fn corpus() -> Vec<Vec<u8>> {
    let deep = format!("{}{}", "[".repeat(126), "]".repeat(126));
    let inputs = [
        [
            "$",
            r#" {"a": 1, "\u0061": [-0, 1e300, 18446744073709551616], "\ud83d\ude00": "\/"}"#,
            "{\"a\":null}",
        ],
        ["a[3].a[-1]", DOCUMENT, "[0.1, 65504, 1e-9]"],
        [r#"$['b']["c", 'd', "\"\\"]"#, DOCUMENT, "\"\\n\""],
        ["$.b.new", DOCUMENT, &deep],
        ["$..*[0,0,-1]", DOCUMENT, "-0.5"],
        ["$..[1:-1:2]", DOCUMENT, "63"],
        ["$..[?(@.a && (@..* == $.n || @ != 'x') || @ >= -1.5)]", DOCUMENT, "null"],
        [r"$..[?@ =~ '(?i)^([[:alpha:]\\d]{1,9}|\\x{e9})+$']", DOCUMENT, "true"],
        ["$[?(@ =~ $[0])]", r#"["(a{9}){9}","aaa"]"#, "{}"],
        ["$..*..*..*", &deep, "[[]]"],
    ];
    inputs.iter().map(|parts| parts.join("\0").into_bytes()).collect()
}

//! Compares the parser with serde_json, and checks that no change leaves the canonical form.

use std::assert_matches;

use quorate_base::prng::Prng;

use super::*;

fn document(text: &str) -> Document {
    Document::parse(text.as_bytes()).unwrap()
}

fn select(text: &str, path: &str) -> Result<String, JsonError> {
    let document = document(text);
    let found =
        Path::parse(path.as_bytes())?.select(Json::of(&document), &mut Budget::for_input(text.len()))?;
    Ok(found.iter().map(|value| value.text()).collect::<Vec<_>>().join(" "))
}

fn random_text(prng: &mut Prng, depth: usize) -> String {
    const SCALARS: [&str; 10] = [
        "null",
        "true",
        "0",
        "-7",
        "2.50",
        "1E3",
        "\"\"",
        "\"a,]\\\"}\"",
        "\"\\u00e9\\u0001\\/\"",
        "\"é\\\\\"",
    ];
    let kind = if depth == 0 { 0 } else { prng.below(4) };
    if kind == 0 {
        return prng.pick(&SCALARS).to_owned();
    }
    let mut children = Vec::new();
    for _ in 0..prng.below(4) {
        let name = if kind == 1 { "" } else { prng.pick(&["\"a\": ", "\"b\":", "\"\\u0061\":", "\"\":"]) };
        children.push(format!("{name}{}", random_text(prng, depth - 1)));
    }
    if kind == 1 { format!("[{}]", children.join(", ")) } else { format!("{{ {}}}", children.join(",")) }
}

#[test]
fn texts_become_canonical() {
    for (text, expected) in [
        (" [ 1 , -0, 1.50, 1e2, 1e16, 0.00001, 0.000001 ]", "[1,-0.0,1.5,100.0,1e16,0.00001,1e-6]"),
        ("[18446744073709551615,18446744073709551616]", "[18446744073709551615,1.8446744073709552e19]"),
        (r#""\u00e9\/\ud83d\ude00\u000a\u001f\u0022""#, r#""é/😀\n\u001f\"""#),
        (r#"{"a":1,"b":{"c":1,"c":2},"\u0061":[3]}"#, r#"{"a":[3],"b":{"c":2}}"#),
    ] {
        assert_eq!(document(text).text(), expected);
        assert_eq!(Document::load(text.as_bytes()), None);
    }
}

#[test]
fn the_parser_agrees_with_serde_json_on_damaged_texts() {
    let mut prng = Prng::new(1);
    for _ in 0..20_000 {
        let mut text = random_text(&mut prng, 3).into_bytes();
        let at = prng.place(text.len());
        match prng.below(4) {
            0 => text.truncate(at),
            1 => text[at] = prng.pick(b"[]{}\",:\\u0-.e+ \n\xff"),
            _ => {}
        }

        let theirs = serde_json::from_slice::<serde_json::Value>(&text).ok();
        let ours = Document::parse(&text).ok();
        assert_eq!(ours.as_ref().map(|it| serde_json::from_str(it.text()).unwrap()), theirs, "{text:?}");
        assert!(ours.is_none_or(|it| Document::load(it.text().as_bytes()) == Some(it)));
    }
}

#[test]
fn floats_that_are_copied_have_the_spelling_of_converted_ones() {
    let mut prng = Prng::new(2);
    for _ in 0..50_000 {
        let [whole, fraction] = [(); 2].map(|()| {
            let digits = u32::try_from(prng.below(12)).unwrap();
            prng.below(10_u64.pow(digits))
        });
        let text = format!("{whole}.{fraction:0width$}", width = 1 + prng.place(12));
        assert_eq!(document(&text).text(), Number::Float(text.parse().unwrap()).to_string());
    }
}

#[test]
fn numbers_in_arrays_are_narrowed() {
    let narrow = |text: &str, floats| {
        let document = Document::parse_within(text.as_bytes(), Some(floats), &mut Budget::for_input(0));
        document.map(|it| it.text().to_owned())
    };
    assert_eq!(
        narrow("[1.23456,1,0,65504,null,1.23456]", FloatType::F16).unwrap(),
        "[1.234,1.0,0.0,65504.0,null,1.23456]"
    );
    assert_eq!(narrow("[1.23456,257]", FloatType::Bf16).unwrap(), "[1.234,256.0]");
    assert_eq!(narrow("[0.123456789]", FloatType::F32).unwrap(), "[0.12345679]");
    assert_eq!(narrow("[65520]", FloatType::F16), Err(JsonError::FloatOutOfRange));
    assert_eq!(narrow("[1e39]", FloatType::F32), Err(JsonError::FloatOutOfRange));
}

#[test]
fn paths_select_values() {
    let text = r#"{"a":[1,2.0,"x",{"a":3}],"k-1":{"b":true,"q\"":null},"n":2}"#;
    for (path, expected) in [
        ("$.a[0]", "1"),
        ("a[-1].a", "3"),
        (".k-1.b", "true"),
        (r#"['k-1']["q\"", 'b']"#, "null true"),
        ("$.a[1,0,1,9]", "2.0 1 2.0"),
        ("$.a[:-1:2]", r#"1 "x""#),
        ("$..a", r#"[1,2.0,"x",{"a":3}] 3"#),
        ("$.k-1.*", "true null"),
        ("$.a[?(@==$.n)]", "2.0"),
        ("$.a[?@ < 2 || @.a && @.a >= 3]", r#"1 {"a":3}"#),
        ("$.a[?(@!=1 && (@ =~ '(?i)^X{1,2}$'))]", r#""x""#),
        ("$.a[?(@ =~ '(')]", ""),
        ("$.n.x[0]", ""),
    ] {
        assert_eq!(select(text, path).unwrap(), expected, "{path}");
    }
    for path in ["", "$.", "$..", "$[", "$[1", "$['a]", "$['\\é']", "$[::0]", "$[?(@.a==)]", "$.a b"] {
        assert_matches!(select(text, path), Err(JsonError::PathSyntax { .. }), "{path}");
    }
}

#[test]
fn paths_that_explode_are_stopped() {
    let nested = format!("{}{}", "[".repeat(127), "]".repeat(127));
    let is_stopped = |result| matches!(result, Err(JsonError::TooManySteps | JsonError::TooMuchMemory));
    assert!(is_stopped(select(&nested, &format!("${}", "..*".repeat(20)))));
    assert!(is_stopped(select(&nested, &format!("${}", "[0,0]".repeat(100)))));
    assert!(is_stopped(select(&nested, &format!("${}{}", "..[?@".repeat(30), "]".repeat(30)))));
    assert_eq!(select("1", &format!("$[?{}", "(".repeat(9_000))), Err(JsonError::PathTooLarge));
    for regex in ["((a{99}){99}){99}", "a{99}{99}{99}", "([)]{200}){200}", "(?x)a", "a{99999999999999999999}"]
    {
        assert_eq!(select("[\"a\"]", &format!("$[?@=~'{regex}']")), Err(JsonError::UnsupportedRegex));
    }
    assert!(Document::parse(format!("[{nested}]").as_bytes()).is_err());
}

#[test]
fn every_change_returns_a_canonical_text() {
    const SEGMENTS: [&str; 9] = [".a", ".b", "..*", "[*]", "[0,0]", "[-1]", "[1:]", "..a", "[?@.a]"];
    let mut prng = Prng::new(3);
    let mut changes = 0;
    for _ in 0..3_000 {
        let old = document(&random_text(&mut prng, 4));
        let values = [document(&random_text(&mut prng, 2))];
        let path: String = (0..prng.below(3)).map(|_| prng.pick(&SEGMENTS)).collect();
        let path = Path::parse(format!("${path}").as_bytes()).unwrap();
        let [first, last] = [(); 2].map(|()| prng.pick(&[0, 1, -1, -2, 5, i64::MIN, i64::MAX]));
        let suffix = document("\"\\n\"");
        let old = Json::of(&old);
        let budget = &mut Budget::for_input(0);

        let mut results = vec![
            old.set(&path, &values[0], Condition::Always, budget),
            old.merge(&path, &values[0], budget),
            old.delete(&path, budget).map(|it| it.map(|(new, _)| new)),
            old.clear(&path, budget).map(|it| it.map(|(new, _)| new)),
        ];
        let edits = [
            Edit::Calculate(Operation::Multiply, Number::Float(1e15)),
            Edit::Toggle,
            Edit::AppendString(Json::of(&suffix)),
            Edit::Insert(None, &values),
            Edit::Insert(Some(first), &values),
            Edit::Pop(first),
            Edit::Trim(first, last),
        ];
        results.extend(edits.map(|edit| old.edit(&path, edit, budget).map(|(new, _)| new)));

        for new in results.into_iter().flatten().flatten() {
            assert_eq!(Document::load(new.text().as_bytes()).as_ref(), Some(&new), "{old:?} {path:?}");
            changes += 1;
        }
    }
    assert!(changes > 5_000, "{changes}");
}

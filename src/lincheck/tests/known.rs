//! Histories with a known verdict.

use std::assert_matches;

use super::*;

#[test]
fn sequential_histories_are_linearizable() {
    assert_linearizable(&[]);
    assert_linearizable(&[
        done(0, 1, get("k"), Answer::Nil),
        done(2, 3, set("k", "a"), Answer::Okay),
        done(4, 5, get("k"), value("a")),
        done(6, 7, set("k", "b"), Answer::Okay),
        done(8, 9, get("k"), value("b")),
    ]);
}

#[test]
fn overlapping_operations_can_have_any_order() {
    assert_linearizable(&[
        done(0, 10, set("k", "a"), Answer::Okay),
        done(0, 10, set("k", "b"), Answer::Okay),
        done(1, 2, get("k"), Answer::Nil),
        done(3, 4, get("k"), value("b")),
        done(5, 6, get("k"), value("a")),
        done(11, 12, get("k"), value("a")),
    ]);
}

#[test]
fn operations_that_share_an_instant_can_have_any_order() {
    assert_linearizable(&[done(0, 5, set("k", "a"), Answer::Okay), done(5, 6, get("k"), Answer::Nil)]);
    assert_linearizable(&[done(0, 5, get("n"), value("1")), done(5, 6, add("n", 1), Answer::Number(1))]);
}

#[test]
fn a_stale_read_is_found() {
    let text = assert_violated(&[
        done(0, 1, set("k", "a"), Answer::Okay),
        done(2, 3, set("k", "b"), Answer::Okay),
        done(4, 5, get("k"), value("a")),
    ]);
    assert!(text.contains("each of two values would have to precede the other"), "{text}");
    assert_eq!(text.lines().count(), 5, "{text}");
    assert_violated(&[done(0, 1, set("k", "a"), Answer::Okay), done(2, 3, get("k"), Answer::Nil)]);
}

#[test]
fn reads_with_contradicting_orders_of_two_writes_are_found() {
    assert_violated(&[
        done(0, 9, set("k", "a"), Answer::Okay),
        done(0, 9, set("k", "b"), Answer::Okay),
        done(1, 2, get("k"), value("a")),
        done(3, 4, get("k"), value("b")),
        done(5, 6, get("k"), value("a")),
    ]);
}

#[test]
fn a_read_from_the_future_is_found() {
    let text = assert_violated(&[done(0, 1, get("k"), value("a")), done(2, 3, set("k", "a"), Answer::Okay)]);
    assert!(text.contains("before its write was invoked"), "{text}");
}

#[test]
fn a_lost_write_is_found() {
    let history = [
        done(0, 1, add("n", 1), Answer::Number(1)),
        done(2, 3, add("n", 1), Answer::Number(2)),
        done(4, 5, get("n"), value("1")),
        done(6, 7, add("n", 1), Answer::Number(3)),
    ];
    let text = assert_violated(&history);
    assert!(text.contains(r#"the state is then: n = "2""#), "{text}");
    assert!(text.contains(r#"GET n -> "1"    expected "2""#), "{text}");
    assert!(!text.contains("-> 3"), "later replies are not shown: {text}");
    assert_violated(&[done(0, 1, append("k", "x"), Answer::Number(1)), done(2, 3, get("k"), Answer::Nil)]);
}

#[test]
fn a_double_increment_is_found() {
    assert_violated(&[done(0, 1, add("n", 1), Answer::Number(1)), done(2, 3, get("n"), value("2"))]);
    assert_violated(&[
        done(0, 9, add("n", 1), Answer::Number(1)),
        done(0, 9, add("n", 1), Answer::Number(1)),
    ]);
}

#[test]
fn a_write_that_was_not_executed_must_not_be_visible() {
    let not_executed = open(0, set("k", "a"), Outcome::Nothing);
    assert_linearizable(&[not_executed.clone(), done(5, 6, get("k"), Answer::Nil)]);
    let text = assert_violated(&[not_executed, done(5, 6, get("k"), value("a"))]);
    assert!(text.contains("but was not executed"), "{text}");
    let not_executed = open(0, add("n", 1), Outcome::Nothing);
    let text = assert_violated(&[not_executed, done(5, 6, add("n", 1), Answer::Number(2))]);
    assert!(text.contains("were not executed"), "{text}");
}

#[test]
fn an_unknown_write_can_take_effect_late_or_never() {
    let unknown = open(0, set("k", "a"), Outcome::Unknown);
    let first = done(1, 2, set("k", "b"), Answer::Okay);
    assert_linearizable(&[unknown.clone(), first.clone(), done(3, 4, get("k"), value("b"))]);
    assert_linearizable(&[
        unknown.clone(),
        first,
        done(3, 4, get("k"), value("b")),
        done(1_000, 1_001, get("k"), value("a")),
    ]);
    assert_violated(&[done(0, 1, get("k"), value("a")), Operation { invoked: Instant(2), ..unknown }]);
}

#[test]
fn an_unknown_write_takes_effect_at_most_once() {
    let unknown = open(0, set("k", "a"), Outcome::Unknown);
    assert_violated(&[
        unknown,
        done(1, 2, get("k"), value("a")),
        done(3, 4, set("k", "b"), Answer::Okay),
        done(5, 6, get("k"), value("a")),
    ]);
    let unknown = open(0, add("n", 1), Outcome::Unknown);
    let read = |at, text| done(at, at + 1, get("n"), value(text));
    assert_linearizable(&[
        unknown.clone(),
        done(1, 2, add("n", 1), Answer::Number(1)),
        read(3, "1"),
        read(5, "2"),
    ]);
    assert_violated(&[unknown, done(1, 2, add("n", 1), Answer::Number(1)), read(3, "2"), read(5, "3")]);
}

#[test]
fn many_unknown_increments_are_checked_quickly() {
    let mut history: Vec<_> = (0..300).map(|at| open(at, add("n", 1), Outcome::Unknown)).collect();
    history.push(done(400, 401, get("n"), value("150")));
    assert_linearizable(&history);
    history.push(done(402, 403, get("n"), value("301")));
    assert_violated(&history);
}

#[test]
fn conditional_writes_and_deletes_are_checked() {
    assert_linearizable(&[
        done(0, 1, set("k", "a"), Answer::Okay),
        done(2, 9, set_if("k", "a", "b"), Answer::Okay),
        done(2, 9, set_if("k", "a", "c"), Answer::Nil),
        open(10, delete("k"), Outcome::Unknown),
        done(11, 12, get("k"), Answer::Nil),
        done(13, 14, append("k", "xy"), Answer::Number(2)),
    ]);
    assert_violated(&[
        done(0, 1, set("k", "a"), Answer::Okay),
        done(2, 9, set_if("k", "a", "b"), Answer::Okay),
        done(2, 9, set_if("k", "a", "c"), Answer::Okay),
    ]);
    assert_violated(&[
        done(0, 1, set("k", "a"), Answer::Okay),
        done(2, 9, delete("k"), Answer::Number(1)),
        done(2, 9, delete("k"), Answer::Number(1)),
    ]);
}

#[test]
fn keys_in_one_operation_are_checked_together() {
    let both = |value: &str| Action::All(vec![set("a", value), set("b", value)]);
    let okay = || Answer::All(vec![Answer::Okay, Answer::Okay]);
    let look = Action::All(vec![get("a"), get("b")]);
    let seen = |a: &str, b: &str| Answer::All(vec![value(a), value(b)]);
    let writes = [done(0, 1, both("1"), okay()), done(2, 9, both("2"), okay())];
    let with = |extra: &[Operation]| [&writes[..], extra].concat();
    assert_linearizable(&with(&[done(3, 4, look.clone(), seen("1", "1")), done(5, 6, get("b"), value("2"))]));
    assert_violated(&with(&[done(3, 4, look, seen("1", "2"))]));
    // The history of each key is linearizable, but not that of both.
    assert_violated(&with(&[done(3, 4, get("a"), value("2")), done(5, 6, get("b"), value("1"))]));
}

#[test]
fn connected_keys_beyond_the_limit_are_checked_separately() {
    let both = Action::All(vec![set("a", "1"), set("b", "1")]);
    let okay = Answer::All(vec![Answer::Okay, Answer::Okay]);
    let mut history = vec![done(0, 1, both, okay)];
    history.extend((0..40).map(|at| done(2, 90, append("b", &at.to_string()), Answer::Any)));
    let verdict = check(&history, 20);
    assert_matches!(&verdict, Verdict::Undecided(keys) if keys.len() == 2);
    history.push(done(95, 96, get("a"), value("2")));
    assert_matches!(check(&history, 20), Verdict::Violated(_));
}

#[test]
fn beyond_the_limit_the_verdict_is_undecided() {
    // No order of these operations gives this value, and only a complete search can prove that.
    let mut history: Vec<_> =
        (0..24).map(|at| open(at, append("k", &format!("{at},")), Outcome::Unknown)).collect();
    history.push(done(99, 100, get("k"), value("none of them")));
    assert_matches!(check(&history, 10_000), Verdict::Undecided(_));
}

#[test]
fn a_violation_has_priority_over_undecided_keys() {
    let mut history: Vec<_> =
        (0..24).map(|at| open(at, append("a", &format!("{at},")), Outcome::Unknown)).collect();
    history.push(done(99, 100, get("a"), value("none of them")));
    history.push(done(99, 100, get("b"), value("x")));
    assert_matches!(check(&history, 10_000), Verdict::Violated(_));
}

#[test]
fn the_order_of_the_writes_decides_what_the_search_cannot() {
    let parts: Vec<String> = (0..30).map(|number| format!("{number};")).collect();
    let writes: Vec<Action> = parts.iter().map(|part| append("k", part)).collect();
    let mut history: Vec<_> = writes.iter().rev().map(|it| open(0, it.clone(), Outcome::Unknown)).collect();
    history.push(done(1, 2, get("k"), value(&parts.concat())));
    assert_matches!(check(&history, 1_000), Verdict::Undecided(_));
    assert!(check_with_order(&history, &writes, 0).is_linearizable());
    history.push(done(3, 4, get("k"), value("0;")));
    assert!(!check_with_order(&history, &writes, 1_000).is_linearizable(), "the last read is stale");
}

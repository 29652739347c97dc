//! Refuses a line with more values than its directive takes, even if the directive has no effect, or a later
//! one replaces it.
//!
//! After a slip such as `hz 10requirepass secret`, the password is a value of another directive. Redis
//! refuses that. A node that ignored the directive would start without the password. A missing value, or a
//! single invalid one, passes this check, because earlier releases started with them.

use quorate_console::Failure;

use super::source::Directive;

/// Directives that restrict access.
const RESTRICTIONS: [&str; 6] =
    ["requirepass", "aclfile", "user", "rename-command", "protected-mode", "bind"];

/// Directives whose value can be any text.
const SECRETS: [&str; 5] =
    ["requirepass", "masterauth", "primaryauth", "tls-key-file-pass", "tls-client-key-file-pass"];

/// The most addresses that Redis takes in `bind`.
const ADDRESSES_MAX: usize = 16;

/// The values of `shutdown-on-sigint` and `shutdown-on-sigterm`.
const SHUTDOWN_OPTIONS: [&str; 7] = ["default", "save", "nosave", "now", "force", "safe", "failover"];

/// The values of `cluster-slot-stats-enabled`.
const SLOT_STATISTICS: [&str; 5] = ["no", "yes", "cpu", "net", "mem"];

/// The error quotes no value, which could be a password.
pub(super) fn check(directive: &Directive) -> Result<(), Failure> {
    let name = &*directive.name;
    // These are checked when they are converted, or are never accepted.
    if ["user", "rename-command", "sentinel", "loadmodule", "loadmodule-ex"].contains(&name)
        || !directive.has_plain_name()
    {
        return Ok(());
    }

    if let Some(hidden) = hidden_restriction(directive) {
        return Err(directive.invalid(format_args!(
            "{hidden} is among the values of {name}; it needs a line of its own, or an argument --{hidden}"
        )));
    }

    let values: Vec<String> =
        directive.arguments.iter().map(|value| String::from_utf8_lossy(value).to_ascii_lowercase()).collect();
    let words: Vec<&str> = values.iter().flat_map(|value| words_in(value)).collect();
    let (is_valid, expected) = match check_list(name, &words) {
        Some((is_valid, expected)) => (is_valid || words.len() <= 1, expected),
        None => (directive.arguments.len() <= 1, "one value"),
    };
    if is_valid {
        return Ok(());
    }
    Err(directive.invalid(format_args!("{name} needs {expected}; a comment needs its own line")))
}

/// The items of a list in one value, as in `save "900 1"`. An empty value is an item, too.
fn words_in(value: &str) -> Vec<&str> {
    let words: Vec<&str> =
        value.split_ascii_whitespace().map(|word| word.trim_matches(['"', '\''])).collect();
    if words.is_empty() { vec![""] } else { words }
}

/// Whether a directive takes all these words, and what it takes. `None` if it takes only one value.
fn check_list(name: &str, words: &[&str]) -> Option<(bool, &'static str)> {
    let are_numbers = words.iter().all(|word| is_number(word));
    let are_in = |choices: &[&str]| words.iter().all(|word| choices.contains(word));
    Some(match name {
        "save" => (are_numbers && words.len().is_multiple_of(2), "pairs of numbers"),
        "oom-score-adj-values" => (are_numbers && words.len() <= 3, "three numbers"),
        "latency-tracking-info-percentiles" => (are_numbers, "numbers"),
        "shutdown-on-sigint" | "shutdown-on-sigterm" => (are_in(&SHUTDOWN_OPTIONS), "options of SHUTDOWN"),
        "cluster-slot-stats-enabled" => (are_in(&SLOT_STATISTICS), "yes, no, or some of cpu, net and mem"),
        "replicaof" | "slaveof" => (words.len() == 2, "two values"),
        "bind" | "rdma-bind" => (words.len() <= ADDRESSES_MAX, "at most 16 addresses"),
        "client-output-buffer-limit" => {
            (words.chunks(4).all(is_buffer_limit), "a kind of client, two sizes and a number of seconds")
        }
        _ => return None,
    })
}

/// Redis reads an empty value as 0.
fn is_number(word: &str) -> bool {
    word.is_empty() || word.parse::<f64>().is_ok()
}

fn is_buffer_limit(words: &[&str]) -> bool {
    let is_size = |word: &str| is_number(word.trim_end_matches(['k', 'm', 'g', 'b']));
    matches!(words, ["normal" | "replica" | "slave" | "pubsub", hard, soft, seconds]
        if is_size(hard) && is_size(soft) && is_number(seconds))
}

/// A directive with its value among the values of another one, also inside quotes.
fn hidden_restriction(directive: &Directive) -> Option<&'static str> {
    let text = String::from_utf8_lossy(&directive.arguments.join(&b' ')).to_ascii_lowercase();
    let words = text.rsplit([' ', '\t', '=']).skip(1);
    // Paths and titles can contain the short names as ordinary words.
    let is_meant = |word: &str, name: &str| {
        word.trim_start_matches(['-', '\u{2013}', '\u{2014}']) == name && !["user", "bind"].contains(&word)
    };
    let mut found = words.filter_map(|word| RESTRICTIONS.into_iter().find(|name| is_meant(word, name)));
    found.next().filter(|_| !SECRETS.contains(&&*directive.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import_config::source::{Line, Syntax};

    fn check_line(text: &str) -> Result<(), Failure> {
        check(&Line { place: String::new(), bytes: text.into() }.parse(Syntax::Configuration)?.unwrap())
    }

    #[test]
    fn no_directive_hides_another_one() {
        for start in
            ["save 60 1", "hz 10", "appendfsync", "timeout 0", "shutdown-on-sigint now", "masterauth a"]
        {
            for rest in ["requirepass secret", "user default on >secret", "include secret"] {
                assert!(!check_line(&format!("{start} {rest}")).unwrap_err().message.contains("secret"));
            }
        }
        for line in [
            "hz '10 --requirepass a'",
            "hz --requirepass=a",
            "bind * aclfile a",
            "save 60 1 requirpass a",
            "hz --port 1",
            "hz 10 # a comment",
            "syslog-ident my shop",
            "search.workers 1requirepass a",
            "save 60 1 300",
            "save '60 1requirepass a'",
            "client-output-buffer-limit normal 0 0 0 user default on >a",
        ] {
            assert!(check_line(line).is_err(), "{line}");
        }
        for line in [
            "save",
            "save ''",
            "save '\"\"'",
            "save \"''\"",
            "save no",
            "save 60 '' 1 1",
            "save 60",
            "save '900 1' '300 10'",
            "hz",
            "syslog-ident 'my shop'",
            "cluster-slot-stats-enabled CPU net",
            "client-output-buffer-limit 'Normal 0 0 0 replica 256MB 64m 60'",
            "save '1 2 3 4'",
            "aclfile aclfile",
            "dir 'a user b'",
            "requirepass 'aclfile a'",
        ] {
            assert!(check_line(line).is_ok(), "{line}");
        }
    }
}

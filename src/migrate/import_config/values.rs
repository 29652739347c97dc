//! Checks the values of each directive, even of one that has no effect, or that a later one replaces.
//!
//! After a slip such as `--save 60 1 requirepass secret`, the password is a value of another directive. Redis
//! refuses that. A node that ignored the directive would start without the password. Invalid values
//! that hide no directive pass this check, because earlier releases started with them.

use quorate_console::Failure;

use super::source::Directive;

/// Directives that restrict access.
const RESTRICTIONS: [&str; 6] =
    ["requirepass", "aclfile", "user", "rename-command", "protected-mode", "bind"];

/// Directives whose value can be any text.
const SECRETS: [&str; 5] =
    ["requirepass", "masterauth", "primaryauth", "tls-key-file-pass", "tls-client-key-file-pass"];

/// The error quotes no value, which could be a password.
pub(super) fn check(directive: &Directive) -> Result<(), Failure> {
    let all =
        |is_valid: fn(&str) -> bool| directive.values().is_ok_and(|it| it.iter().all(|word| is_valid(word)));
    let count = || directive.values().map_or(0, |values| values.len());
    let is_number = |word: &str| word.parse::<f64>().is_ok();
    let is_flag =
        |word: &str| ["default", "save", "nosave", "now", "force", "safe", "failover"].contains(&word);
    let (is_valid, expected) = match &*directive.name {
        // These are checked when they are converted, or are never accepted.
        "user" | "rename-command" | "sentinel" | "loadmodule" | "loadmodule-ex" => return Ok(()),
        _ if !directive.has_plain_name() => return Ok(()),
        "save" => (all(is_number) && count() % 2 == 0, "pairs of numbers"),
        "oom-score-adj-values" | "latency-tracking-info-percentiles" => (all(is_number), "numbers"),
        "shutdown-on-sigint" | "shutdown-on-sigterm" => (all(is_flag), "options of SHUTDOWN"),
        "replicaof" | "slaveof" => (count() == 2, "two values"),
        "bind" | "rdma-bind" | "client-output-buffer-limit" => (true, ""),
        // The settings of modules can have several values.
        name => {
            (name.contains('.') || directive.arguments.len() == 1, "one value; a comment needs its own line")
        }
    };
    let name = &directive.name;
    match hidden_restriction(directive) {
        Some(hidden) => Err(directive.invalid(format_args!(
            "{hidden} is among the values of {name}; it needs a line of its own, or an argument --{hidden}"
        ))),
        None if is_valid || !may_hide_directive(directive) => Ok(()),
        None => Err(directive.invalid(format_args!("{name} needs {expected}"))),
    }
}

/// Whether invalid values look as if they contain a directive, even a misspelled one.
fn may_hide_directive(directive: &Directive) -> bool {
    let text = String::from_utf8_lossy(&directive.arguments.join(&b' ')).to_ascii_lowercase();
    let words: Vec<&str> = text.split([' ', '\t', '=']).take_while(|word| !word.starts_with('#')).collect();
    words.iter().enumerate().any(|(at, word)| {
        let name = word.trim_start_matches('-');
        let is_name =
            !["", "yes", "no"].contains(&name) && name.chars().all(|it| it.is_alphabetic() || it == '-');
        let is_own_value = at == 0 && name == *word && directive.name != "save";
        RESTRICTIONS.contains(&name) || name == "include" || is_name && !is_own_value && at + 1 < words.len()
    })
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
        ] {
            assert!(check_line(line).is_err(), "{line}");
        }
        for line in [
            "save",
            "save ''",
            "save '\"\"'",
            "save \"''\"",
            "save no",
            "save 60",
            "save '900 1' '300 10'",
            "hz",
            "hz 10 # as it was",
            "syslog-ident my shop",
            "save '1 2 3 4'",
            "aclfile aclfile",
            "dir 'a user b'",
            "requirepass 'aclfile a'",
        ] {
            assert!(check_line(line).is_ok(), "{line}");
        }
    }
}

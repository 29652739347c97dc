//! Shows the syntax of commands, from the command table: as the command `help`, and as a hint at the prompt.

use std::collections::BTreeSet;

use quorate_commands::{COMMANDS, Command, Flags};
use quorate_wire::resp::words_of;

/// The commands that clients can send.
pub(super) fn commands() -> impl Iterator<Item = &'static Command> {
    COMMANDS.iter().filter(|command| !command.flags.has(Flags::INTERNAL))
}

/// The name of a command or subcommand in lower case, as in the table.
fn table_name(words: &[Vec<u8>]) -> String {
    String::from_utf8_lossy(&words.join(&b'|')).to_lowercase()
}

/// The text for `help` with these words: a command, or `@` and a group. `None` if there is no such topic.
pub(super) fn help(topic: &[Vec<u8>]) -> Option<String> {
    if topic.is_empty() {
        let groups: BTreeSet<String> = commands().map(|command| format!("@{}", command.group)).collect();
        return Some(format!(
            "Enter a Redis command such as 'set a 1', or 'exit'.\n'help COMMAND' shows the syntax of a \
             command, and 'help @GROUP' that of a group:\n{}\n",
            Vec::from_iter(groups).join(" ")
        ));
    }
    let name = table_name(topic);
    let is_meant = |command: &&Command| match name.strip_prefix('@') {
        Some(group) => command.group == group.replace('_', "-"),
        None => command.name == name || command.name.split('|').next() == Some(&name),
    };
    let describe = |Command { name, syntax, summary, complexity, group, .. }: &Command| {
        let usage = format!("{} {syntax}", name.replace('|', " ").to_uppercase());
        format!(
            "\n  {}\n  summary: {summary}\n  complexity: {complexity}\n  group: {group}\n",
            usage.trim_end()
        )
    };
    let text: String = commands().filter(is_meant).map(describe).collect();
    (!text.is_empty()).then(|| text + "\n")
}

/// The arguments that can follow this line. Each typed argument replaces a required one. The hint ends when
/// optional arguments are typed, because their order is free.
pub(super) fn hint(line: &str) -> Option<String> {
    let words = words_of(line.as_bytes())?;
    let (command, typed) = [2, 1].into_iter().find_map(|length| {
        let name = table_name(words.get(..length)?);
        Some((commands().find(|command| command.name == name)?, words.len() - length))
    })?;
    let mut rest = command.syntax;
    for _ in 0..typed {
        if rest.starts_with(['[', '<']) {
            return None;
        }
        rest = rest.split_once(' ')?.1;
    }
    let space = if line.ends_with(' ') { "" } else { " " };
    (!rest.is_empty()).then(|| format!("{space}{rest}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_is_the_rest_of_the_syntax() {
        assert_eq!(hint("LRANGE").unwrap(), " key start stop");
        assert_eq!(hint("lrange 'a b' ").unwrap(), "start stop");
        assert_eq!(hint("lpop a").unwrap(), " [count]");
        assert_eq!(hint("client setname ").unwrap(), "name");
        for line in ["", "lrange a 0 1", "lpop a 1", "nonsense", "get 'a", "dbsize"] {
            assert_eq!(hint(line), None, "{line}");
        }
    }

    #[test]
    fn help_describes_commands_subcommands_and_groups() {
        let help = |topic: &str| help(&words_of(topic.as_bytes()).unwrap());
        assert!(help("Get").unwrap().starts_with("\n  GET key\n  summary: "));
        assert!(
            help("config").unwrap().contains("CONFIG SET ") && !help("config get").unwrap().contains("SET ")
        );
        assert!(help("@list").unwrap().contains("LPUSH key") && help("").unwrap().contains("@list"));
        assert_eq!((help("nonsense"), help("_version")), (None, None));
    }
}

//! Converts the users, the password of the default user, and renamed commands.

use quorate_base::hexadecimal;
use quorate_commands::{Batch, Flags, Update, hash_password};
use quorate_console::Failure;
use quorate_store::{ClusterTime, DEFAULT_USER, Database, Store, Value};
use quorate_wire::resp::words_of;

use super::output::Output;
use super::source::{Directive, Source};

type Rule = Vec<u8>;

/// Commands and categories of Redis 8.8 and Valkey 9.1 that ACL SETUSER does not know. Rules for them are not
/// misspelt, so they can be left out.
const NEWER_COMMANDS: &str = "@array arcount ardel ardelrange arget argetrange argrep arinfo arinsert \
    arlastitems arlen armget armset arnext arop arring arscan arseek arset client|import-source \
    cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations cluster|migrateslots \
    cluster|migration cluster|slot-stats cluster|syncslots hotkeys trimslots";

/// The rules that forbid what a command of Redis does here: copying all data, changing the members, choosing
/// among their data, or moving slots.
fn counterpart_denials(command: &[u8]) -> Vec<Rule> {
    let command = String::from_utf8_lossy(command).to_ascii_lowercase();
    let denied = quorate_commands::COMMANDS.iter().filter(|row| row.is_counterpart_of(&command));
    denied.map(|row| format!("-{}", row.name).into_bytes()).collect()
}

/// Removes the denials of counterparts that reading these rules adds again, because Redis does not know them.
pub(super) fn without_implied_denials(rules: &[Rule], renamed: &[Directive]) -> Vec<Rule> {
    let mut kept = Vec::new();
    // The order of denials matters only beyond a rule that allows something.
    for run in rules.split_inclusive(|rule| rule.starts_with(b"+")) {
        let denied = run.iter().filter_map(|rule| rule.strip_prefix(b"-"));
        let causes = denied.chain(renamed.iter().filter_map(lost_name));
        let implied: Vec<Rule> = causes.flat_map(counterpart_denials).collect();
        kept.extend(run.iter().filter(|rule| !implied.contains(rule)).map(|rule| match &rule[..] {
            [b'(', selector @ .., b')'] => {
                let rules: Vec<Rule> = selector.split(|byte| *byte == b' ').map(Vec::from).collect();
                [b"(", &without_implied_denials(&rules, renamed).join(&b' ')[..], b")"].concat()
            }
            _ => rule.clone(),
        }));
    }
    kept
}

/// The name that a `rename-command` takes away.
fn lost_name(directive: &Directive) -> Option<&[u8]> {
    let [name, new_name] = &directive.arguments[..] else { return None };
    (!name.eq_ignore_ascii_case(new_name)).then_some(name)
}

/// How a command is treated that `rename-command` disables. It is always forbidden for all users.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Disabled {
    /// It is a problem, because ACL SETUSER can allow the command again.
    Reported,
    /// ACL SETUSER is forbidden, too. This is for users that a node sets at each start.
    Enforced,
}

/// Converts the rules of users.
struct UserConverter<'a> {
    /// Whether new users and selectors may use all channels (setting `acl-pubsub-default`).
    has_all_channels: bool,
    /// Rules that forbid the commands that were renamed.
    renamed: Vec<Rule>,
    /// Contains the users that were converted.
    store: Store,
    output: &'a mut Output,
}

/// Returns whether clients need no password after the commands were executed.
pub(super) fn convert(source: &mut Source, disabled: Disabled, output: &mut Output) -> Result<bool, Failure> {
    let channels = source.take_choice("acl-pubsub-default", &["resetchannels", "allchannels"])?;
    let (has_all_channels, renamed) =
        (channels == Some("allchannels"), forbid_renamed(source, disabled, output)?);
    let mut converter = UserConverter { has_all_channels, renamed, store: Store::latest(), output };
    let is_default = |user: &&Directive| user.arguments[0] == DEFAULT_USER.as_bytes();
    for user in source.users.iter().filter(|user| !is_default(user)) {
        converter.convert(user, Vec::new());
    }
    // The default user comes last: when it has a password, further commands would need it.
    let password = source.take_used("requirepass")?;
    if let Some(user) = source.users.iter().find(is_default) {
        // Its rules replace what it may do otherwise, and `requirepass`.
        converter.convert(user, vec![b"reset".to_vec()]);
        if password.is_some() {
            converter.output.note("ignored, as in Redis, because the user 'default' has rules: requirepass");
        }
    } else if let Some(cause) = password.as_ref().or(source.renamed_commands.first()) {
        let mut rules = converter.renamed.clone();
        if let Some(password) = &password {
            rules.splice(..0, [b"on".to_vec(), hide_password(&[b">", password.value()?].concat())]);
        }
        if !rules.is_empty()
            && let Err(reason) = converter.create(DEFAULT_USER.as_bytes(), &rules)
        {
            converter.output.problem(cause, &format!("user {DEFAULT_USER}: {reason}"));
        }
    }
    Ok(converter.store.users().needs_no_password())
}

/// Returns rules that forbid the commands that lose their names, and the counterparts of renamed ones.
fn forbid_renamed(source: &Source, disabled: Disabled, output: &mut Output) -> Result<Vec<Rule>, Failure> {
    let mut rules = Vec::new();
    for directive in &source.renamed_commands {
        let [name, new_name] = &directive.arguments[..] else {
            return Err(directive.invalid("rename-command needs two names"));
        };
        let rule = [b"-", &name.to_ascii_lowercase()[..]].concat();
        // The new name is not shown, because it is often a secret.
        let shown = name.escape_ascii();
        let mut denials = counterpart_denials(name);
        let command = quorate_commands::find_name(&rule[1..]);
        denials.extend(command.map(|_| rule.clone()));
        if check_rule(&rule).is_err() && !is_newer_command(name) {
            output.problem(directive, &format!("rename-command: the command {shown} is unknown"));
        } else if denials.is_empty() {
            output.note(&format!("not needed, because the command does not exist: rename-command {shown}"));
        } else if name.eq_ignore_ascii_case(new_name) {
            // Nothing is renamed.
        } else if disabled == Disabled::Reported {
            let text = format!(
                "rename-command is not supported. The commands below forbid {shown} or its counterpart for \
                 all users, but ACL SETUSER can allow it again"
            );
            output.problem(directive, &text);
            rules.extend(denials);
        } else if !new_name.is_empty() {
            // The port renames the command itself.
            rules.extend(counterpart_denials(name));
        } else if command.is_some_and(|command| command.flags.has(Flags::NO_AUTH)) {
            output.problem(directive, &format!("rename-command cannot disable {shown}"));
        } else {
            output.note(&format!("no user may use {shown} and ACL SETUSER, because of rename-command"));
            rules.extend(denials.into_iter().chain([b"-acl|setuser".to_vec()]));
        }
    }
    Ok(rules)
}

impl UserConverter<'_> {
    /// Converts a user, whose rules follow those in `start`. If that fails, the user gets no permissions.
    fn convert(&mut self, user: &Directive, mut start: Vec<Rule>) {
        let (name, rules) = user.arguments.split_first().expect("`Source` checks that there is a name");
        let mut problems = Vec::new();
        let converted = join_selectors(rules).and_then(|rules| self.convert_rules(&rules, &mut problems));
        let created = converted.and_then(|rules| {
            start.extend(rules);
            self.create(name, &start)
        });
        if let Err(reason) = created {
            let mut login = vec![b"reset".to_vec()];
            login.extend(rules.iter().map(|rule| hide_password(rule)).filter(is_about_login));
            let is_created = self.create(name, &login).or_else(|_| self.create(name, &login[..1])).is_ok();
            let result = if is_created { "gets no permissions" } else { "is not created" };
            problems.push(format!("{reason}; the user {result}"));
        }
        for problem in problems {
            self.output.problem(user, &format!("user {}: {problem}", String::from_utf8_lossy(name)));
        }
    }

    /// Converts the rules of a user or of a selector. Adds the rules that are left out to `problems`.
    fn convert_rules(&self, rules: &[Rule], problems: &mut Vec<String>) -> Result<Vec<Rule>, String> {
        let channels = self.has_all_channels.then(|| b"allchannels".to_vec());
        let (mut converted, mut has_all_databases) = (Vec::from_iter(channels.clone()), true);
        for rule in rules {
            match &rule.to_ascii_lowercase()[..] {
                // Valkey has rules for databases. Here every user can use all of them.
                b"alldbs" => has_all_databases = true,
                b"resetdbs" | [b'd', b'b', b'=', ..] => has_all_databases = false,
                b"reset" => {
                    has_all_databases = true;
                    converted.push(rule.clone());
                    converted.extend(channels.clone());
                }
                [b'(', .., b')'] => {
                    converted.push(self.convert_selector(&rule[1..rule.len() - 1], problems)?);
                }
                // Rules for commands that do not exist here allow and forbid nothing, unless they are
                // misspelt.
                [b'+' | b'-', ..] => match check_rule(rule) {
                    Ok(()) => {
                        converted.push(rule.clone());
                        converted.extend(rule.strip_prefix(b"-").into_iter().flat_map(counterpart_denials));
                    }
                    Err(_) if is_newer_command(&rule[1..]) => {
                        converted.extend(rule.strip_prefix(b"-").into_iter().flat_map(counterpart_denials));
                    }
                    Err(reason) => problems.push(format!("{reason}; it is left out")),
                },
                // These can only be checked together with the earlier rules.
                [b'<' | b'!', ..] => converted.push(hide_password(rule)),
                _ => {
                    let rule = hide_password(rule);
                    check_rule(&rule)?;
                    converted.push(rule);
                }
            }
        }
        if !has_all_databases {
            return Err("rules for databases (db=, resetdbs) are not supported".to_owned());
        }
        converted.extend(self.renamed.iter().cloned());
        Ok(converted)
    }

    /// Converts the text between the parentheses of a selector. It can have quotes, in every kind of file.
    fn convert_selector(&self, text: &[u8], problems: &mut Vec<String>) -> Result<Rule, String> {
        let is_valid = |rules: &Vec<Rule>| !rules.iter().any(|rule| rule.starts_with(b"("));
        let rules = words_of(text).filter(is_valid).ok_or("a selector is not valid")?;
        Ok([b"(", &self.convert_rules(&rules, problems)?.join(&b' ')[..], b")"].concat())
    }

    /// Appends the command that creates a user, if a cluster would accept it.
    fn create(&mut self, name: &[u8], rules: &[Rule]) -> Result<(), String> {
        if has_white_space(name) {
            return Err("the name contains white space".to_owned());
        }
        let words = set_user(name, rules);
        execute(&mut self.store, &words)?;
        self.output.command(&words);
        Ok(())
    }
}

/// Joins the words of each selector, and removes empty rules.
fn join_selectors(words: &[Rule]) -> Result<Vec<Rule>, String> {
    let is_open = |rule: &Rule| rule.starts_with(b"(") && !rule.ends_with(b")");
    let mut rules: Vec<Rule> = Vec::new();
    for word in words.iter().filter(|word| !word.is_empty()) {
        match rules.last_mut().filter(|last| is_open(last)) {
            Some(selector) => selector.extend([b" ", &word[..]].concat()),
            None => rules.push(word.clone()),
        }
    }
    if rules.last().is_some_and(is_open) { Err("a selector is not closed".to_owned()) } else { Ok(rules) }
}

/// Whether a rule only enables or disables a user, or changes its passwords so that it needs one.
fn is_about_login(rule: &Rule) -> bool {
    matches!(&rule.to_ascii_lowercase()[..], b"on" | b"off" | b"reset" | b"resetpass" | [b'#' | b'!', ..])
}

/// A rule with the hash of a password instead of the password.
fn hide_password(rule: &[u8]) -> Rule {
    let hash = |password: &[u8]| hexadecimal::encode(&hash_password(password).0);
    match rule {
        [b'>', password @ ..] => format!("#{}", hash(password)).into_bytes(),
        [b'<', password @ ..] => format!("!{}", hash(password)).into_bytes(),
        rule => rule.to_vec(),
    }
}

/// Whether a command, or the container of a subcommand, is in [`NEWER_COMMANDS`].
fn is_newer_command(name: &[u8]) -> bool {
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    NEWER_COMMANDS.split(' ').any(|newer| newer == name || name.split('|').next() == Some(newer))
}

/// Redis rejects names and patterns with white space.
fn has_white_space(word: &[u8]) -> bool {
    word.iter().any(|byte| matches!(byte, b' ' | b'\t'..=b'\r'))
}

/// Checks a rule on its own.
fn check_rule(rule: &[u8]) -> Result<(), String> {
    let is_valid =
        !has_white_space(rule) && execute(&mut Store::latest(), &set_user(b"user", &[rule])).is_ok();
    // A misplaced quote or separator can make a password a part of another rule.
    let may_be_secret = rule.starts_with(b"#") || rule.iter().any(|byte| b"<>\"'".contains(byte));
    match is_valid {
        true => Ok(()),
        false if may_be_secret => Err("a rule with a password or a quote is not valid".to_owned()),
        false => Err(format!("the rule {} is not supported", rule.escape_ascii())),
    }
}

fn set_user<'a>(name: &'a [u8], rules: &'a [impl AsRef<[u8]>]) -> Vec<&'a [u8]> {
    [b"ACL", &b"SETUSER"[..], name].into_iter().chain(rules.iter().map(AsRef::as_ref)).collect()
}

/// Executes a command, and returns its error.
fn execute(store: &mut Store, words: &[&[u8]]) -> Result<(), String> {
    let mut batch = Batch::default();
    batch.select(Database::default());
    let command = quorate_commands::find(words).map_err(|error| error.0.into_string())?;
    quorate_commands::check_rules(store.users(), store.version(), &words[2..])
        .map_err(|error| error.0.into_string())?;
    batch.push(command, command.arguments(words)).map_err(|error| error.0.into_string())?;
    let entry = Update::encode(ClusterTime(0), None, &batch);
    match quorate_commands::apply(store, &Update::decode(&entry).expect("it was just encoded")).pop() {
        Some(Value::Error(error)) => Err(error.into_string()),
        _ => Ok(()),
    }
}

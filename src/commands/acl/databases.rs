//! Valkey's rules for databases, such as `db=0,1`, and which databases a command uses.

use quorate_store::{Database, DatabaseSet, Permissions};
use quorate_wire::resp::number::parse_i64;

use crate::arguments::to_database;
use crate::properties::DatabaseUse;
use crate::spec::{Categories, Command, Keys, Run};

/// The databases that a rule forbids. The rule is in lower case. `None` if it is not about databases.
pub(super) fn parse_rule(rule: &str) -> Option<Result<DatabaseSet, &'static str>> {
    let numbers = match rule {
        "alldbs" => return Some(Ok(DatabaseSet::default())),
        "resetdbs" => return Some(Ok(Database::all().collect())),
        _ => rule.strip_prefix("db=")?.split(','),
    };
    let parse = |text: &str| {
        let number = parse_i64(text.as_bytes()).ok_or("Syntax error")?;
        i32::try_from(number)
            .ok()
            .filter(|number| *number >= 0)
            .ok_or("The provided database ID is out of range")
    };
    let allowed: Result<Vec<i32>, _> = numbers.map(parse).collect();
    Some(allowed.map(|allowed| Database::all().filter(|it| !allowed.contains(&it.number().into())).collect()))
}

/// The rule for databases, as ACL SETUSER accepts it. `None` if all are allowed: Redis has no such rule.
pub(super) fn rule(permissions: &Permissions) -> Option<String> {
    let allowed = Database::all().filter(|database| permissions.allows_database(*database));
    let numbers: Vec<String> = allowed.map(|database| database.number().to_string()).collect();
    match numbers.len() {
        Database::COUNT => None,
        0 => Some("resetdbs".to_owned()),
        _ => Some(format!("db={}", numbers.join(","))),
    }
}

/// Whether the rules permit all databases that a command uses. `selected` is that of the connection; `None`
/// if the store checks it later.
pub(super) fn are_allowed(
    permissions: &Permissions,
    command: &Command,
    arguments: &[&[u8]],
    selected: Option<Database>,
) -> bool {
    if permissions.forbidden_databases == DatabaseSet::default() {
        return true;
    }
    // A command with an invalid number fails anyway.
    let allows = |word: &&[u8]| to_database(word).ok().is_none_or(|it| permissions.allows_database(it));
    let allows_selected = selected.is_none_or(|database| permissions.allows_database(database));
    match command.properties.databases {
        Some(DatabaseUse::All) => false,
        Some(DatabaseUse::Named) => arguments.iter().all(allows),
        Some(DatabaseUse::SelectedAndNamedFrom(first)) => {
            allows_selected && arguments.iter().skip(first).all(allows)
        }
        None => {
            let uses_keys = command.keys != Keys::None
                || command.categories().has(Categories::KEYSPACE)
                || command.categories().has(Categories::SEARCH)
                || matches!(command.run, Run::Read(_) | Run::Write(_));
            allows_selected || !uses_keys
        }
    }
}

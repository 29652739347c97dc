//! What the documentation says about the code has to be true.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_base::limits;

/// All files below a folder that have this extension.
fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder of the repository");
    let found = |path: PathBuf| match path.extension() {
        _ if path.is_dir() => files(&path, extension),
        Some(kind) if kind == extension => vec![path],
        _ => Vec::new(),
    };
    entries.flat_map(|entry| found(entry.expect("a file").path())).collect()
}

/// All Rust sources below a folder, as one text.
fn sources(folder: &Path) -> String {
    files(folder, "rs").into_iter().map(read).collect()
}

fn read(file: impl AsRef<Path>) -> String {
    fs::read_to_string(file).expect("a file of the repository")
}

/// A page without its blocks of code.
fn prose(page: &str) -> String {
    page.split("```").step_by(2).collect()
}

/// Whether a page has a heading to which links refer with this name.
fn has_heading(page: &Path, anchor: &str) -> bool {
    let is_kept = |letter: char| letter.is_alphanumeric() || "-_ ".contains(letter);
    let name = |heading: &str| heading.to_lowercase().replace(|it| !is_kept(it), "").trim().replace(' ', "-");
    prose(&read(page)).lines().any(|line| line.starts_with('#') && name(line) == anchor)
}

/// The relative links of a page that lead nowhere, and the paths like `src/...` that do not exist.
fn broken_references(page: &Path, text: &str) -> Vec<String> {
    let text = prose(text);
    let is_broken = |link: &&str| {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
        !link.contains("://") && !(target.exists() && (anchor.is_empty() || has_heading(&target, anchor)))
    };
    let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next()).filter(is_broken);
    let is_missing = |path: &&str| {
        ["src/", "tests/", "docs/"].iter().any(|folder| path.starts_with(folder))
            && !path.contains([' ', '*'])
            && !Path::new(path).exists()
    };
    links.chain(text.split('`').skip(1).step_by(2).filter(is_missing)).map(str::to_owned).collect()
}

#[test]
fn links_and_paths_lead_somewhere() {
    let mut pages = files(Path::new("docs"), "md");
    pages.extend(
        ["README.md", "CHANGELOG.md", "fuzz/README.md", "tests/README.md", "tests/golden/README.md"]
            .map(PathBuf::from),
    );
    let broken = pages.iter().map(|page| (page, broken_references(page, &read(page))));
    let broken: Vec<_> = broken.filter(|(_, references)| !references.is_empty()).collect();
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn broken_links_and_paths_are_found() {
    let text = "[a](../README.md#limits) [b](#cluster) [c](https://d) `src/lib.rs` \
                [e](none.md) [f](../README.md#none) `src/none.rs`";
    let broken = broken_references(Path::new("docs/limits.md"), text);
    assert_eq!(broken, ["none.md", "../README.md#none", "src/none.rs"]);
}

/// The words of a text that name a rule or an invariant: a letter of these and one or two digits.
fn citations(text: &str) -> BTreeSet<&str> {
    let is_citation = |word: &&str| {
        let digits = word.strip_prefix(['R', 'S', 'D', 'C', 'B', 'L']).unwrap_or_default();
        (1..=2).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit())
    };
    text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').filter(is_citation).collect()
}

#[test]
fn every_cited_rule_is_defined() {
    let rules = read("docs/internals/raft.md");
    let defined: BTreeSet<&str> =
        rules.lines().filter_map(|line| line.split('|').nth(1)).map(str::trim).collect();
    let code = sources(Path::new("src")) + &sources(Path::new("tests"));
    let cited = citations(&code);
    assert!(cited.len() > 40, "the citations are found: {cited:?}");
    let undefined: Vec<_> = cited.difference(&defined).collect();
    assert!(undefined.is_empty(), "docs/internals/raft.md does not define {undefined:?}");
}

#[test]
fn the_simulator_names_invariants_as_the_documentation_does() {
    let rules = read("docs/internals/raft.md");
    for (id, sentence) in quorate_sim::INVARIANTS {
        let row = format!("| {id} | {sentence} |");
        assert!(rules.replace('`', "").contains(&row), "docs/internals/raft.md lacks: {row}");
    }
}

/// The words of a page, without line breaks, emphasis and the targets of links.
fn plain_text(page: &str) -> String {
    let mut parts = page.split("](");
    let first = parts.next().into_iter();
    let text: String = first.chain(parts.map(|part| part.split_once(')').unwrap().1)).collect();
    text.replace(['[', '`', '*'], "").split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn the_manual_permits_each_excuse_of_the_simulator() {
    let manual = plain_text(&(read("docs/guarantees.md") + &read("docs/limitations.md")));
    for excuse in quorate_sim::Excuse::ALL {
        assert!(manual.contains(excuse.sentence()), "docs/limitations.md lacks: {}", excuse.sentence());
    }
}

/// The commands of a group, as an item of a list. Subcommands follow their command in parentheses.
fn command_list(group: &str) -> String {
    let commands = || {
        let all = quorate_commands::COMMANDS.iter();
        all.filter(|command| !command.flags.has(quorate_commands::Flags::INTERNAL))
    };
    let describe = |name: &str| {
        let subcommands = commands().filter_map(|other| other.name.strip_prefix(name)?.strip_prefix('|'));
        match subcommands.collect::<Vec<_>>().join(", ") {
            list if list.is_empty() => format!("`{name}`"),
            list => format!("`{name}` ({list})"),
        }
    };
    let own = commands().filter(|command| command.group == group && !command.name.contains('|'));
    let names: Vec<String> = own.map(|command| describe(command.name).to_uppercase()).collect();
    format!("* **{group}:** {}\n", names.join(", "))
}

#[test]
fn the_list_of_commands_is_that_of_the_command_table() {
    const FILE: &str = "docs/commands.md";
    const START: &str =
        "<!-- The rest of this page is generated: UPDATE_DOCS=1 cargo test --test repository -->\n";
    let groups: BTreeSet<&str> = quorate_commands::COMMANDS.iter().map(|command| command.group).collect();
    let lists = format!("\n{}", groups.into_iter().map(command_list).collect::<String>());
    let page = read(FILE);
    let (written, generated) = page.split_once(START).expect("the page says where the lists start");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        fs::write(FILE, format!("{written}{START}{lists}")).expect("the page can be written");
    } else {
        assert!(generated == lists, "{FILE} is out of date: UPDATE_DOCS=1 cargo test --test repository");
    }
}

fn assert_exists(file: &str, name: &str, code: &str) {
    let (owner, function) = name.split_once("::").unwrap_or((name, ""));
    let is_owner = ["struct", "enum", "mod"].iter().any(|kind| code.contains(&format!("{kind} {owner}")));
    let is_function =
        function.is_empty() || ["(", "<"].iter().any(|next| code.contains(&format!("fn {function}{next}")));
    assert!(is_owner && is_function, "{file} names {name}, which does not exist");
}

#[test]
fn the_tour_names_functions_that_exist() {
    const FILE: &str = "docs/internals/tour.md";
    let page = read(FILE);
    let names: Vec<&str> = page.split('`').skip(1).step_by(2).filter(|name| name.contains("::")).collect();
    assert!(names.len() >= 50, "the names are found: {names:?}");

    let code = sources(Path::new("src"));
    for name in names {
        assert_exists(FILE, name, &code);

        // Many types have a function of the same name, so the file of the link must have it, too.
        let (_, rest) = page.split_once(&format!("[`{name}`](../../")).expect("each name is a link");
        let (file, _) = rest.split_once(')').expect("the end of the link");
        let (_, function) = name.split_once("::").expect("the name has two parts");
        let source = read(file);
        let is_defined = ["(", "<"].iter().any(|next| source.contains(&format!("fn {function}{next}")));
        assert!(is_defined, "{FILE}: {name} is not in {file}");
    }
}

/// The names and links in the second column of the table that maps the paper to the code.
#[test]
fn every_function_that_the_documentation_names_exists() {
    let rules = read("docs/internals/raft.md");
    let rows = rules
        .lines()
        .skip_while(|line| !line.starts_with("| Figure 2"))
        .take_while(|line| line.starts_with('|'));
    let names: Vec<&str> =
        rows.filter_map(|row| row.split('|').nth(2)).flat_map(|cell| cell.split('`')).collect();
    let names = names.iter().filter(|name| name.starts_with(char::is_uppercase));
    let code = sources(Path::new("src"));
    let mut count = 0;
    for name in names {
        count += 1;
        assert_exists("docs/internals/raft.md", name, &code);
    }
    assert!(count >= 15, "the table is found");

    let table = rules.split("\n\n").find(|part| part.starts_with("| Figure 2")).expect("the table");
    let links: Vec<&str> = table.split("[`").skip(1).collect();
    assert_eq!(links.len(), count, "each name is a link");

    for link in links {
        let (name, rest) = link.split_once("`](../../").expect("a link to a source file");
        let (file, _) = rest.split_once(')').expect("the end of the link");
        let definition = match name.split_once("::") {
            Some((_, function)) => format!("fn {function}("),
            None => format!("struct {name} "),
        };
        assert!(read(file).contains(&definition), "docs/internals/raft.md: {name} is not in {file}");
    }
}

/// Rows of docs/limits.md and docs/internals/memory.md, with the limits in their values, in this order.
const LIMITS: &[(&str, &[usize])] = &[
    ("members", &[quorate_raft::MEMBERS_MAX, quorate_raft::VOTERS_MAX]),
    ("nodes in `peers` of a new cluster", &[limits::REPLICAS_MAX]),
    ("client connections of a node", &[limits::CLIENT_CONNECTIONS_MAX]),
    ("HTTP connections of a node", &[limits::HTTP_CONNECTIONS_MAX]),
    ("rules of all users", &[limits::USERS_BYTES_MAX]),
    ("key", &[limits::KEY_BYTES_MAX]),
    ("value", &[limits::VALUE_BYTES_MAX]),
    (
        "request or transaction",
        &[limits::REQUEST_ROOM_BYTES, limits::REQUEST_VALUES_MAX, limits::COMMAND_BYTES_MAX],
    ),
    ("argument that disconnects the client", &[limits::RESP_SKIPPED_ARGUMENT_BYTES_MAX]),
    ("arguments of a command", &[limits::RESP_ARGUMENTS_MAX]),
    ("keys of `WATCH`, or of a command that combines values or waits", &[limits::KEYS_PER_COMMAND_MAX]),
    (
        "commands and arguments of a transaction",
        &[limits::TRANSACTION_COMMANDS_MAX, limits::TRANSACTION_WORDS_MAX],
    ),
    ("reply", &[limits::REPLY_BYTES_MAX, limits::LOCAL_REPLY_BYTES_MAX]),
    ("keys in the store for `KEYS`, before cluster version 7", &[limits::KEYS_VISITED_MAX]),
    ("pattern of `KEYS` and `SCAN`", &[limits::PATTERN_BYTES_MAX]),
    ("levels of a [JSON document](json.md)", &[limits::JSON_DEPTH_MAX]),
    ("JSON path", &[limits::JSON_PATH_BYTES_MAX, limits::JSON_PATH_DEPTH_MAX]),
    ("regular expression in it", &[limits::JSON_REGEX_SIZE_MAX]),
    (
        "steps of a JSON command",
        &[limits::JSON_STEPS_PER_BYTE, limits::JSON_STEPS_MIN, limits::JSON_STEPS_MAX],
    ),
    ("memory of a JSON command", &[limits::JSON_MEMORY_BYTES_MAX]),
    ("elements of a `RESTORE` payload", &[limits::RESTORED_BYTES_MAX]),
    ("requests and replies of all clients that do not read at present", &[limits::UNREAD_BYTES_MAX]),
    ("buffers that all connections share", &[limits::CLIENTS_BYTES_MAX]),
    ("buffers of an I/O thread, in each direction", &[limits::IO_SHARED_BYTES, limits::IO_WINDOW_BYTES_MIN]),
    ("subscriptions of a node", &[limits::SUBSCRIPTIONS_BYTES_MAX]),
    ("keys that a node tracks for caches", &[limits::TRACKED_BYTES_MAX]),
    ("blocked commands", &[limits::BLOCKING_COMMAND_BYTES_MAX, limits::BLOCKED_BYTES_MAX]),
    ("[shards](shards.md)", &[limits::SHARDS_MAX]),
    ("token of `ONCE`", &[limits::TOKEN_BYTES_MAX]),
    ("tokens and replies of `ONCE`", &[limits::ONCE_BYTES_MAX, limits::TOKEN_SECONDS_MIN]),
    ("older tokens of `ONCE`", &[limits::OLD_TOKENS_BYTES_MAX]),
    ("keys that are tracked for one call of a script", &[limits::SCRIPT_READS_BYTES_MAX]),
    (
        "replies to `ONCE` per user, before cluster version 7",
        &[limits::REPLIES_PER_CLIENT_MAX, limits::REPLY_BYTES_PER_CLIENT_MAX],
    ),
    (
        "replies to `ONCE` in all, before cluster version 7",
        &[limits::CLIENT_SESSIONS_MAX, limits::STORED_REPLY_BYTES_MAX],
    ),
    ("steps of a script", &[limits::SCRIPT_STEPS_MAX]),
    ("memory of a script", &[limits::SCRIPT_MEMORY_BYTES_MAX]),
    ("levels of tables in its reply", &[limits::REPLY_DEPTH_MAX]),
    ("text of an error that it throws", &[limits::SCRIPT_ERROR_BYTES_MAX]),
    ("length of a script or library", &[limits::SCRIPT_BYTES_MAX]),
    ("stored scripts", &[limits::SCRIPTS_BYTES_MAX, limits::UNSHARED_SCRIPTS_MAX]),
    ("stored functions", &[limits::FUNCTIONS_BYTES_MAX]),
    ("request", &[limits::ETCD_REQUEST_BYTES_MAX]),
    ("response to a `Range`", &[limits::ETCD_LIST_BYTES_MAX, limits::ETCD_LIST_KEYS_MAX]),
    ("old values of a deletion", &[limits::ETCD_READ_BYTES_MAX]),
    ("other responses", &[limits::ETCD_RESPONSE_BYTES_MAX]),
    ("levels of nested transactions", &[limits::LIST_DEPTH_MAX - 1]),
    ("history", &[limits::ETCD_HISTORY_CHANGES_MAX, limits::ETCD_HISTORY_BYTES_MAX]),
    ("further history of the last 15 minutes", &[limits::ETCD_RECENT_HISTORY_BYTES_MAX]),
    ("leases", &[limits::ETCD_LEASES_MAX]),
    ("keys in a snapshot", &[limits::ETCD_SNAPSHOT_KEYS_MAX]),
    ("buffers of all etcd connections", &[limits::ETCD_BUFFERS_BYTES_MAX]),
    ("key and value", &[limits::COURSE_KEY_BYTES_MAX, limits::COURSE_VALUE_BYTES_MAX]),
];

/// The numbers in a text such as `10,000 changes and 1.5 MiB`. Sizes are converted to bytes.
fn numbers(text: &str) -> Vec<usize> {
    let text = text.replace(',', "");
    let words: Vec<&str> = text.split_whitespace().chain([""]).collect();
    let number = |pair: &[&str]| {
        let unit = match pair[1] {
            "KiB" => 1 << 10,
            "MiB" => 1 << 20,
            _ => 1,
        };
        let (whole, half) = pair[0].strip_suffix(".5").map_or((pair[0], 0), |whole| (whole, unit / 2));
        Some(whole.parse::<usize>().ok()? * unit + half)
    };
    words.windows(2).filter_map(number).collect()
}

#[test]
fn the_table_of_limits_has_the_values_of_the_code() {
    let page = read("docs/limits.md") + &read("docs/internals/memory.md");
    for (name, expected) in LIMITS {
        let start = format!("| {name} |");
        let value = page.lines().find_map(|line| line.strip_prefix(&start)?.split('|').next());
        assert_eq!(value.map(numbers).as_deref(), Some(*expected), "docs/limits.md: {name}");
    }
}

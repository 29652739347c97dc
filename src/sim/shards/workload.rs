//! The requests of the clients. All keys of a request have the same hash tag.
//!
//! The replies about the keys `v` (a string), `c` (a counter) and `q` (a queue) are checked. The other keys
//! have all types and expiry times, and are compared when they move.

use quorate_base::prng::Prng;
use quorate_commands::{Batch, Invocation};

use super::settings::SetSettings;

/// The user that the clients change.
pub(super) const USER: &str = "guest";

/// The script that the history has as `INCRBY`.
const INCREMENT: &[u8] = b"return redis.call('incrby', KEYS[1], 1)";

/// What matters about a request.
#[derive(Clone, Debug)]
pub(super) enum Kind {
    /// It is part of the history, as these commands.
    Checked(Batch),
    /// It adds its number to the queue.
    Push,
    /// It waits for an element of the queue.
    Pop,
    /// It is generated from the table of commands, and has keys of its own.
    Generated,
    /// It watches a key, reads it, waits, and then replaces it in a transaction.
    Watch,
    /// It adds a key pattern to the user.
    ChangeUser,
    Unchecked,
    /// A command of the operator for this shard. It is never repeated.
    Administration(usize),
}

/// One command, or one transaction.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) tag: usize,
    pub(super) commands: Vec<Vec<Vec<u8>>>,
    pub(super) kind: Kind,
}

impl Request {
    pub(super) fn is_read(&self) -> bool {
        matches!(&self.kind, Kind::Checked(batch) if batch.is_read_only())
    }

    /// Whether it can be sent again although it may have taken effect.
    pub(super) fn is_repeatable(&self) -> bool {
        self.is_read() || self.commands[0][0] == b"once"
    }
}

/// Writes of the keys that are only compared. `@` is the tag, `#` the number of the request, `?` a digit up
/// to 2, and `~` a time to live.
const WRITES: &[&str] = &[
    "set @x? # px ~",
    "set @x? # px ~",
    "set @x? #",
    "del @x?",
    "del @x?",
    "del @w",
    "persist @x?",
    "pexpire @z ~",
    "pexpire @l ~",
    "hset @h f? #",
    "hpexpire @h ~ fields 1 f?",
    "hpexpire @h ~ fields 1 f?",
    "hpersist @h fields 1 f?",
    "hdel @h f?",
    "sadd @s #",
    "spop @s",
    "zadd @z ? #",
    "zpopmin @z",
    "lpush @l #",
    "rpop @l",
    "blmove @m @l left right 0.?5",
    "sort @l alpha limit 0 2 store @m",
    "sunionstore @u @s @u",
    "copy @h @g replace",
    "xadd @t * f #",
    "xreadgroup group g c? block 5? streams @t >",
    "xreadgroup group g c? count 1 streams @t >",
    "xreadgroup count 1 group g streams streams @t >",
    "xreadgroup group g c? streams @t 0",
    "xautoclaim @t g c? 0 0 count 1",
    "xgroup createconsumer @t g d?",
    "xgroup delconsumer @t g c?",
    "xgroup setid @t g 0",
    "xtrim @t maxlen 2",
];

/// The transaction that creates keys of all types.
const FIRST_WRITES: &str = "set @x0 #|set @x1 # px ~|set @x2 # px 900000|hset @h f0 # f1 # f2 #|\
    hpexpire @h 900000 fields 1 f0|sadd @s a b|zadd @z 1 a 2 b|rpush @l a b|xgroup create @t g 0 mkstream|\
    xadd @t * f 1|xadd @t * f 2|xreadgroup group g c0 count 1 streams @t >";

/// Whether an error is a possible result of a request that is not checked: a stream does not exist, or a
/// script uses a key of another shard.
pub(super) fn is_result(error: &str) -> bool {
    ["NOGROUP", "UNBLOCKED", "requires the key to exist", "non local key"].iter().any(|it| error.contains(it))
}

/// The key with this name and hash tag.
pub(super) fn key(tag: usize, name: &str) -> String {
    format!("{{{tag}}}{name}")
}

/// The words of a command; see [`WRITES`].
fn fill(prng: &mut Prng, pattern: &str, tag: usize, number: u64) -> Vec<Vec<u8>> {
    let time_max = prng.pick(&[30, 300, 3_000]);
    let text = pattern.replace('@', &key(tag, "")).replace('#', &number.to_string());
    let text =
        text.replace('?', &prng.below(3).to_string()).replace('~', &(1 + prng.below(time_max)).to_string());
    words(&text)
}

pub(super) fn words(text: &str) -> Vec<Vec<u8>> {
    text.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

fn transaction(inner: impl IntoIterator<Item = Vec<Vec<u8>>>) -> Vec<Vec<Vec<u8>>> {
    [words("multi")].into_iter().chain(inner).chain([words("exec")]).collect()
}

/// The first request for a tag.
pub(super) fn first_request(prng: &mut Prng, settings: &SetSettings, tag: usize, number: u64) -> Request {
    let mut commands: Vec<_> = FIRST_WRITES.split('|').map(|it| fill(prng, it, tag, number)).collect();
    if settings.has_large_collections {
        let (command, prefix) =
            prng.pick(&[("rpush @l", ""), ("sadd @s", ""), ("zadd @z", "1 "), ("hset @h", "")]);
        // A set or hash with more than 512 elements has another form. A hash needs two words for each.
        let (count, width) = if settings.work_max >= 600 && prng.chance(400) { (530, 4) } else { (80, 40) };
        let count = if command.starts_with("hset") { 2 * count } else { count };
        let elements = (0..count).map(|element| format!(" {prefix}{element:x<width$}"));
        commands.push(fill(prng, &elements.fold(command.to_owned(), |all, it| all + &it), tag, number));
    }
    Request { tag, commands: transaction(commands), kind: Kind::Unchecked }
}

/// A command of a log entry as it is in the history, if it writes a string or a counter.
pub(super) fn as_checked(invocation: &Invocation<'_>) -> Option<Batch> {
    if let Some(commands) = invocation.transaction() {
        let mut inner = Batch::default();
        for command in commands {
            inner.append(&as_checked(&command)?);
        }
        return quorate_commands::transaction(&[], &inner).ok();
    }
    match &crate::workload::requests::words(invocation)[..] {
        [b"eval", INCREMENT, _, key] => Some(Batch::one(&[b"incrby", *key, b"1"])),
        words @ [b"set" | b"append" | b"incrby", [.., b'}', b'v' | b'c'], _] => Some(Batch::one(words)),
        _ => None,
    }
}

/// An increment of the counter.
pub(super) fn write_request(tag: usize) -> Request {
    let command = words(&format!("incrby {} 1", key(tag, "c")));
    Request { tag, kind: Kind::Checked(Batch::one(&command)), commands: vec![command] }
}

/// A read of the string and the counter.
pub(super) fn read_request(tag: usize) -> Request {
    let command = words(&format!("mget {} {}", key(tag, "v"), key(tag, "c")));
    Request { tag, kind: Kind::Checked(Batch::one(&command)), commands: vec![command] }
}

pub(super) fn random_request(prng: &mut Prng, settings: &SetSettings, number: u64) -> Request {
    let (tag, choice, write) = (prng.place(settings.tags), prng.below(16), prng.pick(WRITES));
    let has_token = prng.chance(600);
    let mut fill = |pattern: &str| fill(prng, pattern, tag, number);
    let plain = |commands, kind| Request { tag, commands, kind };
    let checked = |command: Vec<Vec<u8>>| (Kind::Checked(Batch::one(&command)), command);
    let (kind, command) = match choice {
        0 => return read_request(tag),
        10 if has_token => {
            let before = ["watch @w", "get @w", "blpop @none 0.?5"].map(&mut fill);
            return plain(
                before.into_iter().chain(transaction([fill("set @w # get")])).collect(),
                Kind::Watch,
            );
        }
        11 | 12 if settings.changes_user => return Request { tag, ..change_of_user(number) },
        13 if settings.has_large_values => (Kind::Unchecked, fill("setrange @x0 1100000 #")),
        1 | 2 => checked(fill("get @v")),
        3 => checked(fill("set @v #;")),
        4 => checked(fill("append @v #;")),
        5 if settings.has_scripts => {
            let script = INCREMENT.to_vec();
            (checked(fill("incrby @c 1")).0, [words("eval"), vec![script], fill("1 @c")].concat())
        }
        5 | 6 => checked(fill("incrby @c 1")),
        7 => {
            let inner = [fill("set @v #;"), fill("incrby @c 2")];
            let mut batch = Batch::default();
            inner.iter().for_each(|command| batch.add(command));
            let kind = Kind::Checked(quorate_commands::transaction(&[], &batch).expect("it is short"));
            return Request { tag, commands: transaction(inner), kind };
        }
        15 if settings.has_scripts => {
            // A script may use keys that it has not declared, if its shard serves them.
            let script = b"return redis.call('set', ARGV[1], 1)".to_vec();
            let command = [words("eval"), vec![script], fill("0 @x?")].concat();
            return Request { tag, commands: vec![command], kind: Kind::Unchecked };
        }
        8 => (Kind::Push, fill("rpush @q #")),
        9 => (Kind::Pop, fill("blpop @q 0.?5")),
        _ => (Kind::Unchecked, fill(write)),
    };
    let mut request = Request { tag, commands: vec![command], kind };
    let may_block = request.commands[0].iter().any(|word| word.starts_with(b"bl"));
    if has_token && !request.is_read() && !may_block {
        request.commands[0].splice(..0, fill("once #"));
    }
    request
}

/// Adds a key pattern with the number of the request to the user.
pub(super) fn change_of_user(number: u64) -> Request {
    let commands = vec![words(&format!("acl setuser {USER} ~p{number}"))];
    Request { tag: 0, commands, kind: Kind::ChangeUser }
}

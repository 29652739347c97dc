//! Scripts and functions that clients call.
//!
//! Each script is generated together with the plain commands that it executes. The oracle and the
//! linearizability checker only know these commands, and so check the effects of scripts without an
//! interpreter.

use std::sync::LazyLock;

use quorate_base::hexadecimal;
use quorate_base::limits::{SCAN_VISITED_MAX, SCRIPT_STEPS_MAX_V5};
use quorate_base::prng::Prng;
use quorate_commands::{Batch, Invocation, Update};
use quorate_store::scripts::ScriptHash;
use quorate_store::{Store, SupportedVersions, Value};
use ring::digest;

use super::requests::EXPIRING;

/// What a script does besides executing its commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Behaviour {
    /// Nothing. It returns the replies.
    Completes,
    /// It only executes the first command if that returns an odd number.
    StopsIfOdd,
    /// Then it executes a command that fails.
    Fails,
    /// Then it exceeds its steps, so its changes are undone.
    ExceedsSteps,
    /// Then it exceeds its memory, so its changes are undone.
    ExceedsMemory,
    /// Before, it collects everything that could differ between nodes: the order of a table, the time and a
    /// random number. Its command writes them.
    Observes,
    /// Before, it works with tables whose keys are difficult for an interpreter, and checks the results.
    UsesTables,
    /// Then it uses almost all of its steps, or a few too many. That depends on the length of its last word.
    NearsStepLimit,
}

/// A script, which is also a function of the library.
#[derive(Debug)]
pub(crate) struct Script {
    /// The commands that it executes. `$1` stands for its first word.
    commands: &'static [&'static [&'static str]],
    pub(crate) behaviour: Behaviour,
    /// In Lua.
    pub(crate) text: String,
    /// The SHA-1 hash of the text.
    pub(crate) digest: ScriptHash,
    /// The hash as clients send it.
    pub(crate) hash: String,
    /// Its name in the library.
    pub(crate) function: String,
}

/// All scripts. Their words are the names of a string, a counter, a list and a key with an expiry time,
/// and a value that begins with the number of the request.
pub(crate) static SCRIPTS: LazyLock<Vec<Script>> = LazyLock::new(|| {
    let scripts: [(&'static [&'static [&'static str]], Behaviour); 12] = [
        (&[&["set", "$1", "$5"], &["incrby", "$2", "2"], &["get", "$1"]], Behaviour::Completes),
        (&[&["get", "$1"], &["get", "$2"]], Behaviour::Completes),
        (&[&["rpush", "$3", "$5"]], Behaviour::Completes),
        (&[&["rpush", "$3", "$5"], &["lpop", "$3"]], Behaviour::Completes),
        (&[&["get", "$2"], &["incrby", "$2", "1"]], Behaviour::StopsIfOdd),
        (&[&["set", "$1", "$5"]], Behaviour::Fails),
        (&[&["set", "$1", "$5"], &["rpush", "$3", "$5"]], Behaviour::ExceedsSteps),
        (&[&["rpush", "$3", "$5"], &["incrby", "$2", "1"]], Behaviour::ExceedsMemory),
        (&[&["set", "$4", "$6"]], Behaviour::Observes),
        // If the memory is full, it may begin, and so must be able to end.
        (&[&["lpop", "$3"], &["rpush", "$3", "$5"]], Behaviour::Completes),
        (&[&["incrby", "$2", "1"]], Behaviour::UsesTables),
        (&[&["rpush", "$3", "$5"]], Behaviour::NearsStepLimit),
    ];
    (0..)
        .zip(scripts)
        .map(|(number, (commands, behaviour))| Script::new(number, commands, behaviour))
        .collect()
});

/// The place of the script in [`SCRIPTS`] that executes several writes.
const WRITING: usize = 0;
/// The place of the script in [`SCRIPTS`] that only reads.
const READING: usize = 1;
/// The place of the script in [`SCRIPTS`] that takes an element before it needs memory.
pub(crate) const TAKING: usize = 9;

/// Lua code that builds a table with the keys that a search for its length tries, and then one with many keys
/// of two kinds, of which it removes some.
const USE_TABLES: &str = "local n, s, a, c = tonumber(string.match(w[5], '%d+')), '', {}, 0 \
    for i = 0, n % 70 do s = s .. '[2^' .. i .. ']=1,' end \
    local t = loadstring('return {' .. s .. '}')() local l = #t assert(t[l] and not t[l + 1]) \
    for i = 1, 60 do a[i], a['k' .. i] = i * n % 61, i end \
    table.sort(a) for i = 2, 60 do assert(a[i - 1] <= a[i]) end \
    for k in pairs(a) do if type(k) == 'number' and k % 3 == 0 then a[k] = nil end end \
    for _ in pairs(a) do c = c + 1 end assert(c == 100) ";

/// The length of the last word with which [`Behaviour::NearsStepLimit`] reaches its limit.
const LIMITING_LENGTH: usize = 60;

/// The library with a function for each script.
pub(crate) static LIBRARY: LazyLock<String> = LazyLock::new(|| {
    let functions = SCRIPTS.iter().map(|Script { function, text, .. }| {
        format!("redis.register_function('{function}', function(KEYS, ARGV) {text} end) ")
    });
    format!("#!lua name={LIBRARY_NAME}\n{}", functions.collect::<String>())
});

pub(crate) const LIBRARY_NAME: &str = "simulated";

/// The number of keys among the words of a script.
const KEYS: usize = 4;

impl Script {
    /// Generates the Lua text that executes `commands` with this behaviour. In the text, `w` holds the keys
    /// and arguments of the call, and `r` the replies. `number` makes the name of the function unique.
    fn new(number: u8, commands: &'static [&'static [&'static str]], behaviour: Behaviour) -> Script {
        let mut text = "local w, r = {}, {} for _, list in ipairs({KEYS, ARGV}) do \
                        for _, word in ipairs(list) do w[#w + 1] = word end end "
            .to_owned();
        if behaviour == Behaviour::UsesTables {
            text += USE_TABLES;
        }
        if behaviour == Behaviour::Observes {
            text += "w[6] = '' for name in pairs({a = 1, b = 2, c = 3, d = 4}) do w[6] = w[6] .. name end \
                     w[6] = w[6] .. table.concat(redis.call('time')) .. math.random(1000000) ";
        }
        for (place, command) in (1..).zip(commands) {
            let words = command.iter().map(|word| match word.strip_prefix('$') {
                Some(index) => format!("w[{index}]"),
                None => format!("'{word}'"),
            });
            if behaviour == Behaviour::StopsIfOdd && place == 2 {
                text += "if tonumber(r[1] or 0) % 2 == 1 then return r end ";
            }
            text += &format!("r[{place}] = redis.call({}) ", words.collect::<Vec<_>>().join(", "));
        }
        if behaviour == Behaviour::NearsStepLimit {
            text = with_almost_all_steps(&text);
        }
        text += match behaviour {
            Behaviour::Fails => "redis.call('incrby', w[1], 'x') ",
            // Both reach their limit at once, so that they need little time.
            Behaviour::ExceedsSteps => "table.insert({}, -2000000000, 1) ",
            Behaviour::ExceedsMemory => "string.rep('x', 2000000000) ",
            _ => "",
        };
        text += "return r";
        let digest = digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, text.as_bytes());
        let digest: ScriptHash = digest.as_ref().try_into().expect("a SHA-1 hash has 20 bytes");
        let hash = hexadecimal::encode(&digest);
        Script { commands, behaviour, text, digest, hash, function: format!("call{number}") }
    }
}

/// Extends the Lua text for `Behaviour::NearsStepLimit`. Adds calls of SSCAN, which count many steps and need
/// little time, until almost all steps are used. Then adds a loop over the length of the last word of the
/// call, which decides whether the script exceeds the limit.
fn with_almost_all_steps(text: &str) -> String {
    let with_scans = |calls: usize, visited: usize| {
        format!(
            "{text}for _ = 1, {calls} do redis.call('sscan', 'none', 0, 'count', {SCAN_VISITED_MAX}) end \
             redis.call('sscan', 'none', 0, 'count', {visited}) for _ = 1, #w[5] do end "
        )
    };
    let steps = |calls: usize, visited: usize| {
        let (mut store, word) = (Store::default(), "x".repeat(LIMITING_LENGTH));
        store.activate(SupportedVersions::default().latest);
        let call = Batch::one(&["eval", &with_scans(calls, visited), "0", "v0", "c0", "l0", "f0", &word]);
        quorate_commands::apply(&mut store, &Update { commands: call.commands(), ..Update::default() });
        usize::try_from(store.interpreter().steps()).expect("the limit is lower")
    };
    // How many steps it needs without the calls, for each of them, and for each key that a call may visit.
    let fixed = steps(0, 1);
    let (of_call, of_visited) = (steps(1, 1) - fixed, (steps(0, 101) - fixed) / 100);
    let left = SCRIPT_STEPS_MAX_V5 - fixed;
    with_scans(left / of_call, 1 + left % of_call / of_visited)
}

/// A random request for the scripts: usually a call. There are `keys` keys of each type.
pub(crate) fn random_request(prng: &mut Prng, number: u64, keys: u64) -> Batch {
    let script = &SCRIPTS[prng.place(SCRIPTS.len())];
    // This script takes longer than the others.
    let is_slow = script.behaviour == Behaviour::NearsStepLimit;
    let script = if is_slow && prng.chance(800) { &SCRIPTS[TAKING] } else { script };
    match prng.below(40) {
        0 => Batch::one(&["script|flush", "SYNC"]),
        1 => Batch::one(&["function|flush", "SYNC"]),
        2 | 3 => Batch::one(&["script|load", &script.text]),
        4 | 5 => Batch::one(&["script|exists", &script.hash]),
        6..10 => Batch::one(&["function|load", "REPLACE", &LIBRARY]),
        kind => {
            let (command, name) = match kind % 5 {
                0 => ("fcall", &script.function),
                1 | 2 => ("evalsha", &script.hash),
                _ => ("eval", &script.text),
            };
            random_call(prng, command, name, number, keys)
        }
    }
}

/// A call of the script that only reads.
pub(crate) fn random_read(prng: &mut Prng, number: u64, keys: u64) -> Batch {
    let Script { text, hash, .. } = &SCRIPTS[READING];
    let (command, name) =
        prng.pick(&[("eval", text), ("eval_ro", text), ("evalsha", hash), ("evalsha_ro", hash)]);
    random_call(prng, command, name, number, keys)
}

/// Adds a call of a script that writes to the commands of a transaction.
pub(crate) fn add_call(prng: &mut Prng, transaction: &mut Batch, number: u64, keys: u64) {
    let call = random_call(prng, "eval", &SCRIPTS[WRITING].text, number, keys);
    transaction.append(&call);
}

/// A call with random keys of the kinds that `SCRIPTS` expects. `name` is the text or the hash of a script,
/// or the name of a function, as `command` needs it. `number` is that of the request.
fn random_call(prng: &mut Prng, command: &str, name: &str, number: u64, keys: u64) -> Batch {
    let mut key = |letter: char| format!("{letter}{}", prng.below(keys));
    let mut words = ['v', 'c', 'l', char::from(EXPIRING)].map(&mut key).to_vec();
    // With ONCE and its token, a call has ten words: the limit for clients whose AUTH has failed.
    words.push(format!("{number};{}", "x".repeat(prng.place(120))));
    // Scripts can use keys that the call does not name. Then only the script itself checks permissions.
    let count = prng.pick(&[0, KEYS]).to_string();
    let head = [command, name, &count].map(str::to_owned);
    Batch::one(&[&head[..], &words].concat())
}

/// Whether a request needs the permission for keys, which the administrator grants and revokes. Only the
/// subcommands of `SCRIPT` and `FUNCTION` do not.
pub(crate) fn needs_keys(batch: &Batch) -> bool {
    let is_about_scripts =
        |name: &str| ["script|", "function|"].iter().any(|container| name.starts_with(container));
    !batch.commands().all(|invocation| is_about_scripts(invocation.command.name))
}

/// A call of a script or function.
pub(crate) struct ScriptCall<'a> {
    pub(crate) script: &'static Script,
    /// The hash of the script, or the name of the function.
    pub(crate) name: &'static str,
    /// Whether the text is not part of the call, so that it must have been stored before.
    pub(crate) needs_stored: bool,
    /// Whether the call names the keys.
    pub(crate) has_keys: bool,
    words: Vec<&'a [u8]>,
}

impl<'a> ScriptCall<'a> {
    /// `None` if this is another command.
    pub(crate) fn of(invocation: &'a Invocation<'_>) -> Option<ScriptCall<'a>> {
        let find = |name: fn(&Script) -> &str| {
            let wanted = invocation.arguments()[0];
            SCRIPTS.iter().find(|script| name(script).as_bytes() == wanted)
        };
        let (script, is_function, needs_stored) = match invocation.command.name {
            "eval" | "eval_ro" => (find(|script| &script.text)?, false, false),
            "evalsha" | "evalsha_ro" => (find(|script| &script.hash)?, false, true),
            "fcall" => (find(|script| &script.function)?, true, true),
            _ => return None,
        };
        let name = if is_function { &script.function } else { &script.hash };
        let arguments = invocation.arguments();
        let (has_keys, words) = (arguments[1] != b"0", arguments.iter().skip(2).copied().collect());
        Some(ScriptCall { script, name, needs_stored, has_keys, words })
    }

    /// The names of the string, the counter and the list that it may change.
    pub(crate) fn keys(&self) -> &[&'a [u8]] {
        &self.words[..KEYS - 1]
    }

    /// The first `count` commands that the script executes.
    pub(crate) fn commands(&self, count: usize) -> Batch {
        let mut batch = Batch::default();
        for command in self.script.commands.iter().take(count) {
            let words = command.iter().map(|word| match word.strip_prefix('$') {
                Some(index) => {
                    let index: usize = index.parse().expect("the number of a word follows");
                    self.words.get(index - 1).copied().unwrap_or_default()
                }
                None => word.as_bytes(),
            });
            batch.add(&words.collect::<Vec<_>>());
        }
        batch
    }

    /// All commands that the script executes.
    pub(crate) fn all_commands(&self) -> Batch {
        self.commands(usize::MAX)
    }

    /// A transaction that has the same effect as this call had with `reply`, and its reply. The
    /// linearizability checker gets it instead of the script. `None` if the call has failed without an
    /// effect.
    pub(crate) fn as_transaction(&self, reply: &Value) -> Option<(Batch, Value)> {
        let replies = match reply {
            Value::Array(replies) => replies.clone(),
            Value::Error(text) if self.script.behaviour == Behaviour::Fails && text.contains("integer") => {
                vec![Value::Okay]
            }
            _ => return None,
        };
        let commands = self.commands(replies.len());
        Some((quorate_commands::transaction(&[], &commands).expect("few commands"), Value::Array(replies)))
    }

    /// The reply if a command fails with this error.
    pub(crate) fn failure(&self, error: &str) -> Value {
        // In the library, the functions are in the second line.
        let place = if self.is_function() { "user_function:2" } else { "user_script:1" };
        Value::Error(format!("{error} script: {}, on @{place}.", self.name).into())
    }

    /// The reply if it exceeds a limit, such as `many steps`.
    pub(crate) fn stopped(&self, limit: &str) -> Value {
        let text = "ERR nothing was done: the script was stopped, because it needs too";
        Value::Error(format!("{text} {limit}. script: {}.", self.name).into())
    }

    /// The reply if the script needs more memory than its log entry may use.
    pub(crate) fn stopped_by_room(&self) -> Value {
        let text = "OOM nothing was done: the script was stopped, because it needs more memory than is left";
        Value::Error(format!("{text}. script: {}.", self.name).into())
    }

    /// The reply if the script or function is not stored.
    pub(crate) fn missing(&self) -> Value {
        let text = if self.is_function() {
            "ERR Function not found"
        } else {
            "NOSCRIPT No matching script. Please use EVAL."
        };
        Value::Error(text.into())
    }

    pub(crate) fn is_function(&self) -> bool {
        self.name == self.script.function
    }
}

/// Whether an error is the result of a script, and not of the cluster. A client passes such an error to the
/// oracle like any other reply, and does not retry.
pub(crate) fn is_result(error: &str) -> bool {
    let starts = ["NOSCRIPT", "ERR Function not found", "ERR Error registering functions"];
    error.contains(" script: ") || starts.iter().any(|start| error.starts_with(start))
}

//! The functions of the table `redis`, and the commands of scripts.

use std::borrow::Cow;

use quorate_base::hexadecimal;
use quorate_base::limits::COMMAND_BYTES_MAX;
use quorate_lua as lua;
use quorate_lua::{Arguments, Error, Host, LimitError, Machine, Name, format_general};
use quorate_store::{ClusterVersion, Database, Rule, ScriptTime, Store, Value, indexes};
use quorate_wire::resp::number::format_double;
use smallvec::SmallVec;

use super::registry::{Registered, Registry};
use super::values::{ReplyForm, error_table, to_script, with_field};
use super::{hash_of, work};
use crate::acl::missing::is_missing;
use crate::admin::server::Wait;
use crate::arguments::{Words, to_database, to_option};
use crate::batch::mark::Mark;
use crate::error::CommandError;
use crate::execute;
use crate::execute::checks::{check_permission, check_version, unknown_in_script};
use crate::execute::limits::is_limit;
use crate::invocation::Invocation;
use crate::keyspace::searches;
use crate::keyspace::sorted_set::geo::{
    GEORADIUS_STORE, {self},
};
use crate::keyspace::streams::has_block_option;
use crate::limits::allowance::Held;
use crate::scripts::renamed::original_name;
use crate::scripts::shebang::ALLOW_OOM;
use crate::spec::{Command, Flags, Outcome, Special};
use crate::table::{find_any_arity, find_name};

/// The version of Redis that scripts find. A change needs a new cluster version.
const REDIS_VERSION: (u8, u8, u8) = (7, 4, 0);

/// The same in cluster version 5.
const REDIS_VERSION_5: (u8, u8, u8) = (7, 0, 15);

/// `os.clock` counts this time for each step, so that it is equal on all nodes.
const STEP_SECONDS: f64 = 1e-8;

/// How a script uses the store.
pub(super) enum Access<'a> {
    /// Through the log.
    Write(&'a mut Store),
    /// On the leader.
    Read(&'a Store),
}

impl Access<'_> {
    pub(super) fn store(&self) -> &Store {
        match self {
            Access::Write(store) => store,
            Access::Read(store) => store,
        }
    }
}

/// The functions that scripts call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HostFunction {
    Call,
    ProtectedCall,
    Log,
    Sha1Hex,
    ErrorReply,
    StatusReply,
    SetResp,
    /// Functions that have no effect here, and return `true`.
    Accept,
    /// Functions that have no effect here, and return nothing.
    Ignore,
    AclCheck,
    RegisterFunction,
    MissingGlobal,
    Clock,
}

impl HostFunction {
    const ALL: [HostFunction; 13] = [
        Self::Call,
        Self::ProtectedCall,
        Self::Log,
        Self::Sha1Hex,
        Self::ErrorReply,
        Self::StatusReply,
        Self::SetResp,
        Self::Accept,
        Self::Ignore,
        Self::AclCheck,
        Self::RegisterFunction,
        Self::MissingGlobal,
        Self::Clock,
    ];
}

/// Adds the table `redis`, which is also called `server`, and from cluster version 6 on the table `os`.
pub(super) fn add_redis(machine: &mut Machine, cluster: ClusterVersion) {
    let (globals, redis) = (machine.globals(), machine.heap.table(0, 32));
    let functions = [
        ("call", HostFunction::Call),
        ("pcall", HostFunction::ProtectedCall),
        ("log", HostFunction::Log),
        ("sha1hex", HostFunction::Sha1Hex),
        ("error_reply", HostFunction::ErrorReply),
        ("status_reply", HostFunction::StatusReply),
        ("setresp", HostFunction::SetResp),
        ("replicate_commands", HostFunction::Accept),
        ("set_repl", HostFunction::Ignore),
        ("breakpoint", HostFunction::Ignore),
        ("debug", HostFunction::Ignore),
        ("acl_check_cmd", HostFunction::AclCheck),
        ("register_function", HostFunction::RegisterFunction),
    ];
    machine.add_host_functions(redis, &functions.map(|(name, function)| (name, function as u16)));
    let (major, minor, patch) =
        if cluster.has(Rule::Redis8Scripts) { REDIS_VERSION } else { REDIS_VERSION_5 };
    let number = f64::from(u32::from_be_bytes([0, major, minor, patch]));
    for (name, value) in [
        ("LOG_DEBUG", 0.0),
        ("LOG_VERBOSE", 1.0),
        ("LOG_NOTICE", 2.0),
        ("LOG_WARNING", 3.0),
        ("REPL_NONE", 0.0),
        ("REPL_AOF", 1.0),
        ("REPL_SLAVE", 2.0),
        ("REPL_REPLICA", 2.0),
        ("REPL_ALL", 3.0),
        ("REDIS_VERSION_NUM", number),
    ] {
        machine.set_field(redis, name, lua::Value::Number(value));
    }
    let version = machine.name(&format!("{major}.{minor}.{patch}"));
    machine.set_field(redis, "REDIS_VERSION", version);
    machine.set_field(globals, "redis", lua::Value::Table(redis));
    machine.set_field(globals, "server", lua::Value::Table(redis));
    if cluster.has(Rule::Redis8Scripts) {
        let os = machine.add_library("os", &[]);
        machine.add_host_functions(os, &[("clock", HostFunction::Clock as u16)]);
    }
}

/// What a script can use.
pub(super) struct ScriptHost<'a, 'b> {
    access: &'a mut Access<'b>,
    /// The command that runs the script.
    script: &'a Invocation<'a>,
    database: Database,
    is_resp3: bool,
    is_readonly: bool,
    /// Whether commands may need more memory. After its first write, a script may finish its work even if the
    /// memory is full, as in Redis: a value that it has removed from one key can still be added to another.
    /// The room of its log entry still limits it.
    may_grow: bool,
    /// Whether the script has the flag `allow-oom`.
    allows_oom: bool,
    /// The steps of the latest command.
    work: usize,
    /// The steps that were left at the first call of `os.clock`.
    clock_start: Option<usize>,
    /// Whether the script has called TIME.
    has_time: bool,
    /// Whether the script has executed a command that writes, or would have.
    pub(super) attempted_write: bool,
    /// The functions of the library that is being loaded. `None` unless a library is loaded.
    pub(super) registry: Option<Registry>,
    /// Whether the script has called `redis.acl_check_cmd`.
    pub(super) has_checked_permission: bool,
    /// The error of a command that has reached a limit, and so has stopped the script.
    pub(super) limit_error: Option<CommandError>,
}

impl<'a, 'b> ScriptHost<'a, 'b> {
    /// `flags`: those of the function, or from the shebang line of the script, such as `ALLOW_OOM`.
    pub(super) fn new(
        access: &'a mut Access<'b>,
        script: &'a Invocation<'a>,
        is_readonly: bool,
        flags: Option<u8>,
    ) -> ScriptHost<'a, 'b> {
        let allows_oom = flags.is_some_and(|flags| flags & ALLOW_OOM != 0);
        ScriptHost {
            access,
            script,
            database: script.database,
            is_resp3: false,
            is_readonly,
            may_grow: !script.is_memory_full || allows_oom,
            allows_oom,
            work: 0,
            clock_start: None,
            has_time: false,
            attempted_write: false,
            registry: None,
            has_checked_permission: false,
            limit_error: None,
        }
    }

    /// Executes a command, and returns its reply. `steps`: how many steps the script has left.
    fn execute(&mut self, words: &[&[u8]], steps: usize) -> Outcome {
        self.work = 0;
        if let (Some(Mark::Renamed(names, _)), [called, arguments @ ..]) = (self.script.mark(), words) {
            let name = original_name(names, called).ok_or_else(unknown_in_script)?;
            return self.execute_original(&[&[name], arguments].concat(), steps);
        }
        self.execute_original(words, steps)
    }

    /// Executes a command by its name in the table.
    fn execute_original(&mut self, words: &[&[u8]], steps: usize) -> Outcome {
        let command = find(self.access.store(), words)?;
        if !command.flags.has(Flags::ADMIN) && !command.flags.has(Flags::NOSCRIPT) {
            let calls = &self.access.store().interpreter().calls;
            calls.count(command.row);
            calls.record(self.database, words);
        }
        let arguments = command.arguments(words);
        let storing = geo::storing(command, arguments);
        let (command, arguments) = match &storing {
            Some(arguments) => (find_name(GEORADIUS_STORE).expect("it is in the table"), &**arguments),
            None => (command, arguments),
        };
        if let Some(reply) = command.properties.in_script {
            if command.name == "time" {
                self.take_time();
            }
            return Ok(reply(self.access.store(), arguments));
        }
        let version = self.access.store().version();
        let has_all_commands = version.has(Rule::Redis8Scripts);
        if command.is(Special::Wait) && has_all_commands {
            // No node has the writes of the script before it ends.
            return Wait::parse(command, arguments).map(|wait| wait.reply(false, 0));
        }
        if command.is(Special::Select) {
            // A rule such as `+select|0` restricts a user to some databases.
            if version.has(Rule::DatabasePermissions) {
                let invocation = Invocation::in_script(self.script, command, self.database, arguments);
                check_permission(self.access.store(), &invocation)?;
            }
            self.database = to_database(arguments[0])?;
            return Ok(Value::Okay);
        }
        // Commands such as BLPOP do not wait in a script. Cluster version 5 rejects most of them.
        let was_forbidden = !has_all_commands && command.flags.has(Flags::NOSCRIPT_IN_REDIS_7);
        if command.flags.has(Flags::NOSCRIPT) || was_forbidden || !uses_store(command, version) {
            return Err(not_allowed());
        }
        if !has_all_commands && has_block_option(command, arguments, version) {
            let name = String::from_utf8_lossy(words[0]);
            let text = format!("{name} command is not allowed with BLOCK option from scripts");
            return Err(CommandError::new(&text));
        }
        if words.iter().map(|word| word.len()).fold(0, usize::saturating_add) > COMMAND_BYTES_MAX {
            return Err(CommandError::new("command exceeds maximum allowed size"));
        }
        let mut invocation = Invocation::in_script(self.script, command, self.database, arguments);
        invocation.is_memory_full = !self.may_grow;
        invocation.reply_bytes_max = execute::room::script_reply_bytes_max(self.access.store());
        if command.is_write() {
            self.attempted_write = true;
            if self.is_readonly {
                // As in Redis, a missing permission is reported first.
                check_permission(self.access.store(), &invocation)?;
                return Err(CommandError::new("Write commands are not allowed from read-only scripts."));
            }
            self.may_grow |= !command.flags.has(Flags::DENYOOM);
        }
        self.run(&invocation, steps)
    }

    /// Gives a call in the log its own time, which is then the same until the script ends.
    fn take_time(&mut self) {
        if let (Access::Write(store), false) = (&mut self.access, self.has_time) {
            ScriptTime::advance(store);
        }
        self.has_time = true;
    }

    /// Executes a command that the script may call, and records its work.
    fn run(&mut self, invocation: &Invocation<'_>, steps: usize) -> Outcome {
        self.work = work::of_command(self.access.store(), invocation);
        if self.work > steps {
            // The caller counts the work, and so stops the script.
            return Ok(Value::Nil);
        }
        // Forget the searches of earlier commands.
        searches::take_steps();
        let outcome = match (&mut self.access, invocation.command.properties.from_subscribers) {
            (access, Some(reply)) => check_permission(access.store(), invocation)
                .and_then(|()| reply(access.store(), &invocation.words)),
            (Access::Write(store), None) => {
                let before = store.databases().counted_bytes();
                store.change_room_usage(|usage| usage.ignores_maxmemory = self.allows_oom);
                let index_steps_before = indexes::steps(store);
                let outcome = execute::execute(store, invocation);
                let steps =
                    work::of_memory_change(store.version(), before, store.databases().counted_bytes());
                let index_steps = indexes::steps(store).saturating_sub(index_steps_before);
                self.work = self.work.saturating_add(steps).saturating_add(index_steps);
                outcome
            }
            (Access::Read(store), None) => match execute::read(store, invocation) {
                Value::Error(text) => Err(CommandError(text)),
                value => Ok(value),
            },
        };
        if self.access.store().version().has(Rule::StepsFollowWork) {
            self.work = self.work.saturating_add(searches::take_steps());
        }
        outcome
    }

    /// `os.clock()`: the seconds since its first call. `steps`: how many steps the script has left.
    fn clock(&mut self, steps: usize) -> lua::Value {
        lua::Value::Number(self.clock_start.get_or_insert(steps).saturating_sub(steps) as f64 * STEP_SECONDS)
    }

    /// `redis.call(command, ...)`
    fn call_command(&mut self, machine: &mut Machine, arguments: Arguments) -> Result<lua::Value, Error> {
        let string = |index| match machine.argument(arguments, index) {
            lua::Value::String(id) => Some(machine.heap.bytes_of(id)),
            _ => None,
        };
        let values = Held::new(machine.memory());
        // Usually no argument has to be converted.
        let outcome = if !arguments.is_empty() && (0..arguments.len()).all(|index| string(index).is_some()) {
            let words = (0..arguments.len()).map(|index| string(index).unwrap_or_default());
            self.execute(&Words::new(words), machine.steps())
        } else {
            for index in 0..arguments.len() {
                if let lua::Value::Number(number) = machine.argument(arguments, index) {
                    machine.charge(lua::conversion_steps(number))?;
                }
            }
            let converted = words(machine, arguments, self.access.store().version());
            match converted
                .map(|words| self.execute(&Words::new(words.iter().map(|word| &**word)), machine.steps()))
            {
                Ok(outcome) => outcome,
                Err(CommandError(error)) => {
                    return Ok(lua::Value::Table(error_table(machine, &error)));
                }
            }
        };
        drop(values);
        if self.attempted_write {
            machine.set_free_memory(execute::room::free_bytes(self.access.store()));
        }
        if execute::room::is_exceeded(self.access.store()) {
            return Err(Error::Limit(LimitError::Memory));
        }
        if outcome.as_ref().is_err_and(is_limit) && self.access.store().version().has(Rule::WholeTransactions)
        {
            machine.charge(self.work)?;
            // No `pcall` catches this.
            self.limit_error = outcome.err();
            return Err(Error::Limit(LimitError::Memory));
        }
        let reply = outcome.unwrap_or_else(Value::from);
        let version = self.access.store().version();
        machine.charge(self.work.saturating_add(work::of_reply(version, &reply)))?;
        to_script(machine, &reply, ReplyForm { is_resp3: self.is_resp3, version })
    }

    /// `redis.acl_check_cmd(command, ...)`
    fn check_permission(&self, machine: &Machine, arguments: Arguments) -> Result<bool, Error> {
        let words = words(machine, arguments, self.access.store().version())
            .map_err(|CommandError(error)| Error::new(error.strip_prefix("ERR ").unwrap_or(&error)))?;
        let invalid = || Error::new("Invalid command passed to redis.acl_check_cmd()");
        let mut words: Vec<&[u8]> = words.iter().map(|word| &**word).collect();
        if let (Some(Mark::Renamed(names, _)), Some(name)) = (self.script.mark(), words.first_mut()) {
            *name = original_name(names, name).ok_or_else(invalid)?;
        }
        let words = Words::new(words.into_iter());
        let command = find_active(self.access.store(), &words).map_err(|_| invalid())?;
        let is_checked =
            command.is(Special::Select) && self.access.store().version().has(Rule::DatabasePermissions);
        if !uses_store(command, self.access.store().version()) && !is_checked {
            return Ok(true);
        }
        let invocation =
            Invocation::in_script(self.script, command, self.database, command.arguments(&words));
        Ok(check_permission(self.access.store(), &invocation).is_ok())
    }
}

/// Whether a command gets its reply from the store if a script calls it.
fn uses_store(command: &Command, version: ClusterVersion) -> bool {
    command.uses_store()
        || command.properties.from_subscribers.is_some() && version.has(Rule::SubscriberCounts)
}

/// Finds a command of the active cluster version. The version is checked before the number of arguments, so
/// that a newer command gets the same error as on a node of an earlier release.
fn find_active(store: &Store, words: &[&[u8]]) -> Result<&'static Command, CommandError> {
    let command = find_any_arity(words).map_err(|_| unknown_in_script())?;
    check_version(store, command).map(|()| command)
}

/// Finds a command for a script. The texts of errors are those of Redis.
fn find(store: &Store, words: &[&[u8]]) -> Result<&'static Command, CommandError> {
    let command = find_active(store, words).map_err(|error| {
        let is_known = store.version().has(Rule::Redis8Scripts) && administers_redis_cluster(words);
        if is_known { not_allowed() } else { error }
    })?;
    if command.accepts(words.len()) {
        Ok(command)
    } else {
        Err(CommandError::new("Wrong number of args calling Redis command from script"))
    }
}

/// Whether a request is one of the subcommands of CLUSTER that only Redis has, such as CLUSTER RESET.
fn administers_redis_cluster(words: &[&[u8]]) -> bool {
    matches!(words, [name, subcommand, ..]
        if to_option(name) == "cluster" && is_missing(&format!("cluster|{}", to_option(subcommand))))
}

fn not_allowed() -> CommandError {
    CommandError::new("This Redis command is not allowed from script")
}

/// The words of a command. In cluster version 5, numbers are converted with 17 digits.
fn words(
    machine: &Machine,
    arguments: Arguments,
    version: ClusterVersion,
) -> Result<SmallVec<[Cow<'_, [u8]>; 4]>, CommandError> {
    if arguments.is_empty() {
        return Err(CommandError::new("Please specify at least one argument for this redis lib call"));
    }
    let mut words = SmallVec::with_capacity(arguments.len());
    for index in 0..arguments.len() {
        words.push(match machine.argument(arguments, index) {
            lua::Value::String(id) => Cow::Borrowed(machine.heap.bytes_of(id)),
            lua::Value::Number(number) if !version.has(Rule::Redis8Scripts) || !number.is_finite() => {
                Cow::Owned(format_general(number, 17, false).into_bytes())
            }
            lua::Value::Number(number) => Cow::Owned(format_double(number).into_bytes()),
            _ => {
                let text = "Lua redis lib command arguments must be strings or integers";
                return Err(CommandError::new(text));
            }
        });
    }
    Ok(words)
}

impl Host for ScriptHost<'_, '_> {
    fn call(&mut self, machine: &mut Machine, number: u16, arguments: Arguments) -> Result<usize, Error> {
        let function = HostFunction::ALL[usize::from(number)];
        let missing = match function {
            HostFunction::Call => Some("call"),
            HostFunction::ProtectedCall => Some("pcall"),
            _ => None,
        };
        if let Some(name) = missing.filter(|_| self.registry.is_some()) {
            // In Redis, these functions are missing while a library is loaded.
            return Err(Error::Text(format!(
                "Script attempted to access nonexistent global variable '{name}'"
            )));
        }
        self.call_function(machine, function, arguments).map_err(|error| match error {
            // As in Redis, these errors are tables without a position in the script.
            Error::Text(text) if function != HostFunction::MissingGlobal => {
                Error::thrown(lua::Value::Table(error_table(machine, &format!("ERR {text}"))))
            }
            other => other,
        })
    }
}

impl ScriptHost<'_, '_> {
    fn call_function(
        &mut self,
        machine: &mut Machine,
        function: HostFunction,
        arguments: Arguments,
    ) -> Result<usize, Error> {
        let result = match function {
            HostFunction::Call | HostFunction::ProtectedCall => {
                let value = self.call_command(machine, arguments)?;
                if function == HostFunction::Call
                    && let lua::Value::Table(table) = value
                    && !machine.heap.get(table, Name::Err.into()).is_nil()
                {
                    return Err(Error::thrown(value));
                }
                value
            }
            HostFunction::Log => {
                if arguments.len() < 2 {
                    return Err(Error::new("redis.log() requires two arguments or more."));
                }
                machine
                    .number_argument(arguments, 0)
                    .map_err(|_| Error::new("First argument must be a number (log level)."))?;
                return Ok(0);
            }
            HostFunction::Sha1Hex => {
                if arguments.len() != 1 {
                    return Err(Error::new("wrong number of arguments"));
                }
                // As in Redis, other values count as an empty text.
                let text = machine.to_bytes(machine.argument(arguments, 0)).unwrap_or_default();
                machine.charge(work::of_hash(text.len()))?;
                let hash = hexadecimal::encode(&hash_of(&text));
                machine.heap.string(hash.as_bytes())
            }
            HostFunction::ErrorReply | HostFunction::StatusReply => {
                reply_table(machine, arguments, function == HostFunction::ErrorReply)
            }
            HostFunction::SetResp => {
                let version = machine.integer_argument(arguments, 0).ok().filter(|_| arguments.len() == 1);
                self.is_resp3 = match version {
                    Some(2) => false,
                    Some(3) => true,
                    Some(_) => return Err(Error::new("RESP version must be 2 or 3.")),
                    None => return Err(Error::new("redis.setresp() requires one argument.")),
                };
                return Ok(0);
            }
            HostFunction::Clock => self.clock(machine.steps()),
            HostFunction::Accept => lua::Value::Boolean(true),
            HostFunction::Ignore => return Ok(0),
            HostFunction::AclCheck => {
                self.has_checked_permission = true;
                (0..arguments.len())
                    .for_each(|index| machine.charge_size(machine.argument(arguments, index)));
                machine.charge(work::of_check(arguments.len()))?;
                lua::Value::Boolean(self.check_permission(machine, arguments)?)
            }
            HostFunction::RegisterFunction => return self.register_function(machine, arguments),
            HostFunction::MissingGlobal => {
                let name = machine.to_bytes(machine.argument(arguments, 1)).unwrap_or_default();
                let name = String::from_utf8_lossy(&name);
                return Err(Error::Text(format!(
                    "Script attempted to access nonexistent global variable '{name}'"
                )));
            }
        };
        machine.return_one(result)
    }

    /// `redis.register_function(...)`, while a library is executed.
    fn register_function(&mut self, machine: &mut Machine, arguments: Arguments) -> Result<usize, Error> {
        let registered = Registered::parse(machine, arguments)?;
        // In Redis, this function is missing otherwise.
        let missing = Error::Operand { operand: 0, attempt: "call", found: "nil" };
        self.registry.as_mut().ok_or(missing)?.add(machine, registered, self.access.store().version())?;
        Ok(0)
    }
}

/// `redis.error_reply(text)` or `redis.status_reply(text)`
fn reply_table(machine: &mut Machine, arguments: Arguments, is_error: bool) -> lua::Value {
    let text = machine.argument(arguments, 0);
    if !matches!((text, arguments.len()), (lua::Value::String(_), 1)) {
        return lua::Value::Table(error_table(machine, "ERR wrong number or type of arguments"));
    }
    if !is_error {
        return with_field(machine, Name::Ok, text);
    }
    let text = machine.to_bytes(text).unwrap_or_default();
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    // Without an error code, the text gets the general one.
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let text = if text.contains(&b' ') { text.to_vec() } else { [b"ERR ", text].concat() };
    let text = machine.heap.string(&text);
    with_field(machine, Name::Err, text)
}

//! The state of the interpreter, and calls of functions.

use std::sync::Arc;

use super::code::{ALL, Prototype};
use super::compiler;
use super::coroutine::{Frame, Status};
use super::error::{Error, LimitError, Thrown};
use super::heap::{Function, Heap, STACK_VALUE_BYTES};
use super::json_settings::JsonSettings;
use super::memory::FRAME_BYTES;
use super::names::Name;
use super::value::{CoroutineId, FunctionId, TableId, Value};

/// The maximum depth of calls between functions of a script, as in Lua 5.1.
const CALLS_MAX: usize = 16_384;

/// The maximum depth of calls that go through a library function, such as `pcall` or `table.sort`, or through
/// a metatable. Each takes space on the stack of the thread.
const NESTED_CALLS_MAX: usize = 190;

/// The maximum number of values in the stack when a function is called. Without it, a deep recursion with
/// many arguments would need gigabytes.
const STACK_VALUES_MAX: usize = 1 << 20;

/// The stack keeps the memory for this many values between scripts.
const KEPT_VALUES_MAX: usize = 4 << 10;

/// One step is enough to copy this many arguments or results.
pub(super) const VALUES_PER_STEP: usize = 8;

/// One step is enough to copy this many bytes.
const BYTES_PER_STEP: usize = 32;

/// The number of steps for each object that is visited when garbage is collected.
const VISIT_STEPS: usize = 3;

/// The number of steps for which a call counts.
const CALL_STEPS: usize = 4;

/// The number of steps for which an error counts that the script catches.
const ERROR_STEPS: usize = 40;

/// The further steps of a function that is not written in Lua: it checks its arguments, and often allocates.
const LIBRARY_STEPS: usize = 10;

/// The interpreter.
#[derive(Debug)]
pub struct Machine {
    /// All objects.
    pub heap: Heap,
    /// The registers of the functions that are running.
    pub(super) stack: Vec<Value>,
    /// The functions of scripts that are running.
    pub(super) frames: Vec<Frame>,
    /// The coroutines that are running, the innermost last.
    pub(super) coroutines: Vec<CoroutineId>,
    /// The global variables.
    pub(super) globals: TableId,
    /// The metatable of all strings.
    pub(super) string_metatable: TableId,
    /// The settings of `cjson`, and of the tables that `cjson.new` has returned. Missing ones are the
    /// defaults.
    pub(super) json_settings: Vec<JsonSettings>,
    pub(super) nested_calls: usize,
    /// Whether the library function that runs was called by a script, and not by another library function.
    pub(super) is_called_by_script: bool,
    /// How many more steps the script may take.
    pub(super) steps: usize,
    pub(super) memory_bytes_max: usize,
    /// The state of `math.random`.
    pub(super) random: u64,
    /// Values that the host needs later; see [`Machine::keep`].
    kept: Vec<Value>,
    /// The value of `json_settings` when a script begins.
    initial_json_settings: Vec<JsonSettings>,
    pub(super) rules: Rules,
}

/// The differences between cluster versions that concern the interpreter. A new one follows all these rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rules {
    /// Scripts cannot change the metatable of the global variables. Otherwise such a change remains for later
    /// scripts, unless it refers to an object that the script has created.
    pub isolated_scripts: bool,
    /// Raw comparisons and the sizes of values count as steps.
    pub steps_follow_work: bool,
    /// Functions with `...` have the variable `arg`, and the library `bit` takes NaN for 0.
    pub redis_8_scripts: bool,
    /// The buffers of library functions and the code of `loadstring` count for the memory.
    pub counted_buffers: bool,
    /// `cjson` has `decode_array_with_array_mt`, and encodes the tables that it has marked as arrays.
    pub marked_json_arrays: bool,
}

impl Rules {
    pub(super) const ALL: Rules = Rules {
        isolated_scripts: true,
        steps_follow_work: true,
        redis_8_scripts: true,
        counted_buffers: true,
        marked_json_arrays: true,
    };
    const NONE: Rules = Rules {
        isolated_scripts: false,
        steps_follow_work: false,
        redis_8_scripts: false,
        counted_buffers: false,
        marked_json_arrays: false,
    };
}

/// What a script may use. The values must be equal on all nodes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of steps: instructions, and work of the libraries.
    pub steps: usize,
    /// The size of the memory, in bytes.
    pub memory_bytes: usize,
}

/// A function of a library. It finds its arguments in the stack, and adds its results to the end of the
/// stack. Returns the number of results.
pub type LibraryFunction = fn(&mut Machine, &mut dyn Host, Arguments) -> Result<usize, Error>;

/// The program that runs the interpreter, and offers functions to the scripts.
pub trait Host {
    /// Calls a function of the host. `number` is the one with which it was added. The arguments and results
    /// are passed as for a [`LibraryFunction`].
    ///
    /// # Errors
    ///
    /// If the function fails.
    fn call(&mut self, machine: &mut Machine, number: u16, arguments: Arguments) -> Result<usize, Error>;
}

/// The position of the arguments of a function in the stack.
#[derive(Clone, Copy, Debug)]
pub struct Arguments {
    pub(super) first: usize,
    pub(super) count: usize,
}

/// Why a script has ended without a result.
#[derive(Clone, Copy, Debug)]
pub enum Failure {
    /// It has thrown a value, or an instruction has failed.
    Thrown(Thrown),
    /// It has exceeded a limit.
    Limit(LimitError),
}

/// A compiled script.
#[derive(Clone, Debug)]
pub struct Script(Arc<Prototype>);

impl Arguments {
    /// The number of arguments.
    pub fn len(self) -> usize {
        self.count
    }

    /// Whether there are none.
    pub fn is_empty(self) -> bool {
        self.count == 0
    }

    /// The arguments after the first `count` ones.
    #[must_use]
    pub fn after(self, count: usize) -> Arguments {
        let skipped = count.min(self.count);
        Arguments { first: self.first + skipped, count: self.count - skipped }
    }
}

impl Machine {
    /// An interpreter without libraries.
    pub(super) fn new() -> Machine {
        let mut heap = Heap::default();
        heap.begin_setup();
        Name::add_all(&mut heap.strings);
        let [globals, string_metatable] = [(); 2].map(|()| heap.table(0, 0));
        Machine {
            heap,
            stack: Vec::new(),
            frames: Vec::new(),
            coroutines: Vec::new(),
            globals,
            string_metatable,
            json_settings: Vec::new(),
            nested_calls: 0,
            is_called_by_script: false,
            steps: usize::MAX,
            memory_bytes_max: usize::MAX,
            random: 0,
            kept: Vec::new(),
            initial_json_settings: Vec::new(),
            rules: Rules::ALL,
        }
    }

    /// The table with the global variables.
    pub fn globals(&self) -> TableId {
        self.globals
    }

    /// Ends the set-up: the present objects exist as long as the interpreter.
    pub fn finish_setup(&mut self) {
        self.heap.make_permanent();
    }

    /// Selects the rules for all scripts. Must be called at most once, after the setup.
    pub fn use_rules(&mut self, rules: Rules) {
        self.rules = rules;
        self.heap.writable =
            self.heap.tables.get(self.globals.0).metatable.filter(|_| !rules.isolated_scripts);
        if let Some(metatable) = self.heap.writable {
            self.heap.tables.get_mut(metatable.0).is_readonly = false;
        }
    }

    /// The selected rules.
    pub fn rules(&self) -> Rules {
        self.rules
    }

    /// Selects none of the [`Rules`], as in cluster version 5.
    pub fn use_version_5(&mut self) {
        self.use_rules(Rules::NONE);
    }

    /// Whether none of the [`Rules`] is selected.
    pub fn is_version_5(&self) -> bool {
        self.rules == Rules::NONE
    }

    /// The string for a name, such as that of a field.
    pub fn name(&mut self, name: &str) -> Value {
        Value::String(self.heap.strings.intern(name.as_bytes()))
    }

    /// Sets a field. For the set-up.
    pub fn set_field(&mut self, table: TableId, name: &str, value: Value) {
        let key = self.name(name);
        self.heap.set(table, key, value);
    }

    /// Adds functions of the host to a table.
    pub fn add_host_functions(&mut self, table: TableId, functions: &[(&str, u16)]) {
        for (name, number) in functions {
            let function = self.heap.function(Function::Host(*number));
            self.set_field(table, name, function);
        }
    }

    /// Sets the metatable of a table, and makes the table read-only for scripts.
    pub fn protect(&mut self, table: TableId, metatable: Option<TableId>) {
        let table = self.heap.tables.get_mut(table.0);
        (table.metatable, table.is_readonly) = (metatable, true);
    }

    /// Makes all present tables read-only, so that no script can leave anything in them for the next one.
    pub fn protect_libraries(&mut self) {
        self.heap.tables.items.iter_mut().for_each(|table| table.is_readonly = true);
    }

    /// The keys and values of a table, in its order.
    pub fn fields(&self, table: TableId) -> Vec<(Value, Value)> {
        let (table, strings) = (self.heap.tables.get(table.0), &self.heap.strings);
        let next = |key| table.next(strings, key).unwrap_or_default();
        std::iter::successors(next(Value::Nil), |(key, _)| next(*key)).collect()
    }

    /// Compiles a script. Must not be called while one is running.
    ///
    /// # Errors
    ///
    /// If it is not a valid script. The text has the position and the cause.
    pub fn compile(&mut self, name: &str, source: &[u8]) -> Result<Script, String> {
        assert!(self.frames.is_empty(), "its strings become permanent");
        self.heap.begin_setup();
        let compiled = self.compile_function(name, source);
        self.heap.make_permanent();
        compiled.map(Script)
    }

    /// Compiles a text without making its strings permanent. So `load` and `loadstring` can call this while a
    /// script runs. `name` is the name of the text in errors.
    pub(super) fn compile_function(&mut self, name: &str, source: &[u8]) -> Result<Arc<Prototype>, String> {
        let function = compiler::parse(&mut self.heap.strings, name, source, self.rules.redis_8_scripts);
        self.heap.count_interned();
        compiler::compile(self.heap.strings.intern(b"?"), &name.into(), &function?)
    }

    /// Prepares the machine for a script: removes what earlier scripts have left, and sets the limits.
    /// `math.random` returns numbers that follow from `seed`.
    pub fn begin(&mut self, limits: Limits, seed: u64) {
        self.stack.clear();
        self.stack.shrink_to(KEPT_VALUES_MAX);
        self.frames.clear();
        self.frames.shrink_to(KEPT_VALUES_MAX);
        self.coroutines.clear();
        self.json_settings.clone_from(&self.initial_json_settings);
        self.heap.set_limit(limits.memory_bytes);
        self.heap.clear();
        (self.steps, self.memory_bytes_max) = (limits.steps, limits.memory_bytes);
        self.nested_calls = 0;
        self.random = seed;
        self.kept.clear();
    }

    /// Keeps everything that the last script has created: all later scripts begin with it, whatever the ones
    /// before them have changed. Can be called once. Returns the size of these objects, in bytes.
    pub fn keep_state(&mut self) -> usize {
        let bytes = self.heap.bytes();
        self.heap.make_restorable();
        self.initial_json_settings.clone_from(&self.json_settings);
        bytes
    }

    /// The steps to undo what the present script has changed in the state of [`Machine::keep_state`].
    pub fn restoring_steps(&self) -> usize {
        self.heap.copied_bytes() / BYTES_PER_STEP + self.initial_json_settings.len()
    }

    /// Replaces the state of `math.random`, and returns the previous one. Each use changes the state.
    pub fn replace_seed(&mut self, seed: u64) -> u64 {
        std::mem::replace(&mut self.random, seed)
    }

    /// Keeps the garbage collector from removing a value until the next script begins. The host must call
    /// this if it stores a value of a running script.
    pub fn keep(&mut self, value: Value) {
        self.kept.push(value);
    }

    /// How many more steps the present script may take.
    pub fn steps(&self) -> usize {
        self.steps
    }

    /// Runs a script, and returns its first result.
    ///
    /// # Errors
    ///
    /// If the script does not catch an error.
    pub fn run(&mut self, host: &mut dyn Host, script: &Script) -> Result<Value, Failure> {
        let function = self.heap.function(Function::Script(Arc::clone(&script.0), Box::default()));
        self.call_first(host, function, &[])
    }

    /// Calls a function from outside of a script, and returns its first result.
    ///
    /// # Errors
    ///
    /// If the function does not catch an error.
    pub fn call_first(
        &mut self,
        host: &mut dyn Host,
        function: Value,
        arguments: &[Value],
    ) -> Result<Value, Failure> {
        match self.call(host, function, arguments) {
            _ if self.is_out_of_memory() => Err(Failure::Limit(LimitError::Memory)),
            Ok(results) => Ok(self.argument(results, 0)),
            Err(Error::Thrown(thrown)) => Err(Failure::Thrown(thrown)),
            Err(Error::Limit(limit)) => Err(Failure::Limit(limit)),
            Err(other) => match self.caught(other) {
                Err(Error::Limit(limit)) => Err(Failure::Limit(limit)),
                caught => Err(Failure::Thrown(Thrown { value: caught.unwrap_or_default(), line: 0 })),
            },
        }
    }

    /// The argument at this index; `nil` if there are fewer.
    pub fn argument(&self, arguments: Arguments, index: usize) -> Value {
        if index < arguments.count { self.stack[arguments.first + index] } else { Value::Nil }
    }

    /// Adds a result of a library function to the stack.
    pub fn push(&mut self, value: Value) {
        self.stack.push(value);
    }

    /// The only result of a library function.
    #[allow(clippy::unnecessary_wraps, reason = "this is how library functions end")]
    pub fn return_one(&mut self, value: Value) -> Result<usize, Error> {
        self.stack.push(value);
        Ok(1)
    }

    /// A string as the only result of a library function.
    ///
    /// # Errors
    ///
    /// If the script would exceed its limit.
    pub fn return_string(&mut self, bytes: &[u8]) -> Result<usize, Error> {
        let value = self.new_string(bytes)?;
        self.return_one(value)
    }

    /// Adds a string to the heap, if the script may use that much more memory.
    pub(super) fn new_string(&mut self, bytes: &[u8]) -> Result<Value, Error> {
        self.check_buffer(bytes.len())?;
        self.check_room(bytes.len())?;
        Ok(self.heap.string(bytes))
    }

    /// Counts work of a library function, such as visited elements or copied bytes.
    ///
    /// # Errors
    ///
    /// If the script has exceeded its limit.
    pub fn charge(&mut self, steps: usize) -> Result<(), Error> {
        match self.steps.checked_sub(steps) {
            Some(rest) => {
                self.steps = rest;
                Ok(())
            }
            None => {
                self.steps = 0;
                Err(Error::Limit(LimitError::Steps))
            }
        }
    }

    /// Counts the work of copying or comparing a string, or of visiting all fields of a table, where cluster
    /// version 5 counts none. If that exceeds the limit, the next instruction fails.
    pub fn charge_size(&mut self, value: Value) {
        let bytes = match value {
            _ if !self.rules.steps_follow_work => 0,
            Value::String(id) => self.heap.bytes_of(id).len(),
            Value::Table(id) => self.heap.table_bytes(id),
            _ => 0,
        };
        self.steps = self.steps.saturating_sub(bytes / BYTES_PER_STEP);
    }

    /// Checks that the script may use this much more memory, in bytes. Copying the bytes counts as work.
    ///
    /// # Errors
    ///
    /// If the script would exceed its limit.
    pub fn check_room(&mut self, bytes: usize) -> Result<(), Error> {
        if self.heap.bytes().saturating_add(bytes) > self.memory_bytes_max {
            return Err(Error::Limit(LimitError::Memory));
        }
        self.check_free(bytes)?;
        self.charge(bytes / BYTES_PER_STEP)
    }

    /// Checks the memory where no garbage can be collected, and so allows for that garbage.
    pub(super) fn check_growth(&mut self) -> Result<(), Error> {
        if self.rules.counted_buffers && self.heap.bytes_in_use_min() > self.memory_bytes_max {
            return Err(Error::Limit(LimitError::Memory));
        }
        self.check_free(0)
    }

    /// How many bytes a library function may use for a buffer.
    pub(super) fn buffer_bytes_max(&self) -> usize {
        if self.rules.counted_buffers {
            self.memory_bytes_max.saturating_sub(self.heap.bytes_in_use_min()).min(self.free_bytes())
        } else {
            usize::MAX
        }
    }

    /// Calls `call`, which may run a function of the script, while a buffer of this size counts.
    pub(super) fn beside_buffer<R>(&mut self, bytes: usize, call: impl FnOnce(&mut Machine) -> R) -> R {
        let bytes_max = self.memory_bytes_max;
        if self.rules.counted_buffers {
            self.memory_bytes_max = bytes_max.saturating_sub(bytes);
        }
        self.heap.free.buffers += bytes;
        let result = call(self);
        self.heap.free.buffers -= bytes;
        self.memory_bytes_max = bytes_max;
        result
    }

    /// Collects garbage if there is much, and checks the memory limit. The interpreter calls this between
    /// instructions. So a library function that calls functions of a script must keep its values in the
    /// stack.
    pub(super) fn check_memory(&mut self) -> Result<(), Error> {
        if self.heap.needs_collection() { self.collect_garbage() } else { Ok(()) }
    }

    #[cold]
    fn collect_garbage(&mut self) -> Result<(), Error> {
        let mut roots = self.stack.clone();
        roots.extend(self.frames.iter().map(|frame| Value::Function(frame.function)));
        roots.extend(self.coroutines.iter().copied().map(Value::Coroutine));
        // The other global variables are permanent.
        roots.extend([Name::Keys, Name::Argv].map(|name| self.heap.get(self.globals, name.into())));
        let Some(visited) = self.heap.collect(roots, &self.kept) else { return Ok(()) };
        if self.heap.bytes() > self.memory_bytes_max {
            return Err(Error::Limit(LimitError::Memory));
        }
        self.check_free(0)?;
        self.charge(VISIT_STEPS * visited)
    }

    /// Calls a function with these arguments. The results are at the end of the stack until the next call.
    ///
    /// # Errors
    ///
    /// If the function fails.
    pub fn call(
        &mut self,
        host: &mut dyn Host,
        function: Value,
        arguments: &[Value],
    ) -> Result<Arguments, Error> {
        let at = self.stack.len();
        self.stack.push(function);
        self.stack.extend_from_slice(arguments);
        self.call_at(host, at, arguments.len())
    }

    /// Calls a function with these arguments. Returns its first result, and removes all from the stack.
    pub(super) fn call_for_value(
        &mut self,
        host: &mut dyn Host,
        function: Value,
        arguments: &[Value],
    ) -> Result<Value, Error> {
        let results = self.call(host, function, arguments)?;
        let result = self.argument(results, 0);
        self.stack.truncate(results.first);
        Ok(result)
    }

    /// Calls the function at this position of the stack with the arguments after it, and replaces them by the
    /// results.
    pub(super) fn call_at(
        &mut self,
        host: &mut dyn Host,
        at: usize,
        count: usize,
    ) -> Result<Arguments, Error> {
        if self.nested_calls == NESTED_CALLS_MAX {
            return Err(Error::new("C stack overflow"));
        }
        self.nested_calls += 1;
        self.is_called_by_script = false;
        let depth = self.frames.len();
        let result = match self.enter(host, at, count, ALL) {
            Ok(true) => self.execute(host, depth),
            other => other.map(drop),
        };
        self.nested_calls -= 1;
        if let Err(error) = result {
            self.frames.truncate(depth);
            self.stack.truncate(at);
            return Err(if let Error::Yield(_) = error {
                Error::new("attempt to yield across metamethod/C-call boundary")
            } else {
                error
            });
        }
        Ok(Arguments { first: at, count: self.stack.len() - at })
    }

    /// Begins the call of the function at this position of the stack. Returns `true` if it is a function of a
    /// script, which is then executed by [`Machine::execute`]. A library function was executed already, and
    /// its results were stored.
    pub(super) fn enter(
        &mut self,
        host: &mut dyn Host,
        at: usize,
        mut count: usize,
        wanted: u8,
    ) -> Result<bool, Error> {
        let function = match self.stack[at] {
            Value::Function(function) => function,
            other => {
                let handler = self.metamethod(other, Name::Call);
                let Value::Function(function) = handler else {
                    return Err(Error::Operand { operand: 0, attempt: "call", found: other.type_name() });
                };
                // The value becomes the first argument.
                self.stack.insert(at, handler);
                count += 1;
                function
            }
        };
        self.charge(CALL_STEPS)?;
        let arguments = Arguments { first: at + 1, count };
        // Other registers of the caller can follow the arguments.
        self.stack.truncate(at + 1 + count);
        let results = match *self.heap.functions.get(function.0) {
            Function::Script(ref prototype, _) => {
                let prototype = Arc::clone(prototype);
                self.enter_script(function, prototype, arguments, wanted)?;
                return Ok(true);
            }
            Function::Library(function, _) => function(self, host, arguments)?,
            Function::Host(number) => host.call(self, number, arguments)?,
            Function::Removed => unreachable!("a value refers to it"),
        };
        self.charge(LIBRARY_STEPS + results / VALUES_PER_STEP)?;
        let first = self.stack.len() - results;
        self.store_results(first, results, at, wanted);
        Ok(false)
    }

    /// Moves results to their place, and adjusts their number. They are then the last values in the stack.
    pub(super) fn store_results(&mut self, first: usize, count: usize, to: usize, wanted: u8) {
        let count = if wanted == ALL { count } else { count.min(usize::from(wanted)) };
        self.stack.copy_within(first..first + count, to);
        self.stack.truncate(to + count);
        if wanted != ALL {
            self.stack.resize(to + usize::from(wanted), Value::Nil);
        }
    }

    /// Creates the frame of a function. The arguments are at the end of the stack.
    fn enter_script(
        &mut self,
        function: FunctionId,
        prototype: Arc<Prototype>,
        Arguments { first, count }: Arguments,
        wanted: u8,
    ) -> Result<(), Error> {
        if self.frames.len() == CALLS_MAX || self.stack.len() > STACK_VALUES_MAX {
            return Err(Error::new("stack overflow"));
        }
        if self.stack.len() > self.memory_bytes_max / STACK_VALUE_BYTES && self.rules.counted_buffers {
            return Err(Error::Limit(LimitError::Memory));
        }
        if self.stack.len() > KEPT_VALUES_MAX {
            self.check_free(0)?;
        }
        self.charge(count / VALUES_PER_STEP)?;
        let parameters = usize::from(prototype.parameters);
        let mut base = first;
        if prototype.has_varargs {
            // The additional arguments stay before the registers.
            base = first + count;
            for index in 0..parameters {
                let value =
                    if index < count { std::mem::take(&mut self.stack[first + index]) } else { Value::Nil };
                self.stack.push(value);
            }
        } else {
            self.stack.truncate(first + count.min(parameters));
        }
        self.stack.resize(base + usize::from(prototype.registers), Value::Nil);
        self.frames.push(Frame { function, prototype, next: 0, base, result: first - 1, wanted });
        Ok(())
    }

    /// Adds the position in the script to an error without one, or the line to a thrown value.
    pub(super) fn located(&mut self, error: Error, prototype: &Prototype, instruction: usize) -> Error {
        let line = prototype.line(instruction);
        if let Some(text) = error.text(&self.heap.strings, Some((prototype, instruction))) {
            let value = self.heap.string(format!("{}{text}", prototype.position(instruction)).as_bytes());
            return Error::Thrown(Thrown { value, line });
        }
        match error {
            Error::Thrown(Thrown { value, line: 0 }) => Error::Thrown(Thrown { value, line }),
            other => other,
        }
    }

    /// The value of an error that a script catches.
    ///
    /// # Errors
    ///
    /// If a script cannot catch it.
    pub(super) fn caught(&mut self, error: Error) -> Result<Value, Error> {
        let value = match (error.text(&self.heap.strings, None), error) {
            (Some(text), _) => self.heap.string(text.as_bytes()),
            (None, Error::Thrown(thrown)) => thrown.value,
            (None, other) => return Err(other),
        };
        if let Value::String(_) = value {
            self.charge_size(value);
        }
        self.charge(ERROR_STEPS)?;
        Ok(value)
    }

    /// Continues a coroutine. Adds what it returns or yields to the end of the stack, and returns the number
    /// of these values.
    pub(super) fn resume(
        &mut self,
        host: &mut dyn Host,
        id: CoroutineId,
        arguments: Arguments,
    ) -> Result<usize, Error> {
        let status = self.heap.coroutines.get(id.0).status;
        if status != Status::Suspended {
            return Err(Error::Text(format!(
                "cannot resume {} coroutine",
                match status {
                    Status::Dead => "dead",
                    _ => "non-suspended",
                }
            )));
        }
        if self.nested_calls == NESTED_CALLS_MAX {
            return Err(Error::new("C stack overflow"));
        }
        self.check_growth()?;
        let passed = self.stack[arguments.first..][..arguments.count].to_vec();
        self.switch(id, Status::Running);
        self.coroutines.push(id);
        let outcome = self.run_coroutine(host, &passed);
        self.coroutines.pop();
        let results = match &outcome {
            Ok(()) => self.stack.split_off(0),
            Err(Error::Yield(count)) => self.stack.split_off(self.stack.len() - count),
            Err(_) => {
                self.stack.clear();
                self.frames.clear();
                Vec::new()
            }
        };
        let status = if let Err(Error::Yield(_)) = outcome { Status::Suspended } else { Status::Dead };
        self.switch(id, status);
        match outcome {
            Ok(()) | Err(Error::Yield(_)) => {
                self.stack.extend_from_slice(&results);
                Ok(results.len())
            }
            Err(error) => Err(error),
        }
    }

    /// Exchanges the stack and frames of the machine with those of a coroutine, to enter it (`status` is
    /// `Running`) or to leave it. Also updates the status of the coroutine that resumes it, if there is one.
    fn switch(&mut self, id: CoroutineId, status: Status) {
        if let Some(outer) = self.coroutines.last() {
            let is_resumed = status != Status::Running;
            self.heap.coroutines.get_mut(outer.0).status =
                if is_resumed { Status::Running } else { Status::Normal };
        }
        let coroutine = self.heap.coroutines.get_mut(id.0);
        coroutine.status = status;
        let before = coroutine.stack.len();
        std::mem::swap(&mut coroutine.stack, &mut self.stack);
        std::mem::swap(&mut coroutine.frames, &mut self.frames);
        coroutine.shrink();
        let frames = self.heap.free.frames + FRAME_BYTES * coroutine.frames.len();
        self.heap.free.frames = frames.saturating_sub(FRAME_BYTES * self.frames.len());
        let after = coroutine.stack.len();
        self.heap.count_stack(before, after);
    }

    /// Starts or continues the coroutine whose stack the machine has now.
    fn run_coroutine(&mut self, host: &mut dyn Host, passed: &[Value]) -> Result<(), Error> {
        self.nested_calls += 1;
        let result = if let Some(frame) = self.frames.last() {
            // The results of `coroutine.yield` are the values that were passed.
            let (at, wanted) = frame.awaited_results();
            let first = self.stack.len();
            self.stack.extend_from_slice(passed);
            self.store_results(first, passed.len(), at, wanted);
            self.execute(host, 0)
        } else {
            self.stack.extend_from_slice(passed);
            match self.enter(host, 0, passed.len(), ALL) {
                Ok(true) => self.execute(host, 0),
                other => other.map(drop),
            }
        };
        self.nested_calls -= 1;
        result
    }
}

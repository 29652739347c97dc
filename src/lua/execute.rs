//! Executes the instructions of functions.

use std::sync::Arc;

use super::code::{
    ALL, Comparison, FIRST_CONSTANT, Instruction, Operand, Operator, Prototype, Register, Upvalue,
};
use super::coroutine::Frame;
use super::error::{Error, LimitError};
use super::heap::Function;
use super::machine::{Host, Machine, VALUES_PER_STEP};
use super::operators::arithmetic;
use super::table::to_number;
use super::value::{CellId, Value};

/// What happens after an instruction.
enum Next {
    /// The next instruction.
    Follows,
    /// The instruction at this distance from the next one.
    Jump(i32),
    /// The first instruction of another function, or the one after its call.
    OtherFrame,
    /// The function has returned to a library function, or to the program.
    Returned,
}

/// The further steps of an instruction that creates a table.
const TABLE_STEPS: usize = 8;

/// The function that is executed, and the position of its first register in the stack.
#[derive(Clone, Copy)]
struct Place<'a> {
    prototype: &'a Prototype,
    base: usize,
}

impl Place<'_> {
    fn register(self, register: Register) -> usize {
        self.base + usize::from(register)
    }

    fn operand(self, machine: &Machine, operand: Operand) -> Value {
        if operand < FIRST_CONSTANT {
            machine.stack[self.base + usize::from(operand)]
        } else {
            self.prototype.constants[usize::from(operand - FIRST_CONSTANT)]
        }
    }
}

impl Frame {
    /// Whether the next instruction uses all results of the present call.
    fn awaits_all(&self) -> bool {
        self.awaited_results().1 == ALL
    }

    /// Where the results of the call that was interrupted are stored, and how many are needed.
    pub(super) fn awaited_results(&self) -> (usize, u8) {
        match self.prototype.instructions[self.next - 1] {
            Instruction::Call { function, results, .. } => (self.base + usize::from(function), results),
            Instruction::ForCall { from, results } => (self.base + usize::from(from) + 3, results),
            Instruction::TailCall { function, .. } => (self.base + usize::from(function), ALL),
            other => unreachable!("{other:?} calls no function"),
        }
    }
}

impl Machine {
    /// Executes functions until there are only `depth` frames. Each instruction counts as one step.
    ///
    /// Long searches in the hash part of a table, caused by keys with equal hash values, count one step for
    /// each further node. A table cannot reach `self.steps`, so it counts these nodes in `heap.strings`. They
    /// are charged at jumps and calls, not after every instruction: a script needs a loop or calls to repeat
    /// many searches.
    pub(super) fn execute(&mut self, host: &mut dyn Host, depth: usize) -> Result<(), Error> {
        loop {
            let frame = self.frames.last().expect("a function is running");
            let (prototype, base, mut next) = (Arc::clone(&frame.prototype), frame.base, frame.next);
            self.fill_frame();
            loop {
                let at = next;
                next += 1;
                let outcome = match self.steps.checked_sub(1) {
                    Some(rest) => {
                        self.steps = rest;
                        self.step(host, Place { prototype: &prototype, base }, at, depth)
                    }
                    None => Err(Error::Limit(LimitError::Steps)),
                };
                match outcome {
                    Ok(Next::Follows) => {}
                    Ok(Next::Jump(offset)) => {
                        // A script that searches in tables for long needs a loop or calls.
                        let visited = self.heap.strings.take_visited_nodes();
                        self.steps = self.steps.saturating_sub(visited);
                        next = next.checked_add_signed(offset as isize).expect("it leads into the function");
                    }
                    Ok(Next::OtherFrame) => break,
                    Ok(Next::Returned) => return Ok(()),
                    Err(error) => return Err(self.located(error, &prototype, at)),
                }
            }
        }
    }

    /// After a call, the stack ends with the results. Unless the next instruction uses all of them, it must
    /// have all registers of the function again.
    fn fill_frame(&mut self) {
        let frame = self.frames.last().expect("a function is running");
        if frame.next == 0 || !frame.awaits_all() {
            self.fill_registers();
        }
    }

    /// Executes the instruction at index `at`. Handles jumps, calls and returns, and passes the others to
    /// `compute`. `depth` is the number of frames at which `execute` returns.
    #[inline(always)]
    #[allow(clippy::inline_always, reason = "it is the body of a loop")]
    fn step(
        &mut self,
        host: &mut dyn Host,
        place: Place<'_>,
        at: usize,
        depth: usize,
    ) -> Result<Next, Error> {
        match place.prototype.instructions[at] {
            Instruction::Jump { offset } => return Ok(Next::Jump(offset)),
            Instruction::JumpIf { value, wanted, offset } => {
                if self.stack[place.register(value)].is_truthy() == wanted {
                    return Ok(Next::Jump(offset));
                }
            }
            Instruction::Compare { comparison, wanted, left, right } => {
                let (left, right) = (place.operand(self, left), place.operand(self, right));
                let holds = match (comparison, left, right) {
                    (Comparison::Less, Value::Number(left), Value::Number(right)) => left < right,
                    (Comparison::LessOrEqual, Value::Number(left), Value::Number(right)) => left <= right,
                    (Comparison::Equal, ..) => self.is_equal(host, left, right)?,
                    _ => self.slow_compare(host, comparison, left, right)?,
                };
                if holds != wanted {
                    return Ok(Next::Jump(1));
                }
            }
            Instruction::Call { function, arguments, results } => {
                return self.call_from_script(host, at, place.register(function), arguments, results);
            }
            Instruction::TailCall { function, arguments } => {
                return self.tail_call(host, at, place.register(function), arguments);
            }
            Instruction::Return { from, count } => {
                return Ok(self.return_from_script(place.register(from), count, depth));
            }
            Instruction::ForPrepare { from, offset } => {
                self.prepare_loop(place.register(from))?;
                return Ok(Next::Jump(offset));
            }
            Instruction::ForLoop { from, offset } => {
                if self.advance_loop(place.register(from)) {
                    return Ok(Next::Jump(offset));
                }
            }
            Instruction::ForCall { from, results } => {
                // Call a copy of the iterator and its two arguments.
                let from = place.register(from);
                self.stack.copy_within(from..from + 3, from + 3);
                return self.call_from_script(host, at, from + 3, 2, results);
            }
            Instruction::ForEach { from, offset } => {
                let control = self.stack[place.register(from) + 3];
                if !control.is_nil() {
                    self.stack[place.register(from) + 2] = control;
                    return Ok(Next::Jump(offset));
                }
            }
            other => self.compute(host, place, other)?,
        }
        Ok(Next::Follows)
    }

    /// Executes an instruction about tables or operators, or else one about variables.
    #[inline(always)]
    #[allow(clippy::inline_always, reason = "it is the body of a loop")]
    fn compute(
        &mut self,
        host: &mut dyn Host,
        place: Place<'_>,
        instruction: Instruction,
    ) -> Result<(), Error> {
        match instruction {
            Instruction::Get { to, object, key } => {
                let (object, key) = (place.operand(self, object), place.operand(self, key));
                self.stack[place.register(to)] = self.index(host, object, key)?;
            }
            Instruction::Set { object, key, value } => {
                let (key, value) = (place.operand(self, key), place.operand(self, value));
                self.set_index(host, self.stack[place.register(object)], key, value)?;
                self.check_memory()?;
            }
            Instruction::Table { to, values, fields } => {
                let table = self.heap.table(usize::from(values), usize::from(fields));
                self.stack[place.register(to)] = Value::Table(table);
                self.charge(TABLE_STEPS)?;
                self.check_memory()?;
            }
            Instruction::SetList { table, count, offset } => {
                self.set_list(place.register(table), count, offset as usize)?;
            }
            Instruction::Method { to, object, name } => {
                let object = self.stack[place.register(object)];
                self.stack[place.register(to) + 1] = object;
                self.stack[place.register(to)] = self.index(host, object, place.operand(self, name))?;
            }
            Instruction::Arithmetic { operator, to, left, right } => {
                let (left, right) = (place.operand(self, left), place.operand(self, right));
                self.stack[place.register(to)] = match (left, right) {
                    (Value::Number(left), Value::Number(right)) if operator != Operator::Power => {
                        Value::Number(arithmetic(operator, left, right))
                    }
                    _ => self.slow_arithmetic(host, operator, left, right)?,
                };
            }
            Instruction::Negate { to, value } => {
                self.stack[place.register(to)] = self.negate(host, place.operand(self, value))?;
            }
            Instruction::Not { to, value } => {
                self.stack[place.register(to)] = Value::Boolean(!place.operand(self, value).is_truthy());
            }
            Instruction::Length { to, value } => {
                self.stack[place.register(to)] = self.length(place.operand(self, value))?;
            }
            Instruction::Concatenate { to, from, count } => {
                let from = place.register(from);
                self.stack[place.register(to)] = self.concatenate(host, from..from + usize::from(count))?;
                self.check_memory()?;
            }
            other => self.move_value(host, place, other)?,
        }
        Ok(())
    }

    /// Executes an instruction about variables.
    #[inline(always)]
    #[allow(clippy::inline_always, reason = "it is the body of a loop")]
    fn move_value(
        &mut self,
        host: &mut dyn Host,
        place: Place<'_>,
        instruction: Instruction,
    ) -> Result<(), Error> {
        match instruction {
            Instruction::Move { to, value } => self.stack[place.register(to)] = place.operand(self, value),
            Instruction::Nil { from, count } => {
                self.stack[place.register(from)..][..usize::from(count)].fill(Value::Nil);
            }
            Instruction::Share { register: shared } => {
                let cell = self.heap.cell(self.stack[place.register(shared)]);
                self.stack[place.register(shared)] = Value::Shared(cell);
                self.check_memory()?;
            }
            Instruction::GetShared { to, variable } => {
                let cell = cell_of(self.stack[place.register(variable)]);
                self.stack[place.register(to)] = *self.heap.cells.get(cell.0);
            }
            Instruction::SetShared { variable, value } => {
                let cell = cell_of(self.stack[place.register(variable)]);
                *self.heap.cells.get_mut(cell.0) = place.operand(self, value);
            }
            Instruction::GetUpvalue { to, index } => {
                self.stack[place.register(to)] = *self.heap.cells.get(self.upvalue(index).0);
            }
            Instruction::SetUpvalue { index, value } => {
                let cell = self.upvalue(index);
                *self.heap.cells.get_mut(cell.0) = place.operand(self, value);
            }
            Instruction::GetGlobal { to, name } => {
                let name = place.prototype.constants[usize::from(name)];
                self.stack[place.register(to)] = self.index(host, Value::Table(self.globals), name)?;
            }
            Instruction::SetGlobal { name, value } => {
                let name = place.prototype.constants[usize::from(name)];
                self.set_index(host, Value::Table(self.globals), name, place.operand(self, value))?;
            }
            Instruction::Function { to, prototype: index } => {
                self.stack[place.register(to)] =
                    self.create_function(place.prototype, usize::from(index), place.base);
                self.check_memory()?;
            }
            Instruction::VarArgs { to, count } => self.copy_varargs(place.register(to), count)?,
            other => unreachable!("{other:?} is executed elsewhere"),
        }
        Ok(())
    }

    /// The variable of a function around the present one.
    fn upvalue(&self, index: u8) -> CellId {
        let frame = self.frames.last().expect("a function is running");
        match self.heap.functions.get(frame.function.0) {
            Function::Script(_, variables) => variables[usize::from(index)],
            other => unreachable!("{other:?} has no frame"),
        }
    }

    /// Creates a closure of the inner function `index` of `prototype`, which captures the variables that it
    /// uses. `base` is the position of the first register of the running function.
    fn create_function(&mut self, prototype: &Prototype, index: usize, base: usize) -> Value {
        let inner = Arc::clone(&prototype.prototypes[index]);
        let variables = inner.upvalues.iter().map(|upvalue| match upvalue {
            Upvalue::Register(register) => cell_of(self.stack[base + usize::from(*register)]),
            Upvalue::Outer(index) => self.upvalue(*index),
        });
        let variables = variables.collect();
        self.heap.function(Function::Script(inner, variables))
    }

    /// Calls the function at position `function` of the stack with `count` arguments, for `results` results.
    /// `at` is the index of the calling instruction. Also charges the long searches in tables; see `execute`.
    fn call_from_script(
        &mut self,
        host: &mut dyn Host,
        at: usize,
        function: usize,
        count: u8,
        results: u8,
    ) -> Result<Next, Error> {
        self.frames.last_mut().expect("a function is running").next = at + 1;
        let count = self.argument_count(function, count);
        self.is_called_by_script = true;
        self.charge(self.heap.strings.take_visited_nodes())?;
        if self.enter(host, function, count, results)? {
            return Ok(Next::OtherFrame);
        }
        if results != ALL {
            self.fill_registers();
        }
        self.check_memory()?;
        Ok(Next::Follows)
    }

    fn argument_count(&self, function: usize, count: u8) -> usize {
        if count == ALL { self.stack.len() - function - 1 } else { usize::from(count) }
    }

    /// `return f(...)`: a function of a script replaces the present frame, so the stack does not grow. Any
    /// other value is called as usual, and the next instruction returns its results.
    fn tail_call(
        &mut self,
        host: &mut dyn Host,
        at: usize,
        function: usize,
        count: u8,
    ) -> Result<Next, Error> {
        let is_script = match self.stack[function] {
            Value::Function(id) => matches!(self.heap.functions.get(id.0), Function::Script(..)),
            _ => false,
        };
        if !is_script {
            return self.call_from_script(host, at, function, count, ALL);
        }
        self.charge(self.heap.strings.take_visited_nodes())?;
        let count = self.argument_count(function, count);
        let Frame { result, wanted, .. } = self.frames.pop().expect("a function is running");
        self.stack.copy_within(function..=function + count, result);
        self.stack.truncate(result + 1 + count);
        self.enter(host, result, count, wanted)?;
        Ok(Next::OtherFrame)
    }

    fn return_from_script(&mut self, from: usize, count: u8, depth: usize) -> Next {
        let count = if count == ALL { self.stack.len() - from } else { usize::from(count) };
        let Frame { result, wanted, .. } = self.frames.pop().expect("a function is running");
        self.store_results(from, count, result, wanted);
        if self.frames.len() == depth { Next::Returned } else { Next::OtherFrame }
    }

    /// Stores the `count` values after position `at` of the stack in the table at `at`, from index
    /// `offset + 1` on. This is how a table constructor adds its elements.
    fn set_list(&mut self, at: usize, count: u8, offset: usize) -> Result<(), Error> {
        let Value::Table(table) = self.stack[at] else { unreachable!("a constructor has created a table") };
        let is_open = count == ALL;
        let count = if is_open { self.stack.len() - at - 1 } else { usize::from(count) };
        self.charge(count)?;
        self.heap.reserve_array(table, offset + count);
        for index in 1..=count {
            self.heap.set(table, to_number(offset + index), self.stack[at + index]);
        }
        if is_open {
            self.fill_registers();
        }
        self.check_memory()
    }

    /// After a call with any number of results: the function gets all its registers again.
    fn fill_registers(&mut self) {
        let frame = self.frames.last().expect("a function is running");
        self.stack.resize(frame.base + usize::from(frame.prototype.registers), Value::Nil);
    }

    /// `...`: copies `count` of the additional arguments to position `to` of the stack, or all with `ALL`.
    /// They are stored below the first register of the frame. Missing ones are `nil`.
    fn copy_varargs(&mut self, to: usize, count: u8) -> Result<(), Error> {
        let frame = self.frames.last().expect("a function is running");
        let first = frame.result + 1 + usize::from(frame.prototype.parameters);
        let available = frame.base.saturating_sub(first);
        if count == ALL {
            self.stack.truncate(to);
            self.stack.extend_from_within(first..first + available);
            return self.charge(available / VALUES_PER_STEP);
        }
        let wanted = usize::from(count);
        let copied = available.min(wanted);
        self.stack.copy_within(first..first + copied, to);
        self.stack[to + copied..to + wanted].fill(Value::Nil);
        Ok(())
    }

    /// Converts the start, the limit and the step of a loop to numbers. Subtracts the step from the start,
    /// because `advance_loop` adds it before the first iteration, too.
    fn prepare_loop(&mut self, from: usize) -> Result<(), Error> {
        let mut numbers = [0.0; 3];
        for (index, name) in ["initial value", "limit", "step"].into_iter().enumerate() {
            let number = self.to_number(self.stack[from + index]);
            numbers[index] = number.ok_or_else(|| Error::Text(format!("'for' {name} must be a number")))?;
        }
        let [start, limit, step] = numbers;
        for (index, number) in [start - step, limit, step].into_iter().enumerate() {
            self.stack[from + index] = Value::Number(number);
        }
        Ok(())
    }

    /// Adds the step. Returns whether the loop continues.
    fn advance_loop(&mut self, from: usize) -> bool {
        let number = |value| if let Value::Number(number) = value { number } else { f64::NAN };
        let (index, limit, step) =
            (number(self.stack[from]), number(self.stack[from + 1]), number(self.stack[from + 2]));
        let index = index + step;
        let continues = if step > 0.0 { index <= limit } else { limit <= index };
        if continues {
            (self.stack[from], self.stack[from + 3]) = (Value::Number(index), Value::Number(index));
        }
        continues
    }
}

fn cell_of(value: Value) -> CellId {
    let Value::Shared(cell) = value else { unreachable!("the compiler knows which variables are shared") };
    cell
}

//! Compiles scripts: `parser` turns the tokens of `lexer` into a syntax tree (`syntax`), and [`compile`]
//! turns the tree into instructions.
//!
//! Every local variable has a register. Intermediate results use the registers after the variables, like a
//! stack. A variable that inner functions use is stored in the heap, and its register refers to it.
//!
//! The depth of the recursion is limited by that of the parser plus the number of registers: chains that need
//! no further register for a link are compiled in loops, and functions one after the other.

mod lexer;
mod parser;
mod syntax;

use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) use parser::parse;
use syntax::{
    Call, Expression, Field, Function, FunctionIndex, LocalId, OuterSource, Relation, Statement,
    StatementKind,
};

use super::code::{
    ALL, Comparison, FIRST_CONSTANT, Instruction, Operand, Origin, Prototype, Register, Upvalue, rounded_size,
};
use super::value::{StringId, Value};

/// The maximum number of registers of a function, as in Lua 5.1.
const REGISTERS_MAX: u8 = 250;

/// The values of a table constructor are stored after each group of this size, as in Lua 5.1.
const VALUES_PER_GROUP: usize = 50;

/// The function is too large, or needs too many registers.
struct CompileError {
    line: u32,
    text: &'static str,
}

type Compiled<T> = Result<T, CompileError>;

/// Compiles the result of [`parse`]. `source` is the name of the script. `unknown` is the string `?`.
pub(super) fn compile(
    unknown: StringId,
    source: &Arc<str>,
    functions: &[Function],
) -> Result<Arc<Prototype>, String> {
    let mut compiled = Vec::with_capacity(functions.len());
    while compiled.len() < functions.len() {
        let result = compile_function(unknown, source, functions, &mut compiled);
        compiled.push(Some(result));
    }
    let main = compiled.pop().flatten().expect("there is a main function");
    main.map_err(|CompileError { line, text }| format!("{source}:{line}: {text}"))
}

/// Compiles the function after the `earlier` ones.
fn compile_function(
    unknown: StringId,
    source: &Arc<str>,
    functions: &[Function],
    earlier: &mut [Option<Compiled<Arc<Prototype>>>],
) -> Compiled<Arc<Prototype>> {
    let function = &functions[earlier.len()];
    let prototype = Prototype {
        parameters: function.parameters,
        has_varargs: function.has_varargs,
        source: Arc::clone(source),
        ..Prototype::default()
    };
    let registers = vec![0; function.locals.len()];
    let constants = BTreeMap::new();
    let mut compiler = Compiler {
        unknown,
        function,
        functions,
        earlier,
        prototype,
        constants,
        registers,
        free: 0,
        line: 1,
        breaks: Vec::new(),
    };
    for parameter in 0..usize::from(function.parameters) {
        let register = compiler.reserve(1)?;
        compiler.declare(parameter, register);
    }
    compiler.block(&function.body)?;
    compiler.line = function.last_line;
    compiler.emit(Instruction::Return { from: 0, count: 0 });
    Ok(Arc::new(compiler.prototype))
}

struct Compiler<'a> {
    /// What errors show instead of the name of a field with a computed name.
    unknown: StringId,
    function: &'a Function,
    /// All functions of the script.
    functions: &'a [Function],
    /// The results for those before this one, until the function around them takes them.
    earlier: &'a mut [Option<Compiled<Arc<Prototype>>>],
    prototype: Prototype,
    /// The positions of the constants.
    constants: BTreeMap<ConstantKey, u16>,
    /// The registers of the local variables that are visible.
    registers: Vec<Register>,
    /// The first register that is not in use.
    free: Register,
    /// The line of the next instructions.
    line: u32,
    /// For each loop around the present place, the jumps to its end.
    breaks: Vec<Vec<usize>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ConstantKey {
    Nil,
    Boolean(bool),
    Number(u64),
    String(u32),
}

/// An operand that was evaluated, except that a shared variable is only read when the operation is executed.
#[derive(Clone, Copy)]
enum Pending {
    Ready(Operand),
    Shared(Register),
}

impl Compiler<'_> {
    fn error(&self, text: &'static str) -> CompileError {
        CompileError { line: self.line, text }
    }

    /// Adds an instruction. Returns its position.
    fn emit(&mut self, instruction: Instruction) -> usize {
        self.prototype.instructions.push(instruction);
        self.prototype.lines.push(self.line);
        self.prototype.instructions.len() - 1
    }

    /// Takes the next `count` free registers, and returns the first one. Callers release them by resetting
    /// `free`.
    fn reserve(&mut self, count: u8) -> Compiled<Register> {
        let first = self.free;
        let free = first.checked_add(count).filter(|free| *free <= REGISTERS_MAX);
        self.free = free.ok_or_else(|| self.error("function or expression too complex"))?;
        self.prototype.registers = self.prototype.registers.max(self.free);
        Ok(first)
    }

    fn constant(&mut self, value: Value) -> Compiled<Operand> {
        let key = match value {
            Value::Boolean(value) => ConstantKey::Boolean(value),
            Value::Number(number) => ConstantKey::Number(number.to_bits()),
            Value::String(id) => ConstantKey::String(id.0),
            _ => ConstantKey::Nil,
        };
        let constants = &mut self.prototype.constants;
        let index = *self.constants.entry(key).or_insert_with(|| {
            constants.push(value);
            u16::try_from(constants.len() - 1).unwrap_or(u16::MAX)
        });
        index.checked_add(FIRST_CONSTANT).ok_or_else(|| self.error("function has too many constants"))
    }

    /// The index of a global variable's name among the constants. Unlike an operand, it has no offset.
    fn name_constant(&mut self, name: StringId) -> Compiled<u16> {
        Ok(self.constant(Value::String(name))? - FIRST_CONSTANT)
    }

    /// Lets a jump lead to the next instruction.
    fn patch(&mut self, jump: usize) {
        let next = self.prototype.instructions.len();
        self.patch_to(jump, next);
    }

    fn patch_to(&mut self, jump: usize, target: usize) {
        use Instruction::{ForEach, ForLoop, ForPrepare, Jump, JumpIf};
        let distance = i32::try_from(target).expect("a script has less than 2^31 instructions")
            - i32::try_from(jump + 1).expect("a script has less than 2^31 instructions");
        match &mut self.prototype.instructions[jump] {
            Jump { offset }
            | JumpIf { offset, .. }
            | ForPrepare { offset, .. }
            | ForLoop { offset, .. }
            | ForEach { offset, .. } => *offset = distance,
            other => unreachable!("{other:?} is not a jump"),
        }
    }

    /// Assigns a register, which has its value already, to a local variable.
    fn declare(&mut self, local: LocalId, register: Register) {
        self.registers[local] = register;
        if self.function.locals[local].is_shared {
            self.emit(Instruction::Share { register });
        }
    }

    /// Records the variable or field from which operand number `operand` of an instruction comes. If the
    /// instruction fails, the error names it, as in `attempt to index local 'x'`.
    fn name_operand(&mut self, instruction: usize, operand: u8, expression: &Expression) {
        let (kind, name) = match expression {
            Expression::Local(local) => ("local", self.function.locals[*local].name),
            Expression::Upvalue(index) => ("upvalue", self.function.upvalues[usize::from(*index)].name),
            Expression::Global(name) => ("global", *name),
            Expression::Index(parts, _) => match parts[1] {
                Expression::Constant(Value::String(name)) => ("field", name),
                _ => ("field", self.unknown),
            },
            // As in Lua, the result has the name of the second part if the first one is a constant.
            Expression::And(parts) | Expression::Or(parts) => match &parts[0] {
                Expression::Constant(first)
                    if first.is_truthy() == matches!(expression, Expression::And(_)) =>
                {
                    return self.name_operand(instruction, operand, &parts[1]);
                }
                _ => return,
            },
            Expression::Single(inner) => return self.name_operand(instruction, operand, inner),
            _ => return,
        };
        self.add_origin(instruction, operand, kind, name);
    }

    fn add_origin(&mut self, instruction: usize, operand: u8, kind: &'static str, name: StringId) {
        let instruction = u32::try_from(instruction).expect("a script has less than 2^31 instructions");
        self.prototype.origins.push(Origin { instruction, operand, kind, name });
    }

    fn block(&mut self, statements: &[Statement]) -> Compiled<()> {
        let free = self.free;
        self.statements(statements)?;
        self.free = free;
        Ok(())
    }

    fn statements(&mut self, statements: &[Statement]) -> Compiled<()> {
        statements.iter().try_for_each(|statement| self.statement(statement))
    }

    fn statement(&mut self, statement: &Statement) -> Compiled<()> {
        self.line = statement.line;
        let free = self.free;
        match &statement.kind {
            // The registers of the new variables remain in use.
            StatementKind::Local(locals, values) => return self.local(locals, values),
            StatementKind::LocalFunction(local, function) => {
                let register = self.reserve(1)?;
                self.emit(Instruction::Nil { from: register, count: 1 });
                self.declare(*local, register);
                return self.assign_local(*local, |compiler, to| compiler.function_to(*function, to));
            }
            StatementKind::Assign(targets, values) => self.assign(targets, values)?,
            StatementKind::Call(call) => drop(self.call(call, 0)?),
            StatementKind::Do(body) => self.block(body)?,
            StatementKind::While(condition, body) => {
                let start = self.prototype.instructions.len();
                let exits = self.jumps(condition, false)?;
                self.breaks.push(Vec::new());
                self.block(body)?;
                let back = self.emit(Instruction::Jump { offset: 0 });
                self.patch_to(back, start);
                exits.into_iter().for_each(|exit| self.patch(exit));
                self.end_loop();
            }
            StatementKind::Repeat(body, condition) => {
                let start = self.prototype.instructions.len();
                self.breaks.push(Vec::new());
                self.statements(body)?;
                let back = self.jumps(condition, false)?;
                back.into_iter().for_each(|jump| self.patch_to(jump, start));
                self.end_loop();
            }
            StatementKind::If(branches, otherwise) => self.branches(branches, otherwise)?,
            StatementKind::For(local, range, body) => self.numeric_loop(*local, range, body)?,
            StatementKind::ForEach(locals, iterator, body) => self.iterator_loop(locals, iterator, body)?,
            StatementKind::Return(values) => self.return_values(values)?,
            StatementKind::Break => {
                let jump = self.emit(Instruction::Jump { offset: 0 });
                self.breaks.last_mut().expect("the parser has checked that there is a loop").push(jump);
            }
        }
        self.free = free;
        Ok(())
    }

    /// Lets the `break` statements of the innermost loop jump to the next instruction.
    fn end_loop(&mut self) {
        let breaks = self.breaks.pop().expect("the loop has begun");
        breaks.into_iter().for_each(|jump| self.patch(jump));
    }

    fn local(&mut self, locals: &[LocalId], values: &[Expression]) -> Compiled<()> {
        let first = self.free;
        self.values(values, Some(locals.len()))?;
        for (register, local) in (first..).zip(locals) {
            self.declare(*local, register);
        }
        Ok(())
    }

    fn branches(
        &mut self,
        branches: &[(Expression, Vec<Statement>)],
        otherwise: &[Statement],
    ) -> Compiled<()> {
        let mut ends = Vec::new();
        for (at, (condition, body)) in branches.iter().enumerate() {
            let next = self.jumps(condition, false)?;
            self.block(body)?;
            if at + 1 < branches.len() || !otherwise.is_empty() {
                ends.push(self.emit(Instruction::Jump { offset: 0 }));
            }
            next.into_iter().for_each(|jump| self.patch(jump));
        }
        self.block(otherwise)?;
        ends.into_iter().for_each(|jump| self.patch(jump));
        Ok(())
    }

    fn numeric_loop(&mut self, local: LocalId, range: &[Expression], body: &[Statement]) -> Compiled<()> {
        let from = self.free;
        range.iter().try_for_each(|value| self.push(value).map(drop))?;
        if range.len() == 2 {
            self.push(&Expression::Constant(Value::Number(1.0)))?;
        }
        let register = self.reserve(1)?;
        let prepare = self.emit(Instruction::ForPrepare { from, offset: 0 });
        let line = self.line;
        self.breaks.push(Vec::new());
        self.declare(local, register);
        self.block(body)?;
        self.patch(prepare);
        self.line = line;
        let back = self.emit(Instruction::ForLoop { from, offset: 0 });
        self.patch_to(back, prepare + 1);
        self.end_loop();
        Ok(())
    }

    fn iterator_loop(
        &mut self,
        locals: &[LocalId],
        iterator: &[Expression],
        body: &[Statement],
    ) -> Compiled<()> {
        let from = self.free;
        self.values(iterator, Some(3))?;
        let line = self.line;
        // The call needs room for the iterator and its two arguments.
        let count = u8::try_from(locals.len()).expect("the number of variables is limited");
        let first = self.reserve(count.max(3))?;
        let start = self.emit(Instruction::Jump { offset: 0 });
        self.breaks.push(Vec::new());
        (first..).zip(locals).for_each(|(register, local)| self.declare(*local, register));
        self.block(body)?;
        self.patch(start);
        self.line = line;
        self.emit(Instruction::ForCall { from, results: count });
        let back = self.emit(Instruction::ForEach { from, offset: 0 });
        self.patch_to(back, start + 1);
        self.end_loop();
        Ok(())
    }

    fn return_values(&mut self, values: &[Expression]) -> Compiled<()> {
        if let [Expression::Call(call)] = values {
            let (function, arguments) = self.prepare_call(call)?;
            let tail_call = self.emit(Instruction::TailCall { function, arguments });
            self.name_function(tail_call, call);
            // Only reached if it was a library function, whose results are then in the registers.
            self.emit(Instruction::Return { from: function, count: ALL });
            return Ok(());
        }
        if let [Expression::Local(local)] = values
            && !self.function.locals[*local].is_shared
        {
            self.emit(Instruction::Return { from: self.registers[*local], count: 1 });
            return Ok(());
        }
        let from = self.free;
        let count = self.values(values, None)?;
        self.emit(Instruction::Return { from, count });
        Ok(())
    }

    /// Evaluates expressions into the next registers. With `wanted`, exactly this number of registers get
    /// values. Returns their number, or [`ALL`] if it depends on the last expression.
    fn values(&mut self, values: &[Expression], wanted: Option<usize>) -> Compiled<u8> {
        let count = |count: usize| u8::try_from(count).unwrap_or(REGISTERS_MAX + 1);
        let Some((last, others)) = values.split_last() else {
            let missing = count(wanted.unwrap_or_default());
            if missing > 0 {
                let from = self.reserve(missing)?;
                self.emit(Instruction::Nil { from, count: missing });
            }
            return Ok(missing);
        };
        for (at, value) in others.iter().enumerate() {
            let register = self.push(value)?;
            if wanted.is_some_and(|wanted| at >= wanted) {
                // The value is not needed, but its expression may have an effect.
                self.free = register;
            }
        }
        if let Expression::Call(_) | Expression::VarArgs = last {
            let results = wanted.map_or(ALL, |wanted| count(wanted.saturating_sub(others.len())));
            self.open(last, results)?;
            return Ok(if results == ALL { ALL } else { count(wanted.unwrap_or_default()) });
        }
        let register = self.push(last)?;
        let Some(wanted) = wanted else { return Ok(count(values.len())) };
        if values.len() > wanted {
            self.free = register;
        } else if values.len() < wanted {
            let missing = count(wanted - values.len());
            let from = self.reserve(missing)?;
            self.emit(Instruction::Nil { from, count: missing });
        }
        Ok(count(wanted))
    }

    /// Evaluates a call or `...` into the next registers, with this number of results.
    fn open(&mut self, expression: &Expression, results: u8) -> Compiled<()> {
        let first = match expression {
            Expression::Call(call) => self.call(call, results)?,
            _ => {
                let to = self.free;
                self.emit(Instruction::VarArgs { to, count: results });
                to
            }
        };
        self.free = first;
        if results != ALL {
            self.reserve(results)?;
        }
        Ok(())
    }

    /// Evaluates an expression into the next register.
    fn push(&mut self, expression: &Expression) -> Compiled<Register> {
        if let Expression::Call(_) = expression {
            let to = self.free;
            self.open(expression, 1)?;
            return Ok(to);
        }
        let to = self.reserve(1)?;
        self.evaluate(expression, to)?;
        self.free = to + 1;
        Ok(to)
    }

    fn assign(&mut self, targets: &[Expression], values: &[Expression]) -> Compiled<()> {
        if let ([target], [value]) = (targets, values) {
            return self.assign_one(target, value);
        }
        // Evaluate the parts of all targets first, then all values, and then store the values.
        let mut places = Vec::with_capacity(targets.len());
        for target in targets {
            places.push(match target {
                Expression::Index(parts, _) => Some([self.push(&parts[0])?, self.push(&parts[1])?]),
                _ => None,
            });
        }
        let first = self.free;
        self.values(values, Some(targets.len()))?;
        for (at, (target, place)) in targets.iter().zip(places).enumerate().rev() {
            let value =
                Operand::from(first) + Operand::try_from(at).expect("the number of targets is limited");
            if let Some([object, key]) = place {
                let set = self.emit(Instruction::Set { object, key: key.into(), value });
                if let Expression::Index(parts, _) = target {
                    self.name_operand(set, 0, &parts[0]);
                }
            } else {
                self.store(target, value)?;
            }
        }
        Ok(())
    }

    fn assign_one(&mut self, target: &Expression, value: &Expression) -> Compiled<()> {
        match target {
            Expression::Local(local) => {
                let is_simple =
                    !matches!(value, Expression::And(_) | Expression::Or(_) | Expression::Single(_));
                if is_simple {
                    return self.assign_local(*local, |compiler, to| compiler.evaluate(value, to));
                }
                // These write to the register before they have read all variables.
                let register = self.push(value)?;
                self.store(target, register.into())
            }
            Expression::Index(parts, line) => {
                let object = self.any_register(&parts[0])?;
                let [key, value] = self.operands(&parts[1], value)?;
                self.line = *line;
                let set = self.emit(Instruction::Set { object, key, value });
                self.name_operand(set, 0, &parts[0]);
                Ok(())
            }
            _ => {
                let value = self.operand(value)?;
                let value = self.ready(value)?;
                self.store(target, value)
            }
        }
    }

    /// Evaluates something into a local variable.
    fn assign_local(
        &mut self,
        local: LocalId,
        evaluate: impl FnOnce(&mut Self, Register) -> Compiled<()>,
    ) -> Compiled<()> {
        let register = self.registers[local];
        if !self.function.locals[local].is_shared {
            return evaluate(self, register);
        }
        let value = self.reserve(1)?;
        evaluate(self, value)?;
        self.emit(Instruction::SetShared { variable: register, value: value.into() });
        self.free = value;
        Ok(())
    }

    /// Stores a value in a variable.
    fn store(&mut self, target: &Expression, value: Operand) -> Compiled<()> {
        match target {
            Expression::Local(local) => {
                let register = self.registers[*local];
                self.emit(if self.function.locals[*local].is_shared {
                    Instruction::SetShared { variable: register, value }
                } else {
                    Instruction::Move { to: register, value }
                });
            }
            Expression::Upvalue(index) => drop(self.emit(Instruction::SetUpvalue { index: *index, value })),
            Expression::Global(name) => {
                let name = self.name_constant(*name)?;
                self.emit(Instruction::SetGlobal { name, value });
            }
            other => unreachable!("{other:?} is not a variable"),
        }
        Ok(())
    }

    /// Evaluates an expression, if it is not a constant or a local variable already.
    fn operand(&mut self, expression: &Expression) -> Compiled<Pending> {
        Ok(match expression {
            Expression::Constant(value) => Pending::Ready(self.constant(*value)?),
            Expression::Local(local) if self.function.locals[*local].is_shared => {
                Pending::Shared(self.registers[*local])
            }
            Expression::Local(local) => Pending::Ready(self.registers[*local].into()),
            _ => Pending::Ready(self.push(expression)?.into()),
        })
    }

    /// Completes an operand: emits the read of a shared variable into a new register. This happens after the
    /// other operand was evaluated, which may have changed the variable.
    fn ready(&mut self, pending: Pending) -> Compiled<Operand> {
        match pending {
            Pending::Ready(operand) => Ok(operand),
            Pending::Shared(variable) => {
                let to = self.reserve(1)?;
                self.emit(Instruction::GetShared { to, variable });
                Ok(to.into())
            }
        }
    }

    fn operands(&mut self, first: &Expression, second: &Expression) -> Compiled<[Operand; 2]> {
        let pending = [self.operand(first)?, self.operand(second)?];
        Ok([self.ready(pending[0])?, self.ready(pending[1])?])
    }

    /// The register of a local variable, or a new one with the value of the expression.
    fn any_register(&mut self, expression: &Expression) -> Compiled<Register> {
        match expression {
            Expression::Local(local) if !self.function.locals[*local].is_shared => Ok(self.registers[*local]),
            _ => self.push(expression),
        }
    }

    /// Evaluates an expression into a register. The registers from `free` on can be used meanwhile.
    fn evaluate(&mut self, expression: &Expression, to: Register) -> Compiled<()> {
        let free = self.free;
        match expression {
            Expression::Constant(Value::Nil) => drop(self.emit(Instruction::Nil { from: to, count: 1 })),
            Expression::Constant(_) | Expression::Local(_) => self.copy(expression, to)?,
            Expression::Upvalue(index) => drop(self.emit(Instruction::GetUpvalue { to, index: *index })),
            Expression::Global(name) => {
                let name = self.name_constant(*name)?;
                self.emit(Instruction::GetGlobal { to, name });
            }
            Expression::VarArgs => drop(self.emit(Instruction::VarArgs { to, count: 1 })),
            Expression::Function(function) => self.function_to(*function, to)?,
            Expression::Index(parts, line) => {
                let [object, key] = self.operands(&parts[0], &parts[1])?;
                self.line = *line;
                let get = self.emit(Instruction::Get { to, object, key });
                self.name_operand(get, 0, &parts[0]);
            }
            Expression::Call(call) => {
                let result = self.call(call, 1)?;
                self.emit(Instruction::Move { to, value: result.into() });
            }
            Expression::Single(inner) => self.evaluate(inner, to)?,
            Expression::Negate(operand) | Expression::Length(operand) => {
                self.unary(expression, operand, to)?;
            }
            Expression::Arithmetic(operator, parts, line) => {
                let [left, right] = self.operands(&parts[0], &parts[1])?;
                self.line = *line;
                let operator = *operator;
                let at = self.emit(Instruction::Arithmetic { operator, to, left, right });
                self.name_operand(at, 0, &parts[0]);
                self.name_operand(at, 1, &parts[1]);
            }
            Expression::Concatenate(parts, line) => self.concatenate(parts, *line, to)?,
            Expression::Not(inner)
                if !matches!(**inner, Expression::Compare(..) | Expression::And(_) | Expression::Or(_)) =>
            {
                self.unary(expression, inner, to)?;
            }
            Expression::Not(_) | Expression::Compare(..) => {
                let if_true = self.jumps(expression, true)?;
                let value = self.constant(Value::Boolean(false))?;
                self.emit(Instruction::Move { to, value });
                let end = self.emit(Instruction::Jump { offset: 0 });
                if_true.into_iter().for_each(|jump| self.patch(jump));
                let value = self.constant(Value::Boolean(true))?;
                self.emit(Instruction::Move { to, value });
                self.patch(end);
            }
            Expression::And(_) | Expression::Or(_) => self.logical_chain(expression, to)?,
            Expression::Table(fields, line) => self.table(fields, *line, to)?,
        }
        self.free = free;
        Ok(())
    }

    /// Evaluates a chain of `and` and `or` into a register.
    fn logical_chain(&mut self, mut first: &Expression, to: Register) -> Compiled<()> {
        let mut links = Vec::new();
        while let Expression::And(parts) | Expression::Or(parts) = first {
            links.push((&parts[1], matches!(first, Expression::Or(_))));
            first = &parts[0];
        }
        self.evaluate(first, to)?;
        for (second, wanted) in links.into_iter().rev() {
            let end = self.emit(Instruction::JumpIf { value: to, wanted, offset: 0 });
            self.evaluate(second, to)?;
            self.patch(end);
        }
        Ok(())
    }

    fn copy(&mut self, expression: &Expression, to: Register) -> Compiled<()> {
        match self.operand(expression)? {
            Pending::Shared(variable) => drop(self.emit(Instruction::GetShared { to, variable })),
            Pending::Ready(value) if value != Operand::from(to) => {
                self.emit(Instruction::Move { to, value });
            }
            Pending::Ready(_) => {}
        }
        Ok(())
    }

    fn unary(&mut self, expression: &Expression, operand: &Expression, to: Register) -> Compiled<()> {
        let pending = self.operand(operand)?;
        let value = self.ready(pending)?;
        let instruction = match expression {
            Expression::Length(_) => Instruction::Length { to, value },
            Expression::Not(_) => Instruction::Not { to, value },
            _ => Instruction::Negate { to, value },
        };
        let at = self.emit(instruction);
        self.name_operand(at, 0, operand);
        Ok(())
    }

    fn concatenate(&mut self, parts: &[Expression], line: u32, to: Register) -> Compiled<()> {
        let from = self.free;
        parts.iter().try_for_each(|part| self.push(part).map(drop))?;
        self.line = line;
        let count = u8::try_from(parts.len()).expect("the number of registers is limited");
        let at = self.emit(Instruction::Concatenate { to, from, count });
        for (operand, part) in (0..).zip(parts) {
            self.name_operand(at, operand, part);
        }
        Ok(())
    }

    /// Creates a function in a register.
    fn function_to(&mut self, function: FunctionIndex, to: Register) -> Compiled<()> {
        let mut prototype = self.earlier[function].take().expect("a function occurs once")?;
        let upvalues = self.functions[function].upvalues.iter().map(|outer| match outer.source {
            OuterSource::Local(local) => Upvalue::Register(self.registers[local]),
            OuterSource::Upvalue(index) => Upvalue::Outer(index),
        });
        Arc::get_mut(&mut prototype).expect("it is not shared yet").upvalues = upvalues.collect();
        self.prototype.prototypes.push(prototype);
        let prototype = u16::try_from(self.prototype.prototypes.len() - 1)
            .map_err(|_| self.error("too many functions"))?;
        self.emit(Instruction::Function { to, prototype });
        Ok(())
    }

    fn table(&mut self, fields: &[Field], line: u32, to: Register) -> Compiled<()> {
        let mut values = fields.iter().filter(|field| matches!(field, Field::Value(_))).count();
        let named = fields.len() - values;
        // The number of values is unknown if the last one is a call, and then it does not count.
        let is_open = matches!(fields.last(), Some(Field::Value(Expression::Call(_) | Expression::VarArgs)));
        values -= usize::from(is_open);
        let [reserved, fields_reserved] =
            [values, named].map(|count| u16::try_from(rounded_size(count)).unwrap_or(u16::MAX));
        // The values come after the table.
        let table = self.reserve(1)?;
        self.emit(Instruction::Table { to: table, values: reserved, fields: fields_reserved });
        let (mut offset, mut pending) = (0, 0_u8);
        for (at, field) in fields.iter().enumerate() {
            match field {
                Field::Named(key, value) => {
                    let free = self.free;
                    let [key, value] = self.operands(key, value)?;
                    self.emit(Instruction::Set { object: table, key, value });
                    self.free = free;
                }
                Field::Value(value) if is_open && at + 1 == fields.len() => {
                    self.open(value, ALL)?;
                    self.emit(Instruction::SetList { table, count: ALL, offset });
                    pending = 0;
                }
                Field::Value(value) => {
                    self.push(value)?;
                    pending += 1;
                    if usize::from(pending) == VALUES_PER_GROUP {
                        self.emit(Instruction::SetList { table, count: pending, offset });
                        offset += u32::from(pending);
                        (self.free, pending) = (table + 1, 0);
                    }
                }
            }
        }
        if pending > 0 {
            self.emit(Instruction::SetList { table, count: pending, offset });
        }
        self.line = line;
        self.emit(Instruction::Move { to, value: table.into() });
        Ok(())
    }

    /// Compiles a call. Returns the register of the first result.
    fn call(&mut self, call: &Call, results: u8) -> Compiled<Register> {
        let (function, arguments) = self.prepare_call(call)?;
        let at = self.emit(Instruction::Call { function, arguments, results });
        self.name_function(at, call);
        Ok(function)
    }

    /// Evaluates a function and its arguments. Returns the register of the function and the number of
    /// arguments.
    fn prepare_call(&mut self, mut call: &Call) -> Compiled<(Register, u8)> {
        let (function, mut later) = (self.free, Vec::new());
        while let Expression::Call(earlier) = &call.function {
            later.push(call);
            call = earlier;
        }
        let object = match call.method {
            Some(_) => self.any_register(&call.function)?,
            None => self.push(&call.function)?,
        };
        let mut arguments = self.arguments(call, function, object)?;
        for next in later.into_iter().rev() {
            let at = self.emit(Instruction::Call { function, arguments, results: 1 });
            self.name_function(at, call);
            let result = self.reserve(1)?;
            (call, arguments) = (next, self.arguments(next, function, result)?);
        }
        Ok((function, arguments))
    }

    /// Evaluates the arguments of a call, and returns their number. A method is first looked up in `object`.
    fn arguments(&mut self, call: &Call, function: Register, object: Register) -> Compiled<u8> {
        if let Some(method) = call.method {
            self.free = function;
            self.reserve(2)?;
            let name = self.constant(Value::String(method))?;
            self.line = call.line;
            let at = self.emit(Instruction::Method { to: function, object, name });
            self.name_operand(at, 0, &call.function);
        }
        let count = self.values(&call.arguments, None)?;
        self.free = function;
        // The results use the registers from the function on.
        self.reserve(1)?;
        self.free = function;
        self.line = call.line;
        Ok(if count == ALL { ALL } else { count + u8::from(call.method.is_some()) })
    }

    /// Records the name of the function that the instruction `at` calls, for errors.
    fn name_function(&mut self, at: usize, call: &Call) {
        match call.method {
            Some(name) => self.add_origin(at, 0, "method", name),
            None => self.name_operand(at, 0, &call.function),
        }
    }

    /// Evaluates a condition. Returns the jumps that are taken if its truth is `wanted`.
    fn jumps(&mut self, condition: &Expression, wanted: bool) -> Compiled<Vec<usize>> {
        let free = self.free;
        let jumps = match condition {
            Expression::Single(inner) => self.jumps(inner, wanted)?,
            Expression::Not(inner) => self.jumps(inner, !wanted)?,
            Expression::And(_) | Expression::Or(_) => self.jumps_of_chain(condition, wanted)?,
            Expression::Constant(value) => {
                if value.is_truthy() == wanted {
                    vec![self.emit(Instruction::Jump { offset: 0 })]
                } else {
                    Vec::new()
                }
            }
            Expression::Compare(relation, parts, line) => {
                let [mut left, mut right] = self.operands(&parts[0], &parts[1])?;
                if matches!(relation, Relation::Greater | Relation::GreaterOrEqual) {
                    std::mem::swap(&mut left, &mut right);
                }
                let comparison = match relation {
                    Relation::Equal | Relation::NotEqual => Comparison::Equal,
                    Relation::Less | Relation::Greater => Comparison::Less,
                    Relation::LessOrEqual | Relation::GreaterOrEqual => Comparison::LessOrEqual,
                };
                let wanted = wanted != (*relation == Relation::NotEqual);
                self.line = *line;
                self.emit(Instruction::Compare { comparison, wanted, left, right });
                vec![self.emit(Instruction::Jump { offset: 0 })]
            }
            _ => {
                let value = self.any_register(condition)?;
                vec![self.emit(Instruction::JumpIf { value, wanted, offset: 0 })]
            }
        };
        self.free = free;
        Ok(jumps)
    }

    /// Like [`Compiler::jumps`], for a chain of `and` and `or`.
    fn jumps_of_chain(&mut self, mut first: &Expression, mut wanted: bool) -> Compiled<Vec<usize>> {
        let mut links = Vec::new();
        while let Expression::And(parts) | Expression::Or(parts) = first {
            // The value for which the second part is not evaluated.
            let decisive = matches!(first, Expression::Or(_));
            links.push((&parts[1], decisive, wanted));
            (first, wanted) = (&parts[0], decisive);
        }
        let mut jumps = self.jumps(first, wanted)?;
        for (second, decisive, wanted) in links.into_iter().rev() {
            let more = self.jumps(second, wanted)?;
            if decisive != wanted {
                jumps.drain(..).for_each(|jump| self.patch(jump));
            }
            jumps.extend(more);
        }
        Ok(jumps)
    }
}

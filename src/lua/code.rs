//! The instructions of compiled functions.

use std::sync::Arc;

use super::value::{StringId, Value};

/// A local variable or an intermediate result: its position after the start of the function's frame.
pub(super) type Register = u8;

/// A register, or a constant of the function from [`FIRST_CONSTANT`] on.
pub(super) type Operand = u16;

/// Operands from here on are constants.
pub(super) const FIRST_CONSTANT: Operand = 256;

/// A number of arguments or results that is only known when the instruction is executed: all values up to the
/// end of the stack.
pub(super) const ALL: u8 = u8::MAX;

/// One instruction. Results are stored in the register `to`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Instruction {
    /// Copies a value.
    Move {
        to: Register,
        value: Operand,
    },
    /// Sets registers to `nil`.
    Nil {
        from: Register,
        count: u8,
    },
    /// Puts the value of a register into a new shared variable, to which the register then refers.
    Share {
        register: Register,
    },
    /// Reads the shared variable to which a register refers.
    GetShared {
        to: Register,
        variable: Register,
    },
    SetShared {
        variable: Register,
        value: Operand,
    },
    /// Reads a variable of a function around this one.
    GetUpvalue {
        to: Register,
        index: u8,
    },
    SetUpvalue {
        index: u8,
        value: Operand,
    },
    GetGlobal {
        to: Register,
        name: u16,
    },
    SetGlobal {
        name: u16,
        value: Operand,
    },
    Get {
        to: Register,
        object: Operand,
        key: Operand,
    },
    Set {
        object: Register,
        key: Operand,
        value: Operand,
    },
    /// Creates a table with room for these numbers of values and fields, see [`rounded_size`].
    Table {
        to: Register,
        values: u16,
        fields: u16,
    },
    /// Stores the values of the registers after that of a table as its elements, from `offset + 1` on.
    SetList {
        table: Register,
        count: u8,
        offset: u32,
    },
    /// Reads the method `name`, and stores the object in the next register as the first argument.
    Method {
        to: Register,
        object: Register,
        name: Operand,
    },
    Arithmetic {
        operator: Operator,
        to: Register,
        left: Operand,
        right: Operand,
    },
    Negate {
        to: Register,
        value: Operand,
    },
    Not {
        to: Register,
        value: Operand,
    },
    Length {
        to: Register,
        value: Operand,
    },
    /// Joins the values of `count` registers.
    Concatenate {
        to: Register,
        from: Register,
        count: u8,
    },
    Jump {
        offset: i32,
    },
    /// Jumps if the truth of the value is `wanted`.
    JumpIf {
        value: Register,
        wanted: bool,
        offset: i32,
    },
    /// Skips the next instruction, a jump, unless the result is `wanted`.
    Compare {
        comparison: Comparison,
        wanted: bool,
        left: Operand,
        right: Operand,
    },
    /// Calls the function in a register with the arguments after it, and stores the results from that
    /// register on.
    Call {
        function: Register,
        arguments: u8,
        results: u8,
    },
    /// Calls a function, whose frame replaces that of this function. The results of a library function are
    /// stored in the registers, and the next instruction returns them.
    TailCall {
        function: Register,
        arguments: u8,
    },
    Return {
        from: Register,
        count: u8,
    },
    /// Checks the start, the limit and the step of a loop, and jumps to its end ([`Instruction::ForLoop`]).
    ForPrepare {
        from: Register,
        offset: i32,
    },
    /// Adds the step. Unless the limit is exceeded, stores the number in the fourth register, and jumps back.
    ForLoop {
        from: Register,
        offset: i32,
    },
    /// Calls the iterator in the first of three registers, and stores its results after them.
    ForCall {
        from: Register,
        results: u8,
    },
    /// Jumps back to the start of the loop, unless the iterator has returned `nil`.
    ForEach {
        from: Register,
        offset: i32,
    },
    Function {
        to: Register,
        prototype: u16,
    },
    /// Stores the additional arguments of the function.
    VarArgs {
        to: Register,
        count: u8,
    },
}

const _: () = assert!(size_of::<Instruction>() <= 8, "instructions should be small");

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Power,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Comparison {
    Equal,
    Less,
    LessOrEqual,
}

/// Where a function finds a variable of the functions around it, when it is created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Upvalue {
    /// A register of the function that creates it, which refers to a shared variable.
    Register(Register),
    /// A variable that the function that creates it has from the functions around it, too.
    Outer(u8),
}

/// What an error says about a value: `global 'x'`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Origin {
    /// The index of the instruction.
    pub instruction: u32,
    /// Which operand of the instruction, from 0 on.
    pub operand: u8,
    /// `local`, `global`, `field`, `upvalue` or `method`.
    pub kind: &'static str,
    pub name: StringId,
}

/// A compiled function.
#[derive(Debug, Default)]
pub(super) struct Prototype {
    pub instructions: Vec<Instruction>,
    /// The line of each instruction.
    pub lines: Vec<u32>,
    pub constants: Vec<Value>,
    pub prototypes: Vec<Arc<Prototype>>,
    pub upvalues: Vec<Upvalue>,
    /// For errors, in the order of the instructions.
    pub origins: Vec<Origin>,
    pub parameters: u8,
    pub has_varargs: bool,
    /// The number of registers.
    pub registers: u8,
    /// The name of the script, for errors.
    pub source: Arc<str>,
}

impl Prototype {
    /// The size that is counted for it without the functions in it, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let parts = self.instructions.len() + self.constants.len() + self.origins.len() + self.upvalues.len();
        256 + 24 * parts + self.source.len()
    }

    /// The name of the script and the line of an instruction, as errors begin.
    pub(super) fn position(&self, instruction: usize) -> String {
        format!("{}:{}: ", self.source, self.line(instruction))
    }

    pub(super) fn line(&self, instruction: usize) -> u32 {
        self.lines.get(instruction).copied().unwrap_or_default()
    }

    /// Where the operand of an instruction comes from, if that has a name.
    pub(super) fn origin(&self, instruction: usize, operand: u8) -> Option<&Origin> {
        let start = self.origins.partition_point(|origin| (origin.instruction as usize) < instruction);
        let mut of_instruction =
            self.origins[start..].iter().take_while(|origin| origin.instruction as usize == instruction);
        of_instruction.find(|origin| origin.operand == operand)
    }

    /// Adds the constants of this function and of those in it to `values`, and the names for their errors.
    /// The garbage collector must keep them as long as the function exists.
    pub(super) fn add_constants(&self, values: &mut Vec<Value>) {
        values.extend_from_slice(&self.constants);
        values.extend(self.origins.iter().map(|origin| Value::String(origin.name)));
        self.prototypes.iter().for_each(|inner| inner.add_constants(values));
    }
}

/// The number of values or fields for which a table constructor reserves room, as in Lua 5.1: rounded up to
/// four significant bits. The order of the fields depends on it.
pub(super) fn rounded_size(size: usize) -> usize {
    let (mut mantissa, mut exponent) = (size, 0);
    while mantissa >= 16 {
        mantissa = mantissa.div_ceil(2);
        exponent += 1;
    }
    mantissa << exponent
}

//! The syntax tree of a script.
//!
//! The parser limits the depth of a tree, except along first operands: `f()()()` and `a or b or c` are chains
//! that can have many thousands of links. So no code may follow a chain by recursion without a limit.

use crate::code::Operator;
use crate::value::{StringId, Value};

/// A local variable of a function: its position in [`Function::locals`].
pub(super) type LocalId = usize;

/// A function: its position in the list of all functions of a script. It comes after the functions in it.
pub(super) type FunctionIndex = usize;

/// An expression. The numbers are lines of the script, for errors.
#[derive(Debug, Default)]
pub(super) enum Expression {
    Constant(Value),
    Local(LocalId),
    /// A variable of a function around this one: its position in [`Function::upvalues`].
    Upvalue(u8),
    Global(StringId),
    #[default]
    VarArgs,
    Function(FunctionIndex),
    Index(Box<[Expression; 2]>, u32),
    Call(Box<Call>),
    /// In parentheses, so that only the first result counts.
    Single(Box<Expression>),
    Not(Box<Expression>),
    Negate(Box<Expression>),
    Length(Box<Expression>),
    Arithmetic(Operator, Box<[Expression; 2]>, u32),
    Concatenate(Vec<Expression>, u32),
    Compare(Relation, Box<[Expression; 2]>, u32),
    And(Box<[Expression; 2]>),
    Or(Box<[Expression; 2]>),
    Table(Vec<Field>, u32),
}

impl Expression {
    /// Removes the first operand, if this can be a link of a chain.
    fn take_first(&mut self) -> Option<Expression> {
        use Expression::{And, Arithmetic, Compare, Index, Or};
        let first = match self {
            Index(parts, _) | Arithmetic(_, parts, _) | Compare(_, parts, _) | And(parts) | Or(parts) => {
                &mut parts[0]
            }
            Expression::Call(call) => &mut call.function,
            _ => return None,
        };
        Some(std::mem::take(first))
    }
}

impl Drop for Expression {
    fn drop(&mut self) {
        let mut next = self.take_first();
        while let Some(mut link) = next {
            next = link.take_first();
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Relation {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Debug)]
pub(super) enum Field {
    Value(Expression),
    Named(Expression, Expression),
}

#[derive(Debug, Default)]
pub(super) struct Call {
    pub function: Expression,
    pub method: Option<StringId>,
    pub arguments: Vec<Expression>,
    pub line: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Function {
    pub(super) locals: Vec<Local>,
    pub(super) upvalues: Vec<Outer>,
    /// The first locals are the parameters.
    pub(super) parameters: u8,
    pub(super) has_varargs: bool,
    pub(super) body: Vec<Statement>,
    pub(super) last_line: u32,
}

#[derive(Debug)]
pub(super) struct Local {
    pub name: StringId,
    /// Whether a function inside of this one uses it.
    pub is_shared: bool,
}

/// A variable of a function around this one.
#[derive(Debug)]
pub(super) struct Outer {
    pub name: StringId,
    pub source: OuterSource,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OuterSource {
    Local(LocalId),
    Upvalue(u8),
}

#[derive(Debug)]
pub(super) struct Statement {
    pub kind: StatementKind,
    pub line: u32,
}

#[derive(Debug)]
pub(super) enum StatementKind {
    Local(Vec<LocalId>, Vec<Expression>),
    LocalFunction(LocalId, FunctionIndex),
    Assign(Vec<Expression>, Vec<Expression>),
    Call(Box<Call>),
    Do(Vec<Statement>),
    While(Expression, Vec<Statement>),
    Repeat(Vec<Statement>, Expression),
    /// Conditions with their blocks, and the block after `else`.
    If(Vec<(Expression, Vec<Statement>)>, Vec<Statement>),
    For(LocalId, Vec<Expression>, Vec<Statement>),
    ForEach(Vec<LocalId>, Vec<Expression>, Vec<Statement>),
    Return(Vec<Expression>),
    Break,
}

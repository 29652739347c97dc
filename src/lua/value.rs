//! Values of the language.

/// A value. Strings, tables, functions and coroutines are stored in the [`Heap`](super::heap::Heap); a value
/// only has their position there, so it can be copied.
#[derive(Clone, Copy, Debug, Default)]
pub enum Value {
    /// No value.
    #[default]
    Nil,
    /// `cjson.null`: a userdata value that JSON encodes as `null`.
    Null,
    /// `true` or `false`.
    Boolean(bool),
    /// A number. Lua 5.1 has no integers.
    Number(f64),
    /// Any bytes.
    String(StringId),
    /// A table.
    Table(TableId),
    /// A function of a script or a library.
    Function(FunctionId),
    /// A coroutine (type `thread`).
    Coroutine(CoroutineId),
    /// A local variable that several functions share. Only the interpreter uses this; a script never gets it.
    Shared(CellId),
}

/// The position of a string in the heap.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StringId(pub(super) u32);

/// The position of a table in the heap.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TableId(pub(super) u32);

/// The position of a function in the heap.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FunctionId(pub(super) u32);

/// The position of a coroutine in the heap.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CoroutineId(pub(super) u32);

/// The position of a shared local variable in the heap.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CellId(pub(super) u32);

impl Value {
    /// Whether a condition with this value holds: all values but `nil` and `false` do.
    pub fn is_truthy(self) -> bool {
        !matches!(self, Value::Nil | Value::Boolean(false))
    }

    /// Whether this is `nil`.
    pub fn is_nil(self) -> bool {
        matches!(self, Value::Nil)
    }

    /// The name of the type, as `type` returns it.
    pub fn type_name(self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::Null => "userdata",
            Value::Boolean(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Table(_) => "table",
            Value::Function(_) => "function",
            Value::Coroutine(_) => "thread",
            Value::Shared(_) => unreachable!("a script never gets a shared variable"),
        }
    }
}

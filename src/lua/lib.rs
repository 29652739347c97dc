//! An interpreter for Lua 5.1, the language of Redis scripts.
//!
//! Every node executes every script, and all nodes must get the same result. The interpreter in C, which
//! Redis uses, cannot guarantee that: it orders tables and functions as keys by their addresses, reaches its
//! memory limit at a moment that depends on the allocator and on earlier scripts, and cannot interrupt a
//! pattern that takes exponential time. So this interpreter computes everything that a script can observe
//! from the script, its arguments, and the replies to its commands:
//!
//! * Steps are counted: instructions, and the work of library functions. The size of the memory is computed
//!   from the lengths of strings and tables. Both have a limit ([`Limits`]).
//! * The fields of a table have the order of Lua 5.1, because applications compare results of `cjson.encode`.
//! * Functions such as `math.sin` do not depend on the processor (crate `libm`).
//! * Every call of a script begins with the same memory: what earlier calls have created was removed.
//!
//! A module uses those in its own row and above:
//!
//! | module | contents |
//! |---|---|
//! | `value`, `number`, `chunks`, `slots`, `strings`, `table`, `names` | values and their memory |
//! | `code`, `compiler` | the instructions; from the text of a script to instructions |
//! | `heap`, `machine`, `memory`, `execute`, `operators`, `coroutine`, `error`, `json_settings` | execution |
//! | [`library`] | the functions that scripts can call |
//!
//! # Known limitations
//!
//! * `collectgarbage` collects nothing, and weak tables keep their fields: garbage is collected when a script
//!   needs much memory.

mod chunks;
mod code;
mod compiler;
mod coroutine;
mod error;
mod execute;
mod heap;
mod json_settings;
pub mod library;
mod machine;
mod memory;
mod names;
mod number;
mod operators;
mod slots;
mod strings;
mod table;
mod value;

#[cfg(test)]
mod tests;

pub use error::{Error, LimitError, Thrown};
pub use heap::{Heap, SavedTable};
pub use machine::{Arguments, Failure, Host, LibraryFunction, Limits, Machine, Rules, Script};
pub use names::Name;
pub use number::{conversion_steps, format_general, format_number, parse_number, to_integer};
pub use strings::Strings;
pub use value::{CoroutineId, FunctionId, StringId, TableId, Value};

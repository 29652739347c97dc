//! Functions that are running, and coroutines, whose functions can be interrupted and continued.

use std::sync::Arc;

use super::code::Prototype;
use super::value::{FunctionId, Value};

/// A function of a script that is running.
#[derive(Clone, Debug)]
pub(super) struct Frame {
    pub(super) function: FunctionId,
    pub(super) prototype: Arc<Prototype>,
    /// The next instruction.
    pub(super) next: usize,
    /// The position of the first register in the stack.
    pub(super) base: usize,
    /// Where the results are stored. The function was there before.
    pub(super) result: usize,
    /// The number of results that the caller needs, or [`ALL`](super::code::ALL).
    pub(super) wanted: u8,
}

/// A coroutine.
#[derive(Clone, Debug, Default)]
pub(super) struct Coroutine {
    pub status: Status,
    /// The values of its functions. While it runs, they are in the machine, and here are those of the
    /// coroutine or script that has resumed it.
    pub stack: Vec<Value>,
    pub frames: Vec<Frame>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum Status {
    /// It has not begun, or it has called `coroutine.yield`.
    Suspended,
    Running,
    /// It has resumed another coroutine.
    Normal,
    /// It has ended.
    #[default]
    Dead,
}

impl Coroutine {
    /// A coroutine that will call this function.
    pub(super) fn new(function: Value) -> Coroutine {
        Coroutine { status: Status::Suspended, stack: vec![function], frames: Vec::new() }
    }

    /// Frees the memory of calls that have returned, because only the present values are counted.
    pub(super) fn shrink(&mut self) {
        fn shrink<T>(items: &mut Vec<T>, spare: usize) {
            if items.capacity() > 3 * items.len() + 2 * spare {
                // A copy, because the allocator does not shrink a block to half of its size.
                let mut smaller = Vec::with_capacity(items.len() + spare);
                smaller.append(items);
                *items = smaller;
            }
        }
        shrink(&mut self.stack, 16);
        shrink(&mut self.frames, 2);
    }

    /// The values that it refers to.
    pub(super) fn values(&self) -> impl Iterator<Item = Value> {
        let functions = self.frames.iter().map(|frame| Value::Function(frame.function));
        self.stack.iter().copied().chain(functions)
    }
}

impl Status {
    /// As `coroutine.status` returns it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Status::Suspended => "suspended",
            Status::Running => "running",
            Status::Normal => "normal",
            Status::Dead => "dead",
        }
    }
}

//! `coroutine`.

use crate::coroutine::Coroutine;
use crate::error::Error;
use crate::heap::Function;
use crate::machine::{Arguments, Host, Machine};
use crate::value::{CoroutineId, Value};

pub(super) fn add(machine: &mut Machine) {
    machine.add_library(
        "coroutine",
        &[
            ("create", |machine, _, arguments| {
                let coroutine = create(machine, arguments)?;
                machine.return_one(Value::Coroutine(coroutine))
            }),
            ("resume", resume),
            ("running", |machine, _, _| {
                let running = machine.coroutines.last().map_or(Value::Nil, |id| Value::Coroutine(*id));
                machine.return_one(running)
            }),
            ("status", |machine, _, arguments| {
                let status = machine.heap.coroutines.get(coroutine(machine, arguments)?.0).status;
                machine.return_string(status.name().as_bytes())
            }),
            ("wrap", |machine, _, arguments| {
                let coroutine = create(machine, arguments)?;
                let upvalues = [Value::Coroutine(coroutine)].into();
                let function = machine.heap.function(Function::Library(resume_wrapped, upvalues));
                machine.return_one(function)
            }),
            ("yield", |_, _, arguments| Err(Error::Yield(arguments.len()))),
        ],
    );
}

fn create(machine: &mut Machine, arguments: Arguments) -> Result<CoroutineId, Error> {
    match machine.argument(arguments, 0) {
        function @ Value::Function(id) if let Function::Script(..) = machine.heap.functions.get(id.0) => {
            Ok(machine.heap.coroutine(Coroutine::new(function)))
        }
        _ => Err(Error::Argument(1, "Lua function expected".into())),
    }
}

fn coroutine(machine: &Machine, arguments: Arguments) -> Result<CoroutineId, Error> {
    match machine.argument(arguments, 0) {
        Value::Coroutine(id) => Ok(id),
        _ => Err(Error::Argument(1, "coroutine expected".into())),
    }
}

/// Continues the coroutine of a function that `coroutine.wrap` has returned.
fn resume_wrapped(machine: &mut Machine, host: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let [Value::Coroutine(id)] = *machine.upvalues(arguments) else {
        unreachable!("`coroutine.wrap` has set it")
    };
    machine.resume(host, id, arguments)
}

/// Returns `true` and the values of the coroutine, or `false` and its error.
fn resume(machine: &mut Machine, host: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let id = coroutine(machine, arguments)?;
    let at = machine.stack.len();
    machine.push(Value::Boolean(true));
    match machine.resume(host, id, arguments.after(1)) {
        Ok(count) => Ok(count + 1),
        Err(error) => {
            let value = machine.caught(error)?;
            machine.stack.truncate(at);
            machine.stack.extend([Value::Boolean(false), value]);
            Ok(2)
        }
    }
}

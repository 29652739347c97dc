//! `redis.register_function`: the functions that a library registers while it is executed.

use std::collections::BTreeMap;

use quorate_base::limits::FUNCTIONS_BYTES_MAX;
use quorate_lua as lua;
use quorate_lua::{Error, Machine};
use quorate_store::scripts::LibraryFunction;
use quorate_store::{ClusterVersion, Rule};

use crate::scripts::shebang;

/// The functions that a library has registered so far.
#[derive(Default)]
pub(super) struct Registry {
    pub(super) functions: Vec<LibraryFunction>,
    /// The functions by their names.
    pub(super) callbacks: BTreeMap<Box<str>, lua::Value>,
    /// The size of the descriptions in `functions`, in bytes.
    description_bytes: usize,
}

/// A function that a library registers.
pub(super) struct Registered {
    name: Box<str>,
    callback: lua::Value,
    description: Option<Vec<u8>>,
    flags: u8,
}

impl Registry {
    /// Adds a function, unless its name is taken.
    pub(super) fn add(
        &mut self,
        machine: &mut Machine,
        registered: Registered,
        version: ClusterVersion,
    ) -> Result<(), Error> {
        let Registered { name, callback, description, flags } = registered;
        if self.callbacks.contains_key(&name) {
            return Err(Error::new("Function already exists in the library"));
        }
        self.callbacks.insert(name.clone(), callback);
        if version.has(Rule::IsolatedScripts) {
            machine.keep(callback);
        }
        // Many functions can have the same long description. Beyond the limit, the library is rejected.
        let description = description.filter(|_| self.description_bytes <= FUNCTIONS_BYTES_MAX);
        self.description_bytes += description.as_ref().map_or(0, Vec::len);
        self.functions.push(LibraryFunction { name, description: description.map(Into::into), flags });
        Ok(())
    }
}

impl Registered {
    /// The arguments of `redis.register_function`: a name and a function, or a table with these and more.
    pub(super) fn parse(machine: &mut Machine, arguments: lua::Arguments) -> Result<Registered, Error> {
        let first = machine.argument(arguments, 0);
        let (mut name, mut callback, mut description, mut flags) = (None, None, None, 0);
        match (first, arguments.len()) {
            (lua::Value::Table(table), 1) => {
                machine.charge_size(first);
                for (key, value) in machine.fields(table) {
                    let key = machine.to_bytes(key).unwrap_or_default();
                    match (&key[..], value) {
                        (b"function_name", lua::Value::String(_)) => name = machine.to_bytes(value),
                        (b"function_name", _) => {
                            return Err(Error::new(
                                "function_name argument given to redis.register_function must be a string",
                            ));
                        }
                        (b"description", lua::Value::String(_)) => description = machine.to_bytes(value),
                        (b"description", _) => {
                            return Err(Error::new(
                                "description argument given to redis.register_function must be a string",
                            ));
                        }
                        (b"callback", lua::Value::Function(_)) => callback = Some(value),
                        (b"callback", _) => {
                            return Err(Error::new(
                                "callback argument given to redis.register_function must be a function",
                            ));
                        }
                        (b"flags", lua::Value::Table(names)) => {
                            machine.charge_size(value);
                            for (_, name) in machine.fields(names) {
                                let name = machine.to_bytes(name).unwrap_or_default();
                                let flag = std::str::from_utf8(&name).ok().and_then(shebang::flag);
                                flags |= flag.ok_or_else(|| Error::new("unknown flag given"))?;
                            }
                        }
                        (b"flags", _) => {
                            let text = "flags argument to redis.register_function must be a table \
                                        representing function flags";
                            return Err(Error::new(text));
                        }
                        _ => return Err(Error::new("unknown argument given to redis.register_function")),
                    }
                }
                if name.is_none() {
                    return Err(Error::new("redis.register_function must get a function name argument"));
                }
                if callback.is_none() {
                    return Err(Error::new("redis.register_function must get a callback argument"));
                }
            }
            (lua::Value::String(_) | lua::Value::Number(_), 2) => {
                name = machine.to_bytes(first);
                let lua::Value::Function(_) = machine.argument(arguments, 1) else {
                    return Err(Error::new("second argument to redis.register_function must be a function"));
                };
                callback = Some(machine.argument(arguments, 1));
            }
            (_, 2) => return Err(Error::new("first argument to redis.register_function must be a string")),
            (_, 1) => {
                let text = "calling redis.register_function with a single argument is only applicable to Lua \
                        table (representing named arguments).";
                return Err(Error::new(text));
            }
            _ => return Err(Error::new("wrong number of arguments to redis.register_function")),
        }
        let name = String::from_utf8_lossy(&name.unwrap_or_default()).into_owned();
        if !shebang::is_name(&name) {
            return Err(Error::new(shebang::INVALID_NAME));
        }
        Ok(Registered { name: name.into(), callback: callback.unwrap_or_default(), description, flags })
    }
}

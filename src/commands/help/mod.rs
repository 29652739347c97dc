//! What commands say about themselves: COMMAND and HELP.
//!
//! Clients ask the server how to use its commands. For example, redis-cli makes its hints from COMMAND DOCS,
//! for which `syntax` converts the syntax in the row of a command.
//!
//! The replies are made from the rows by which commands are also executed, so there is no second list to
//! update.

pub(crate) mod introspection;
pub(crate) mod subcommands;
pub(crate) mod syntax;
pub(crate) mod tips;

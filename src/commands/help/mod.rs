//! What commands say about themselves: COMMAND and HELP.

pub(crate) mod introspection;
pub(crate) mod subcommands;
pub(crate) mod syntax;
pub(crate) mod tips;

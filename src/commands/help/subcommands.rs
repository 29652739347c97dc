//! What all commands with subcommands share, such as CLIENT and CONFIG.

use crate::context::Call;
use crate::spec::Command;

/// For commands such as CLIENT, which need a subcommand. Never called: `table::find` rejects a missing or
/// unknown subcommand.
pub(crate) fn container(call: &mut Call<'_, '_>) {
    call.reply.error("ERR unknown subcommand");
}

/// The subcommand HELP, such as `CONFIG HELP`: lists the subcommands with their summaries. `family`: the rows
/// of the command and its subcommands.
pub(crate) fn help(call: &mut Call<'_, '_>, family: &'static [Command]) {
    let is_container = |command: &&Command| call.words[0].eq_ignore_ascii_case(command.name.as_bytes());
    let container = family.iter().find(is_container).expect("HELP is a subcommand");
    call.reply.array(1 + 2 * container.subcommands(family).count());
    let name = container.name.to_uppercase();
    call.reply.simple(&format!("{name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    for subcommand in container.subcommands(family) {
        call.reply.simple(&subcommand.name[container.name.len() + 1..].to_uppercase());
        call.reply.simple(&format!("    {}", subcommand.summary));
    }
}

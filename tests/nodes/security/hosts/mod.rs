//! What an administrator of several hosts uses: `quorate setup`, the options of the tools, certificates as
//! users, and `quorate status` after failures.

mod algorithms;
mod certificate_users;
mod secured;
mod setup;
mod status;
mod tool;
mod tool_options;

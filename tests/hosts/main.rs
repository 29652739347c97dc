//! What an administrator of several hosts uses: `quorate setup`, the options of the tools, certificates as
//! users, and `quorate status` after failures.

mod tool;
mod tool_options;

//! The subcommands and signals of the program, its variants, and the library.

mod arm64;
mod bench_command;
mod command_line;
mod course;
mod embedded;
mod portable;
mod signals;

//! Tests of the interpreter.

mod encodings;
mod language;
mod libraries;
mod memory;

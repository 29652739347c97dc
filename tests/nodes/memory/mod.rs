//! Nodes stay within their memory, also in real control groups.

mod capacity;
mod client_budget;
mod entry_memory;
mod expensive_entries;
mod full_memory;
mod last_defence;
mod many_arguments;
mod memory_limit;
mod millions_of_keys;
mod returned_memory;
mod small_memory;
mod small_restarts;
mod soak;
mod soak_loads;

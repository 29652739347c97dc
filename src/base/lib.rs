//! Helpers that know nothing about consensus, commands or storage.

pub mod bounded;
pub mod budget;
pub mod codec;
pub mod contain;
pub mod escape;
pub mod hexadecimal;
pub mod histogram;
pub mod id_map;
pub mod identity;
pub mod inline;
pub mod limits;
pub mod lower_limits;
mod memory_use;
pub mod pool;
pub mod portable;
pub mod prng;
pub mod shared_bytes;
pub mod small_map;
pub mod text;
pub mod time;
pub mod triggers;
pub mod units;
pub mod work;

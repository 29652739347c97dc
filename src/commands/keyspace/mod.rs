//! Commands that read and change keys.
//!
//! | module | contents |
//! |---|---|
//! | `strings`, `hashes`, `lists`, `sets`, `sorted_sets`, `streams` | commands for one type of value |
//! | `bitmaps`, `bitfields`, `hyperloglog` | strings as arrays of bits, integers or registers |
//! | `field_expiry`, `field_options` | hashes with fields that expire |
//! | `counters` | INCREX: a number with bounds and an expiry time |
//! | `set_operations` | intersections, unions and differences of sets |
//! | `score_ranges`, `weighted_sets` | ranges and combinations of sorted sets |
//! | `geo`, `geohash` | sorted sets of positions |
//! | `json` | JSON documents |
//! | `blocking` | commands that wait for an element |
//! | `keys`, `expiry`, `objects`, `payloads`, `sort`, `transactions` | commands for all types |
//! | `cluster_scan` | iterates over the keys of all shards |
//! | `events` | keyspace notifications |
//! | `work` | estimates how long a command takes |
//! | `options`, `decimal`, `scan`, `collections` | what several commands share |

pub(super) mod blocking;
pub(super) mod collections;
pub(super) mod copies;
pub(super) mod events;
pub(crate) mod generic;
pub(crate) mod hash;
pub(super) mod json;
pub(super) mod lists;
pub(crate) mod searches;
pub(crate) mod set;
pub(crate) mod sorted_set;
pub(super) mod streams;
pub(crate) mod string;
pub(super) mod transactions;
pub(super) mod work;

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

pub(super) mod bitfields;
pub(super) mod bitmaps;
pub(super) mod blocking;
pub(super) mod cluster_scan;
pub(super) mod collections;
pub(super) mod copies;
pub(super) mod counters;
pub(super) mod decimal;
pub(super) mod events;
pub(super) mod expiry;
pub(super) mod field_expiry;
mod field_options;
pub(super) mod geo;
pub(super) mod geohash;
pub(super) mod hashes;
pub(super) mod hyperloglog;
pub(super) mod json;
pub(super) mod keys;
pub(super) mod lists;
mod live_fields;
pub(super) mod objects;
pub(super) mod options;
pub(super) mod payloads;
pub(super) mod scan;
pub(super) mod score_ranges;
pub(crate) mod searches;
mod set_operations;
pub(super) mod sets;
pub(super) mod sort;
pub(super) mod sorted_sets;
pub(super) mod streams;
pub(super) mod strings;
pub(super) mod transactions;
pub(super) mod weighted_sets;
pub(super) mod work;

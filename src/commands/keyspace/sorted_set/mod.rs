//! Commands for sorted sets, including those of positions on Earth.
//!
//! Many commands select members in the same ways: by position, by score or by name (`score_ranges`).
//! Positions use this, too. For example, GEOADD stores a `geohash` as the score, so GEOSEARCH can find the
//! members in an area by ranges of scores.
//!
//! Positions are no type of their own: all commands for sorted sets work on them.

pub(crate) mod geo;
mod geohash;
pub(crate) mod score_ranges;
pub(crate) mod sorted_sets;
mod weighted_sets;

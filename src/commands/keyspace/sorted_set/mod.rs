//! Commands for sorted sets, including those of positions on Earth.

pub(crate) mod geo;
mod geohash;
pub(crate) mod score_ranges;
pub(crate) mod sorted_sets;
mod weighted_sets;

//! Geohashes: positions on Earth as integers, so that a sorted set can find the members in an area.
//!
//! The ranges of longitude and latitude are halved 26 times. Each time, a bit says which half contains the
//! position. The geohash consists of these bits, alternately for longitude and latitude. So positions with
//! the same first bits are in the same cell of a grid. As in Redis, the geohash is the score in a sorted set.
//!
//! The trigonometric functions of the standard library can differ between machines in the last digit, but all
//! nodes must compute the same results. So this module has its own functions, which only use basic arithmetic
//! and square roots.

use std::f64::consts::{FRAC_PI_2, PI};
use std::ops::Range;

/// A position, in degrees.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(in crate::keyspace) struct Position {
    pub(in crate::keyspace) longitude: f64,
    pub(in crate::keyspace) latitude: f64,
}

/// The area that is searched, around its center. All lengths are in meters.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(in crate::keyspace) enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

/// The number of bits for each coordinate.
const STEPS: u32 = 26;

const LONGITUDE_MAX: f64 = 180.0;

/// The limit of the Web Mercator projection. As in Redis, positions nearer to a pole are rejected.
const LATITUDE_MAX: f64 = 85.051_128_78;

/// The largest latitude of standard geohashes, which GEOHASH returns.
const STANDARD_LATITUDE_MAX: f64 = 90.0;

/// The radius that Redis uses, in meters.
const EARTH_RADIUS: f64 = 6_372_797.560_856;

/// The sine of an angle in radians, which must be between -π and π. Calculated with the Taylor series.
fn sine(angle: f64) -> f64 {
    // For small angles, the series needs fewer terms. The sine of π - x is that of x.
    let angle = if angle.abs() > FRAC_PI_2 { PI.copysign(angle) - angle } else { angle };
    let square = angle * angle;
    angle * (1..=11).rev().fold(1.0, |sum, n| 1.0 - sum * square / f64::from(2 * n * (2 * n + 1)))
}

/// The cosine of an angle in radians, which must be between -π and π.
fn cosine(angle: f64) -> f64 {
    sine(FRAC_PI_2 - angle.abs())
}

/// The angle in radians, between 0 and π/2, with this sine.
fn arcsine(sine: f64) -> f64 {
    if sine > 0.5 {
        // The series would need more terms here. So calculate half of the angle that is missing to π/2.
        return FRAC_PI_2 - 2.0 * arcsine(((1.0 - sine) / 2.0).sqrt());
    }
    let square = sine * sine;
    let factor = |n: i32| f64::from((2 * n - 1) * (2 * n - 1)) / f64::from(2 * n * (2 * n + 1));
    sine * (1..=27).rev().fold(1.0, |sum, n| 1.0 + sum * square * factor(n))
}

/// Alternates the bits of both numbers. The lowest bit of the result is from the latitude.
fn interleave(latitude: u64, longitude: u64) -> u64 {
    (0..STEPS)
        .fold(0, |bits, at| bits | (latitude >> at & 1) << (2 * at) | (longitude >> at & 1) << (2 * at + 1))
}

/// Returns the latitude and the longitude from which [`interleave`] has made these bits. At their upper
/// limits, Redis uses one more bit.
fn deinterleave(bits: u64) -> (u64, u64) {
    let collect = |bits: u64| (0..=STEPS).fold(0, |number, at| number | (bits >> (2 * at) & 1) << at);
    (collect(bits), collect(bits >> 1))
}

/// Divides the range from `-max` to `max` into `2^steps` intervals, and returns the number of the one that
/// contains a coordinate. Outside of the range, the numbers continue below 0 and above the last one.
#[expect(clippy::cast_possible_truncation, reason = "the fraction is cut off")]
fn interval(coordinate: f64, max: f64, steps: u32) -> i64 {
    ((coordinate + max) / (2.0 * max) * f64::from(1u32 << steps)).floor() as i64
}

/// The geohash of a position, for a grid that ends at this latitude in the north and south.
fn encode(position: Position, latitude_max: f64) -> u64 {
    let last = (1 << STEPS) - 1;
    let number = |coordinate, max| interval(coordinate, max, STEPS).clamp(0, last).cast_unsigned();
    interleave(number(position.latitude, latitude_max), number(position.longitude, LONGITUDE_MAX))
}

impl Position {
    /// `None` if there is no such position, or it is too close to a pole.
    pub(in crate::keyspace) fn new(longitude: f64, latitude: f64) -> Option<Position> {
        let is_valid = longitude.abs() <= LONGITUDE_MAX && latitude.abs() <= LATITUDE_MAX;
        is_valid.then_some(Position { longitude, latitude })
    }

    /// The geohash, which is the score of a member with this position.
    pub(in crate::keyspace) fn encode(self) -> u64 {
        encode(self, LATITUDE_MAX)
    }

    /// The center of the cell with this geohash.
    pub(in crate::keyspace) fn decode(bits: u64) -> Position {
        let (latitude, longitude) = deinterleave(bits);
        let center = |number: u64, max: f64| {
            let edge = |number: u64| -max + number as f64 / f64::from(1u32 << STEPS) * (2.0 * max);
            f64::midpoint(edge(number), edge(number + 1)).clamp(-max, max)
        };
        Position { longitude: center(longitude, LONGITUDE_MAX), latitude: center(latitude, LATITUDE_MAX) }
    }

    /// The standard geohash as text, for GEOHASH.
    pub(in crate::keyspace) fn standard_geohash(self) -> String {
        const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let bits = encode(self, STANDARD_LATITUDE_MAX);
        let letter = |at: u32| {
            let index = usize::try_from(bits >> (2 * STEPS - 5 * at) & 31).expect("five bits");
            char::from(ALPHABET[index])
        };
        // The eleventh letter would need more bits. Redis has a zero there, too.
        (1..=10).map(letter).chain(['0']).collect()
    }

    /// The distance on the surface in meters, with the haversine formula.
    pub(in crate::keyspace) fn distance(self, other: Position) -> f64 {
        let latitudes = [self.latitude, other.latitude].map(f64::to_radians);
        let longitude = sine((other.longitude - self.longitude).to_radians() / 2.0);
        let latitude = sine((latitudes[1] - latitudes[0]) / 2.0);
        let cosines = cosine(latitudes[0]) * cosine(latitudes[1]);
        let square = latitude * latitude + cosines * longitude * longitude;
        2.0 * EARTH_RADIUS * arcsine(square.sqrt().min(1.0))
    }
}

impl Shape {
    /// The distance of a position from the center, if the area contains it.
    pub(in crate::keyspace) fn distance(self, center: Position, position: Position) -> Option<f64> {
        let is_inside = match self {
            Shape::Circle { radius } => center.distance(position) <= radius,
            Shape::Box { width, height } => {
                let north_south = (position.latitude - center.latitude).to_radians().abs() * EARTH_RADIUS;
                // As in Redis, the distance in the east-west direction is measured at the latitude of the
                // position.
                let same_latitude = Position { longitude: center.longitude, ..position };
                north_south <= height / 2.0 && same_latitude.distance(position) <= width / 2.0
            }
        };
        is_inside.then(|| center.distance(position))
    }

    /// Ranges of geohashes that contain all positions in the area. Each is a cell of a grid. A cell is at
    /// least as large as the area, so at most four are needed.
    pub(in crate::keyspace) fn ranges(self, center: Position) -> Vec<Range<u64>> {
        let (half_width, half_height) = match self {
            Shape::Circle { radius } => (radius, radius),
            Shape::Box { width, height } => (width / 2.0, height / 2.0),
        };
        // The distance from the center to the northern and southern end of the area. It is a little longer
        // than calculated, because results are rounded.
        let degrees_north = (half_height / EARTH_RADIUS).to_degrees() * 1.000_001 + 1e-7;
        // The nearer to a pole, the more degrees of longitude a distance spans. So the latitude of the area
        // that is nearest to a pole determines the range of longitudes.
        let polar_latitude = (center.latitude.abs() + degrees_north).to_radians();
        // The sine of half the difference in longitude, according to the haversine formula.
        let sine_of_half =
            sine((half_width / EARTH_RADIUS / 2.0).min(FRAC_PI_2)) / cosine(polar_latitude.min(FRAC_PI_2));
        let is_around_pole = polar_latitude >= FRAC_PI_2 || sine_of_half >= 1.0;
        // The distance from the center to the eastern and western end of the area.
        let degrees_east = if is_around_pole {
            LONGITUDE_MAX
        } else {
            (2.0 * arcsine(sine_of_half)).to_degrees() * 1.000_001 + 1e-7
        };
        // Whether a cell is at least as large as the area, if both ranges are halved this many times.
        let fits = |steps: &u32| {
            let cells = f64::from(1u32 << steps);
            degrees_east <= LONGITUDE_MAX / cells && degrees_north <= LATITUDE_MAX / cells
        };
        let steps = (1..=STEPS).rev().find(fits).unwrap_or(0);
        let last = (1 << steps) - 1;
        let row = |latitude: f64| interval(latitude, LATITUDE_MAX, steps).clamp(0, last);
        let column = |longitude: f64| interval(longitude, LONGITUDE_MAX, steps);
        let rows = row(center.latitude - degrees_north)..=row(center.latitude + degrees_north);
        let columns = column(center.longitude - degrees_east)..=column(center.longitude + degrees_east);
        // The numbers of columns wrap around at a longitude of 180 degrees.
        let cells = rows.flat_map(|row| columns.clone().map(move |column| (row, column & last)));
        let cells = cells.map(|(row, column)| interleave(row.cast_unsigned(), column.cast_unsigned()));
        let mut cells: Vec<u64> = cells.collect();
        cells.sort_unstable();
        cells.dedup();
        let lower_bits = 2 * (STEPS - steps);
        cells.into_iter().map(|cell| cell << lower_bits..(cell + 1) << lower_bits).collect()
    }
}

/// An area with straight edges on a map of longitudes and latitudes.
pub(in crate::keyspace) struct Polygon(pub(in crate::keyspace) Vec<Position>);

impl Polygon {
    /// The center from which distances are measured: the direction of the sum of the vertices in space, as in
    /// Valkey.
    pub(in crate::keyspace) fn center(&self) -> Position {
        let (mut x, mut y, mut z) = (0.0, 0.0, 0.0);
        for vertex in &self.0 {
            let (longitude, latitude) = (vertex.longitude.to_radians(), vertex.latitude.to_radians());
            x += cosine(latitude) * cosine(longitude);
            y += cosine(latitude) * sine(longitude);
            z += sine(latitude);
        }
        // The angle, from -90 to 90 degrees, of a point at this height and this horizontal distance.
        let angle = |height: f64, distance: f64| {
            let length = (height * height + distance * distance).sqrt().max(f64::MIN_POSITIVE);
            arcsine((height.abs() / length).min(1.0)).to_degrees().copysign(height)
        };
        let longitude = if x >= 0.0 { angle(y, x) } else { LONGITUDE_MAX.copysign(y) - angle(y, x) };
        Position { longitude, latitude: angle(z, (x * x + y * y).sqrt()) }
    }

    /// A circle around `center` that contains the polygon. No position in it is farther away than the way
    /// along a meridian and the equator.
    pub(in crate::keyspace) fn circle(&self, center: Position) -> Shape {
        let degrees =
            |it: &Position| (it.longitude - center.longitude).abs() + (it.latitude - center.latitude).abs();
        let degrees = self.0.iter().map(degrees).fold(0.0, f64::max);
        Shape::Circle { radius: degrees.to_radians() * EARTH_RADIUS + 1.0 }
    }

    /// Whether a position is inside: an odd number of edges is east of it.
    pub(in crate::keyspace) fn contains(&self, position: Position) -> bool {
        let edges = self.0.iter().zip(self.0.iter().cycle().skip(1));
        let crossed = edges.filter(|(from, to)| {
            let part = (position.latitude - from.latitude) / (to.latitude - from.latitude);
            (from.latitude > position.latitude) != (to.latitude > position.latitude)
                && position.longitude < from.longitude + part * (to.longitude - from.longitude)
        });
        crossed.count() % 2 == 1
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;

    use super::*;

    #[test]
    fn positions_are_encoded_as_in_redis() {
        let palermo = Position::new(13.361389, 38.115556).unwrap();
        assert_eq!(palermo.encode(), 3_479_099_956_230_698);
        assert_eq!(palermo.standard_geohash(), "sqc8b49rny0");
        let decoded = Position::decode(palermo.encode());
        assert!(decoded.distance(palermo) < 1.0);
        assert_eq!(Position::new(181.0, 0.0), None);
        assert_eq!(Position::new(0.0, 86.0), None);
    }

    #[test]
    fn angles_and_their_sines_are_exact() {
        assert!((sine(PI / 6.0) - 0.5).abs() < 1e-15 && (sine(-5.0 * PI / 6.0) + 0.5).abs() < 1e-15);
        assert!((cosine(PI / 3.0) - 0.5).abs() < 1e-15 && (cosine(PI) + 1.0).abs() < 1e-15);
        for degrees in 0..=90 {
            let angle = f64::from(degrees).to_radians();
            assert!((arcsine(sine(angle).min(1.0)) - angle).abs() < 1e-7, "{degrees}");
            let one = sine(angle) * sine(angle) + cosine(angle) * cosine(angle);
            assert!((one - 1.0).abs() < 1e-15, "{degrees}");
        }
    }

    #[test]
    fn the_ranges_contain_every_position_in_the_area() {
        let mut prng = Prng::new(1);
        let mut coordinate = |max: f64| (prng.below(2_000_001) as f64 / 1e6 - 1.0) * max;
        let mut found = 0;
        for _ in 0..200_000 {
            let mut position = || Position::new(coordinate(180.0), coordinate(85.0)).unwrap();
            let (center, other) = (position(), position());
            let root = coordinate(1.0);
            let size = root * root * root * root * 2e7;
            let other = if size < 1e6 {
                // Otherwise hardly any position is in the area.
                let near = |one: f64, other: f64, max: f64| (one + other / 20.0).clamp(-max, max);
                let longitude = near(center.longitude, other.longitude, 180.0);
                Position { longitude, latitude: near(center.latitude, other.latitude, 85.0) }
            } else {
                other
            };
            for shape in [Shape::Circle { radius: size }, Shape::Box { width: size, height: size / 2.0 }] {
                let other = Position::decode(other.encode());
                if shape.distance(center, other).is_some() {
                    found += 1;
                    let ranges = shape.ranges(center);
                    assert!(ranges.len() <= 4 && ranges.iter().any(|range| range.contains(&other.encode())));
                }
            }
        }
        assert!(found > 1_000, "{found}");
    }
}

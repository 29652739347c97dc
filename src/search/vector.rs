//! Distances between vectors of `FLOAT32`.
//!
//! Each sum has a fixed order, so all processors get the same result, with or without vector instructions.

use wide::f32x4;

/// The size of a component, in bytes.
pub(crate) const COMPONENT_BYTES: usize = 4;

/// The number of partial sums, which a processor computes side by side.
const LANES: usize = 16;

/// The number of lanes in a register that all processors have.
const REGISTER_LANES: usize = 4;

/// The distances to this many vectors are computed together. The vectors lie far apart in memory, and the
/// processor then waits for all of them at once.
pub(crate) const SIDE_BY_SIDE: usize = 8;

type Component = [u8; COMPONENT_BYTES];

/// How the distance between two vectors is measured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Metric {
    /// The square of the Euclidean distance.
    L2,
    /// 1 minus the inner product.
    InnerProduct,
    /// 1 minus the cosine of the angle.
    Cosine,
}

impl Metric {
    pub(crate) const ALL: [Metric; 3] = [Metric::L2, Metric::InnerProduct, Metric::Cosine];

    /// Its name in commands.
    pub fn name(self) -> &'static str {
        match self {
            Metric::L2 => "L2",
            Metric::InnerProduct => "IP",
            Metric::Cosine => "COSINE",
        }
    }
}

/// Finite components in little-endian order, with the sum of their squares.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Vector<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) squares: f32,
}

impl<'a> Vector<'a> {
    /// `None` unless the bytes are that many finite numbers.
    pub(crate) fn new(bytes: &'a [u8], dimensions: usize) -> Option<Vector<'a>> {
        let is_finite = |component: &Component| f32::from_le_bytes(*component).is_finite();
        let is_valid =
            bytes.len() == dimensions * COMPONENT_BYTES && bytes.as_chunks().0.iter().all(is_finite);
        is_valid.then(|| Vector { bytes, squares: sums(bytes, [bytes], |one, other| one * other)[0] })
    }

    /// The distances to vectors of the same length. A distance is infinite if a sum overflows.
    pub(crate) fn distances<const N: usize>(self, others: [Vector<'_>; N], metric: Metric) -> [f32; N] {
        let components = others.map(|other| other.bytes);
        let sums = match metric {
            Metric::L2 => sums(self.bytes, components, |one, other| (one - other) * (one - other)),
            Metric::InnerProduct | Metric::Cosine => sums(self.bytes, components, |one, other| one * other),
        };

        std::array::from_fn(|at| {
            let distance = match metric {
                Metric::L2 => sums[at],
                Metric::InnerProduct => 1.0 - sums[at],
                Metric::Cosine => self.cosine_distance(others[at], sums[at]),
            };
            // The bits of a NaN differ between processors.
            if distance.is_nan() { f32::INFINITY } else { distance }
        })
    }

    fn cosine_distance(self, other: Vector<'_>, product: f32) -> f32 {
        // With more digits, the root of a square is exact. So equal vectors have the distance 0.
        #[expect(clippy::cast_possible_truncation, reason = "it lies between the two sums")]
        let norms = (f64::from(self.squares) * f64::from(other.squares)).sqrt() as f32;
        match norms {
            // A vector of zeros has no direction.
            0.0 => 1.0,
            _ if !norms.is_finite() => f32::INFINITY,
            _ => (1.0 - product / norms).max(0.0),
        }
    }
}

/// For each of the `others`, the sum of `term` for all pairs of components. None may be shorter than `one`.
fn sums<const N: usize>(one: &[u8], others: [&[u8]; N], term: impl Fn(f32x4, f32x4) -> f32x4) -> [f32; N] {
    let (rows, last_ones) = one.as_chunks::<COMPONENT_BYTES>().0.as_chunks::<LANES>();
    let others = others.map(|other| other[..one.len()].as_chunks::<COMPONENT_BYTES>().0.as_chunks::<LANES>());

    let mut partial = [[f32x4::ZERO; LANES / REGISTER_LANES]; N];
    for (at, row) in rows.iter().enumerate() {
        for (registers, (other_rows, _)) in partial.iter_mut().zip(&others) {
            let other_row = &other_rows[at];
            for (number, register) in registers.iter_mut().enumerate() {
                *register += term(load(row, number), load(other_row, number));
            }
        }
    }

    let splat = |component: &Component| f32x4::splat(f32::from_le_bytes(*component));
    std::array::from_fn(|at| {
        let mut total = 0.0;
        for register in partial[at] {
            total = register.to_array().into_iter().fold(total, |total, sum| total + sum);
        }
        for (one, other) in last_ones.iter().zip(others[at].1) {
            total += term(splat(one), splat(other)).to_array()[0];
        }
        total
    })
}

/// The components of a row for the register with this number.
#[inline]
fn load(row: &[Component; LANES], number: usize) -> f32x4 {
    let lane = |at: usize| f32::from_le_bytes(row[number * REGISTER_LANES + at]);
    f32x4::from_array([lane(0), lane(1), lane(2), lane(3)])
}

/// A distance with twelve significant digits, like `%.12g` in C.
pub(crate) fn format_distance(distance: f32) -> String {
    const DIGITS: i32 = 12;

    let distance = f64::from(distance);
    let scientific = format!("{distance:.11e}");
    let parts = scientific.split_once('e').and_then(|(digits, power)| Some((digits, power.parse().ok()?)));
    let Some((digits, power)): Option<(&str, i32)> = parts else { return scientific };

    let trim = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    match usize::try_from(DIGITS - 1 - power) {
        Ok(decimals) if power >= -4 => trim(&format!("{distance:.decimals$}")),
        _ => format!("{}e{power:+03}", trim(digits)),
    }
}

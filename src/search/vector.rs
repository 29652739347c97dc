//! Distances between vectors of `FLOAT32`.
//!
//! Each sum has a fixed order, so all processors get the same result, with or without vector instructions.

/// The size of a component, in bytes.
pub(crate) const COMPONENT_BYTES: usize = 4;

/// The number of partial sums, which a processor computes side by side.
const LANES: usize = 16;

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
        let is_finite = |component: &[u8; COMPONENT_BYTES]| f32::from_le_bytes(*component).is_finite();
        let is_valid =
            bytes.len() == dimensions * COMPONENT_BYTES && bytes.as_chunks().0.iter().all(is_finite);
        is_valid.then(|| Vector { bytes, squares: sum(bytes, bytes, |one, other| one * other) })
    }

    /// The distance to a vector of the same length. It is infinite if a sum overflows.
    pub(crate) fn distance(self, other: Vector<'_>, metric: Metric) -> f32 {
        let product = || sum(self.bytes, other.bytes, |one, other| one * other);
        // With more digits, the root of a square is exact. So equal vectors have the distance 0.
        #[expect(clippy::cast_possible_truncation, reason = "it lies between the two sums")]
        let norms = (f64::from(self.squares) * f64::from(other.squares)).sqrt() as f32;
        let distance = match metric {
            Metric::L2 => sum(self.bytes, other.bytes, |one, other| (one - other) * (one - other)),
            Metric::InnerProduct => 1.0 - product(),
            // A vector of zeros has no direction.
            Metric::Cosine if norms == 0.0 => 1.0,
            Metric::Cosine => (1.0 - product() / norms).max(0.0),
        };

        // The bits of a NaN differ between processors.
        let has_overflow = distance.is_nan() || metric == Metric::Cosine && !norms.is_finite();
        if has_overflow { f32::INFINITY } else { distance }
    }
}

/// The sum of `term` for all pairs of components.
#[inline]
fn sum(one: &[u8], other: &[u8], term: impl Fn(f32, f32) -> f32) -> f32 {
    let (ones, last_ones) = one.as_chunks::<COMPONENT_BYTES>().0.as_chunks::<LANES>();
    let (others, last_others) = other.as_chunks::<COMPONENT_BYTES>().0.as_chunks::<LANES>();

    let mut sums = [0.0; LANES];
    for (one, other) in ones.iter().zip(others) {
        for lane in 0..LANES {
            sums[lane] += term(f32::from_le_bytes(one[lane]), f32::from_le_bytes(other[lane]));
        }
    }

    let mut total = 0.0;
    for sum in sums {
        total += sum;
    }
    for (one, other) in last_ones.iter().zip(last_others) {
        total += term(f32::from_le_bytes(*one), f32::from_le_bytes(*other));
    }
    total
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

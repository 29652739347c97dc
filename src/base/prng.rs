//! A random number generator with a seed. It is not from a crate: an update of the crate could change the
//! sequence, and a simulation could then not be repeated with its seed.
//!
//! SplitMix64 (Steele, Lea and Flood, 2014): one 64-bit word of state, every seed is good, and it is fast
//! enough for its uses, such as election timeouts, random keys and the faults of simulations.

/// A deterministic random number generator. The sequence for a seed never changes, in any version.
#[derive(Clone, Debug)]
pub struct Prng {
    state: u64,
}

impl Prng {
    /// A generator that starts at `seed`; any value will do.
    pub fn new(seed: u64) -> Prng {
        Prng { state: seed }
    }

    /// The next number of the sequence, uniform over all of `u64`.
    pub fn next_u64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// A random number below `bound`, which must not be zero.
    ///
    /// Small numbers are not exactly equally likely, but the bias is below `bound / 2^64`, which is
    /// negligible.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "a range must hold at least one number");
        let wide = u128::from(self.next_u64()) * u128::from(bound);
        u64::try_from(wide >> 64).expect("a product of two 64-bit numbers has 64 high bits")
    }

    /// A random index into a list of `count` elements. `count` must not be zero.
    pub fn place(&mut self, count: usize) -> usize {
        usize::try_from(self.below(count as u64)).expect("it is below count")
    }

    /// A random element of `choices`, which must not be empty.
    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.place(choices.len())].clone()
    }

    /// Returns true with a probability of `per_mille` / 1,000.
    pub fn chance(&mut self, per_mille: u64) -> bool {
        self.below(1_000) < per_mille
    }
}

#[cfg(test)]
mod tests {
    use super::Prng;

    #[test]
    fn the_sequence_is_the_published_one() {
        let mut prng = Prng::new(1_234_567);
        assert_eq!(prng.next_u64(), 6_457_827_717_110_365_317);
        assert_eq!(prng.next_u64(), 3_203_168_211_198_807_973);
    }

    #[test]
    fn below_stays_below_and_reaches_every_number() {
        let mut prng = Prng::new(7);
        let mut seen = [0u32; 5];
        for _ in 0..1_000 {
            seen[usize::try_from(prng.below(5)).unwrap()] += 1;
        }
        assert!(seen.iter().all(|count| *count > 100), "{seen:?}");
    }
}

//! Replaces the random numbers of the core. Each number drawn would otherwise make a new state.

#[derive(Clone, Hash, Debug)]
pub(crate) struct Prng(u64);

impl Prng {
    pub(crate) fn new(seed: u64) -> Prng {
        Prng(seed)
    }

    /// The id of a campaign.
    pub(crate) fn next_u64(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }

    /// The random part of a timeout. The search delays the node instead.
    pub(crate) fn below(&mut self, _bound: u64) -> u64 {
        0
    }
}

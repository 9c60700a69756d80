//! Decides which calls of a faulty store fail, in a sequence determined by a seed.

use nexus_kernel::{Error, Result};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

pub(crate) struct Injector<F> {
    pub(crate) faults: F,
    pub(crate) injected: u64,
    random: StdRng,
}

impl<F> Injector<F> {
    pub(crate) fn new(seed: u64, faults: F) -> Self {
        Self {
            faults,
            injected: 0,
            random: StdRng::seed_from_u64(seed),
        }
    }

    pub(crate) fn strikes(&mut self, per_mille: impl Fn(&F) -> u32) -> bool {
        let chance = per_mille(&self.faults);
        let strikes = self.random.random_ratio(chance.min(1000), 1000);
        self.injected += u64::from(strikes);
        strikes
    }

    pub(crate) fn before(&mut self, per_mille: impl Fn(&F) -> u32) -> Result<()> {
        if self.strikes(per_mille) {
            return Err(Error::unavailable(
                "a fault was injected before the call; try again",
            ));
        }
        Ok(())
    }
}

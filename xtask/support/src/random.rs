//! splitmix64: pseudo-random numbers that are identical in every run and on every host.

const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, bound: u64) -> u64 {
        let number = scattered(self.0);
        self.0 = self.0.wrapping_add(STEP);
        number % bound
    }
}

/// A bijective hash of `n`.
pub fn scattered(n: u64) -> u64 {
    let mut z = n.wrapping_add(STEP);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

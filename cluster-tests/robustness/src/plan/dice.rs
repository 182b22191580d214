//! Random choices that depend only on the seed, not on the platform or on a crate's version.

pub struct Dice(u64);

impl Dice {
    pub fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0xD129_0D3F_3A4C_95B7))
    }

    /// A number in `0..limit`, by splitmix64.
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ (mixed >> 31)) % limit as u64) as usize
    }

    pub fn between(&mut self, low: usize, high: usize) -> usize {
        low + self.below(high - low + 1)
    }

    pub fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    /// Picks one of the words of `text`. Repeating a word makes it more likely.
    pub fn word<'a>(&mut self, text: &'a str) -> &'a str {
        self.pick(&text.split_whitespace().collect::<Vec<_>>())
    }

    /// Picks an item with a probability in proportion to its weight.
    pub fn weighted<T>(&mut self, items: Vec<(usize, T)>) -> T {
        let mut left = self.below(items.iter().map(|(weight, _)| weight).sum());
        let chosen = items.into_iter().find(|(weight, _)| {
            let is_chosen = left < *weight;
            left = left.saturating_sub(*weight);
            is_chosen
        });
        chosen.expect("the number is below the sum of the weights").1
    }
}

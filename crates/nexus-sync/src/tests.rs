//! Tests of the engine on simulated disks, and of whole sites on real zones.

mod bad_input;
mod behaviour;
mod damage;
mod disk;
mod mutations;
mod renames;
mod saves;
mod schedules;
mod sites;
mod units;

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) as usize % end
    }

    /// Returns one of a few paths, some of which are above others.
    fn path(&mut self) -> &'static str {
        [
            "/a", "/a", "/a", "/b", "/d", "/d/e", "/d/f", "/d/f", "/d/e/g",
        ][self.below(9)]
    }

    /// Replaces one of the three lines of a text that can change without touching each other.
    fn edit(&mut self, text: Option<&str>, line: &str) -> String {
        let mut lines: Vec<&str> = text.unwrap_or("x\n-\ny\n=\nz\n").lines().collect();
        lines[2 * self.below(3)] = line;
        lines.join("\n") + "\n"
    }
}

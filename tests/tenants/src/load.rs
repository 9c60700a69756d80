//! Threads, pacing, percentiles and generated text for the workloads.

use std::time::Instant;

use anyhow::Result;
use nexus_peers::noise::{mix, noise};
use nexus_peers::process::pause;

/// Runs `work` for each item on its own thread. Returns all results, or the first item's error.
pub(crate) fn in_parallel<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    std::thread::scope(|scope| {
        let threads = items.into_iter().map(|item| scope.spawn(|| work(item)));
        Vec::from_iter(threads)
            .into_iter()
            .map(|thread| thread.join().expect("a client does not panic"))
            .collect()
    })
}

/// Runs two closures at the same time.
pub(crate) fn both<A: Send, B>(a: impl FnOnce() -> A + Send, b: impl FnOnce() -> B) -> (A, B) {
    std::thread::scope(|scope| {
        let (a, b) = (scope.spawn(a), b());
        (a.join().expect("a client does not panic"), b)
    })
}

pub(crate) fn pause_until(time: Instant) {
    pause(time.saturating_duration_since(Instant::now()));
}

/// Returns the 99th percentile, or `None` if there are no values.
pub(crate) fn p99(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    Some(values[(values.len() * 99).div_ceil(100).checked_sub(1)?])
}

/// Returns a pseudo-random number below `end`.
pub(crate) fn pick(seed: usize, end: usize) -> usize {
    mix(seed as u64) as usize % end
}

/// Returns about `length` bytes of lines, with words from a vocabulary of 4,096.
pub(crate) fn prose(seed: usize, length: usize) -> String {
    const SYLLABLES: &str = "badefigohukaleminopurasetivowuzy";
    let mut text = String::with_capacity(length);
    for line in noise(seed, length.div_ceil(71) * 30).chunks(30) {
        for word in line.chunks(3) {
            text.extend(
                word.iter()
                    .map(|it| &SYLLABLES[usize::from(it % 16) * 2..][..2]),
            );
            text.push(' ');
        }
        text.pop();
        text.push_str(".\n");
    }
    text
}

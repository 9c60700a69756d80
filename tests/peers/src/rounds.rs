//! Times work, and alternates the rounds between the systems that are compared.

use std::time::Instant;

use anyhow::Result;

/// Measures each subject once in every round, and returns the median of each of its figures. Each
/// round begins with the next subject, so that none is always first.
pub fn alternate<S: Copy, const SUBJECTS: usize, const FIGURES: usize>(
    rounds: u32,
    subjects: [S; SUBJECTS],
    mut measure: impl FnMut(S) -> Result<[f64; FIGURES]>,
) -> Result<[[f64; FIGURES]; SUBJECTS]> {
    let medians = alternate_among(rounds, &subjects, |subject| measure(subject).map(Vec::from))?;
    Ok(std::array::from_fn(|subject| {
        std::array::from_fn(|figure| medians[subject][figure])
    }))
}

/// Like [`alternate`], for subjects and figures that are chosen at run time.
pub fn alternate_among<S: Copy>(
    rounds: u32,
    subjects: &[S],
    mut measure: impl FnMut(S) -> Result<Vec<f64>>,
) -> Result<Vec<Vec<f64>>> {
    let mut results = vec![Vec::new(); subjects.len()];
    for round in 0..rounds as usize {
        for turn in 0..subjects.len() {
            let subject = (round + turn) % subjects.len();
            results[subject].push(measure(subjects[subject])?);
        }
    }
    let medians = |rounds: Vec<Vec<f64>>| {
        let of = |figure: usize| median(rounds.iter().map(|all| all[figure]).collect());
        (0..rounds[0].len()).map(of).collect()
    };
    Ok(results.into_iter().map(medians).collect())
}

/// Returns the seconds that `work` takes.
pub fn timed<T>(work: impl FnOnce() -> Result<T>) -> Result<f64> {
    let start = Instant::now();
    work()?;
    Ok(start.elapsed().as_secs_f64())
}

/// Returns the median of at least one value.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2].midpoint(values[(values.len() - 1) / 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_take_turns_and_keep_their_own_figures() {
        let mut order = String::new();
        let medians = alternate(3, ['a', 'b'], |subject| {
            order.push(subject);
            Ok([order.len() as f64])
        });
        assert_eq!(medians.unwrap(), [[4.0], [3.0]]);
        assert_eq!(order, "abbaab");
    }
}

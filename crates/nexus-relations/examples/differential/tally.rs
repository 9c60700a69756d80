//! Compares the results of SpiceDB or OpenFGA with those of Nexus, and counts the differences.

use std::collections::BTreeMap;

use crate::Result;
use crate::circles::excludes_a_circle;
use crate::schema::Dialect;
use crate::world::World;

#[derive(Default)]
pub(crate) struct Tally {
    /// How often both engines agreed, by result.
    pub(crate) same: BTreeMap<char, usize>,
    /// How often OpenFGA denied and Nexus allowed a check that excludes a cycle.
    pub(crate) excluded_circles: usize,
    /// The number of worlds whose schema the other engine rejected.
    pub(crate) refused: usize,
    /// The unexplained differences, each with a listing of its world.
    pub(crate) unexplained: Vec<String>,
}

impl Tally {
    /// Compares `answers`, which has one line for each seed starting at `first_seed`.
    pub(crate) fn of(dialect: Dialect, first_seed: u64, answers: &str) -> Result<Self> {
        let mut tally = Self::default();
        for (seed, theirs) in (first_seed..).zip(answers.lines()) {
            if theirs == "refused" {
                tally.refused += 1;
                continue;
            }
            let world = World::new(dialect, seed);
            let ours = world.answers()?;
            if theirs.len() != ours.len() {
                return Err(
                    format!("seed {seed}: expected one result for each check: {theirs}").into(),
                );
            }
            for ((question, ours), theirs) in world.questions.iter().zip(ours).zip(theirs.chars()) {
                if ours == theirs {
                    *tally.same.entry(ours).or_default() += 1;
                } else if (ours, theirs) == ('y', 'n') && excludes_a_circle(&world.engine, question)
                {
                    tally.excluded_circles += 1;
                } else {
                    let rival = dialect.name();
                    tally.unexplained.push(format!(
                        "seed {seed}: {question}: nexus {ours}, {rival} {theirs}\n{world}\n"
                    ));
                }
            }
        }
        Ok(tally)
    }
}

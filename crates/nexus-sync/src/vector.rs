//! The numbers of changes, and sets of such numbers.

use std::collections::BTreeMap;

use prost::Message;

/// A lineage keeps this many runs. Versions whose common ancestor is older are not merged.
const RUNS_MAX: usize = 32;

/// The number of a change. A site takes a new random origin whenever it opens the zone, so it never
/// repeats a number, even after it was restored from a backup.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(crate) struct Dot {
    #[prost(fixed64, tag = "1")]
    pub origin: u64,
    #[prost(uint64, tag = "2")]
    pub counter: u64,
}

/// A version vector, which covers the changes of each origin up to a counter.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Vector {
    #[prost(btree_map = "fixed64, uint64", tag = "1")]
    counters: BTreeMap<u64, u64>,
}

impl Vector {
    pub(crate) fn of(&self, origin: u64) -> u64 {
        self.counters.get(&origin).copied().unwrap_or(0)
    }

    /// Returns the first change of an origin that this does not cover.
    pub(crate) fn next_of(&self, origin: u64) -> Dot {
        let counter = self.of(origin) + 1;
        Dot { origin, counter }
    }

    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> {
        self.counters
            .iter()
            .map(|(&origin, &counter)| Dot { origin, counter })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.counters.is_empty()
    }

    pub(crate) fn covers(&self, dot: Dot) -> bool {
        dot.counter <= self.of(dot.origin)
    }

    pub(crate) fn covers_all(&self, other: &Self) -> bool {
        other.dots().all(|dot| self.covers(dot))
    }

    pub(crate) fn add(&mut self, dots: impl IntoIterator<Item = Dot>) {
        for dot in dots {
            if !self.covers(dot) {
                self.counters.insert(dot.origin, dot.counter);
            }
        }
    }

    /// Returns the entries that `other` does not cover.
    pub(crate) fn beyond(&self, other: &Self) -> Self {
        let mut rest = Self::default();
        rest.add(self.dots().filter(|dot| !other.covers(*dot)));
        rest
    }

    /// Returns the number of changes that `other` lacks.
    pub(crate) fn lead_over(&self, other: &Self) -> u64 {
        let leads = self
            .dots()
            .map(|dot| dot.counter.saturating_sub(other.of(dot.origin)));
        leads.fold(0, u64::saturating_add)
    }
}

/// Consecutive versions of a file that one origin wrote, each on top of the previous one.
#[derive(Clone, Copy, PartialEq, Message)]
struct Run {
    #[prost(uint64, tag = "1")]
    first: u64,
    #[prost(message, required, tag = "2")]
    last: Dot,
}

impl Run {
    fn starts_like(&self, other: &Self) -> bool {
        (self.first, self.last.origin) == (other.first, other.last.origin)
    }
}

/// The versions from which a content is derived. It omits those that lost a conflict.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Lineage {
    #[prost(message, repeated, tag = "1")]
    runs: Vec<Run>,
}

impl Lineage {
    pub(crate) fn contains(&self, dot: Dot) -> bool {
        let has = |run: &Run| {
            run.last.origin == dot.origin && (run.first..=run.last.counter).contains(&dot.counter)
        };
        self.runs.iter().any(has)
    }

    /// Adds a version that was written on top of `parent`.
    pub(crate) fn push(&mut self, parent: Dot, dot: Dot) {
        match self
            .runs
            .iter_mut()
            .find(|run| run.last == parent && parent.origin == dot.origin)
        {
            Some(run) => run.last = dot,
            None => self.runs.push(Run {
                first: dot.counter,
                last: dot,
            }),
        }
        self.runs.drain(..self.runs.len().saturating_sub(RUNS_MAX));
    }

    pub(crate) fn unite(&mut self, other: &Self) {
        for run in &other.runs {
            match self.runs.iter_mut().find(|own| own.starts_like(run)) {
                Some(own) => own.last = own.last.max(run.last),
                None => self.runs.push(*run),
            }
        }
    }

    /// Returns whether both contents have a known history, and those share no version.
    pub(crate) fn is_apart_from(&self, other: &Self) -> bool {
        !self.runs.is_empty() && !other.runs.is_empty() && self.common(other).is_empty()
    }

    /// Returns the newest common version of each run that both lineages have.
    pub(crate) fn common(&self, other: &Self) -> Vec<Dot> {
        let shared = |run: &Run| {
            Some(
                other
                    .runs
                    .iter()
                    .find(|it| it.starts_like(run))?
                    .last
                    .min(run.last),
            )
        };
        self.runs.iter().filter_map(shared).collect()
    }
}

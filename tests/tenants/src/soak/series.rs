//! The series that a soak records, and the rule that decides whether one has levelled off.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use nexus_peers::report::MIB;
use nexus_peers::rounds::median;

use crate::node::Usage;

/// The state of a node at the end of an interval, and its work during that interval.
pub(super) struct Sample {
    pub(super) usage: Usage,
    pub(super) files: BTreeMap<PathBuf, usize>,
    pub(super) cores: f64,
    pub(super) rate: f64,
    pub(super) p99: f64,
}

impl Sample {
    /// Returns the MiB, in all zones together, of the files whose path contains `part`.
    fn disk(&self, part: &str) -> f64 {
        let files = self
            .files
            .iter()
            .filter(|it| it.0.to_string_lossy().contains(part));
        mib(files.map(|it| it.1).sum())
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Usage {
            resident,
            descriptors,
            threads,
            ..
        } = self.usage;
        let (memory, disk, p99) = (mib(resident), self.disk(""), self.p99 * 1e3);
        write!(
            f,
            "memory {memory:.0} MiB, disk {disk:.0} MiB, {descriptors} descriptors, "
        )?;
        write!(f, "{threads} threads, p99 {p99:.1} ms")
    }
}

fn mib(bytes: usize) -> f64 {
    bytes as f64 / MIB as f64
}

pub(super) struct Series {
    pub(super) name: &'static str,
    pub(super) values: Vec<f64>,
    /// The growth that counts as level: a fraction or an amount, whichever is larger. A series
    /// without a tolerance is not judged.
    tolerance: Option<(f64, f64)>,
    measure: fn(&Sample) -> f64,
}

impl Series {
    pub(super) fn all() -> Vec<Self> {
        let new = |name, tolerance, measure: fn(&Sample) -> f64| Self {
            name,
            values: Vec::new(),
            tolerance,
            measure,
        };
        let memory = Some((0.05, 4.0));
        let (space, time) = (Some((0.1, 4.0)), |amount| Some((0.5, amount)));
        vec![
            new("resident memory (MiB)", memory, |it| mib(it.usage.resident)),
            new("anonymous memory (MiB)", memory, |it| {
                mib(it.usage.anonymous)
            }),
            new("descriptors", space, |it| it.usage.descriptors as f64),
            new("threads", space, |it| it.usage.threads as f64),
            new("p99 (ms)", time(5.0), |it| it.p99 * 1e3),
            new("CPU (% of a core)", time(2.0), |it| it.cores * 100.0),
            new("requests per second", None, |it| it.rate),
            new("disk (MiB)", space, |it| it.disk("")),
            new("disk: metastore (MiB)", space, |it| it.disk("metastore")),
            new("disk: objects (MiB)", space, |it| it.disk("objects")),
            new("disk: records (MiB)", space, |it| it.disk("records")),
            new("disk: search (MiB)", space, |it| it.disk("search")),
        ]
    }

    pub(super) fn record(&mut self, sample: &Sample) -> f64 {
        *self.values.push_mut((self.measure)(sample))
    }

    /// Returns the median of each third of the run.
    fn thirds(&self) -> [f64; 3] {
        let edge = |third| self.values.len() * third / 3;
        [0, 1, 2].map(|third| median(self.values[edge(third)..edge(third + 1)].to_vec()))
    }

    /// Compares the last third with the middle third. The first third is the warm-up.
    pub(super) fn grows(&self) -> bool {
        let [_, middle, last] = self.thirds();
        self.tolerance
            .is_some_and(|(fraction, amount)| last - middle > amount.max(middle * fraction))
    }

    pub(super) fn highest(&self) -> f64 {
        self.values.iter().copied().fold(0.0, f64::max)
    }
}

pub(super) fn table(series: &[Series]) -> String {
    let mut table =
        "| Series | First third | Middle third | Last third | Highest | Verdict |\n".to_owned();
    table += "| --- | --- | --- | --- | --- | --- |\n";
    for one in series {
        let (name, [first, middle, last], highest) = (one.name, one.thirds(), one.highest());
        let verdict = match one.tolerance {
            None => "",
            Some(_) if one.grows() => "grows",
            Some(_) => "level",
        };
        table += &format!(
            "| {name} | {first:.1} | {middle:.1} | {last:.1} | {highest:.1} | {verdict} |\n"
        );
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leak_is_growth_but_a_warm_up_a_sawtooth_and_a_spike_are_not() {
        let grows = |memory: fn(u32) -> u32| {
            let mut series = Series::all().remove(0);
            series.values = (0..360).map(memory).map(f64::from).collect();
            series.grows()
        };
        assert!(grows(|time| 100 + time / 6));
        assert!(grows(|time| 100 + time / 4 + time % 25 * 4));
        assert!(!grows(|time| time.min(130)));
        assert!(!grows(|time| 100 + time % 23 * 2));
        assert!(!grows(|time| if time > 350 { 900 } else { 100 }));
    }
}

//! Runs one workload on the mounts of Nexus and JuiceFS, and adds the rows that compare them.

use anyhow::{Context, Result};

use crate::report::{MIB, Report, Unit, size};
use crate::rounds::alternate;
use crate::site::Site;
use crate::volume::System::{self, JuiceFsAlways, JuiceFsEverysec, Nexus, NexusRelaxed};
use crate::volume::{Network, Volume};

/// The two modes of Nexus with the peers that promise as much, and the default with the faster peer.
const PAIRS: [(System, System); 3] = [
    (NexusRelaxed, JuiceFsEverysec),
    (Nexus, JuiceFsAlways),
    (Nexus, JuiceFsEverysec),
];

/// The memory that a mount may use beyond its cache. No mount here is given `--cache`.
const MEMORY_MAX: usize = 256 * MIB;

/// The description of a row, and the function that returns its seconds on a volume.
pub(super) type Row<'a> = (String, Box<dyn Fn(&Volume<'_>) -> Result<f64> + 'a>);

/// The comparison of mounts at one delay.
pub(super) struct Comparison<'site> {
    site: &'site Site,
    network: Network,
}

impl<'site> Comparison<'site> {
    /// Returns a comparison for each chosen delay.
    pub(super) fn all(site: &'site Site) -> impl Iterator<Item = Self> {
        let on_minio = site.options.juicefs_on_minio;
        site.options.delays.iter().map(move |&delay| Self {
            site,
            network: Network { delay, on_minio },
        })
    }

    /// Returns the count or size of a workload at this delay.
    pub(super) fn scaled(&self, full: usize) -> usize {
        let divisor = match self.network.delay {
            0 => 1,
            delay => 2 + 2 * delay as usize,
        };
        self.site.options.shrunk(full / divisor)
    }

    /// Returns the words that follow the name of a system at this delay.
    pub(super) fn suffix(&self) -> String {
        match self.network.delay {
            0 => String::new(),
            delay => format!(", {delay} ms of delay"),
        }
    }

    /// Runs `workload` on a new volume of each system in each round. It returns one value for each
    /// name in `figures`.
    pub(super) fn run<const SYSTEMS: usize, const FIGURES: usize>(
        &self,
        report: &mut Report,
        systems: [System; SYSTEMS],
        (figures, unit): ([String; FIGURES], Unit),
        workload: impl Fn(&Volume<'_>) -> Result<[f64; FIGURES]>,
    ) -> Result<()> {
        let (options, delay) = (&self.site.options, self.suffix());
        let rounds = match self.network.delay {
            0 => options.rounds,
            _ => options.delayed_rounds,
        };
        let medians = alternate(rounds, systems, |system| {
            Volume::start(self.site, system, self.network)
                .and_then(|volume| workload(&volume))
                .with_context(|| format!("{}{delay}", system.name()))
        })?;
        let of = |system| Some(medians[systems.iter().position(|one| *one == system)?]);
        let storage = storage(self.network);
        for (index, figure) in figures.iter().enumerate() {
            for (nexus, peer) in PAIRS {
                if let (Some(ours), Some(theirs)) = (of(nexus), of(peer)) {
                    let what = format!("{}{delay}: {figure}", nexus.name());
                    let peer = format!("{} on {storage}", peer.name());
                    report.versus(&what, unit, ours[index], &peer, theirs[index]);
                }
            }
        }
        Ok(())
    }
}

/// Returns where JuiceFS keeps its data.
pub(super) fn storage(network: Network) -> &'static str {
    match network.on_minio {
        true => "MinIO",
        false => "a local folder",
    }
}

/// Adds the row for the highest resident memory of a mount process.
pub(super) fn peak_memory(report: &mut Report, mount: &str, during: &str, bytes: usize) {
    report.row(
        &format!("{mount}: peak resident memory, in {during}"),
        &size(bytes),
        &format!("limit {}", size(MEMORY_MAX)),
        &format!("{:.2}x as much", bytes as f64 / MEMORY_MAX as f64),
    );
}

/// Both modes of `nexus mount` and of JuiceFS, in turn.
pub(super) const ALL: [System; 4] = [Nexus, JuiceFsAlways, NexusRelaxed, JuiceFsEverysec];

//! Finds the source that each version of a file was derived from.

use nexus_tree::Compiled;
use std::collections::BTreeMap;

use nexus_kernel::{Result, Revision};

use super::trace::Trace;
use super::{LineageDirection, LineageEntry};
use crate::session::Session;
use crate::types::Version;

impl Session {
    /// Returns the source of each given version of a file, keyed by version number. A version is
    /// included if its source is recorded and visible to the caller. If it has several sources, the
    /// first is returned.
    ///
    /// # Errors
    ///
    /// Fails as [`versions`](Self::versions) does.
    pub fn version_sources<'a>(
        &'a self,
        path: &'a str,
        versions: &'a [Version],
    ) -> Compiled<'a, BTreeMap<u64, LineageEntry>> {
        Box::pin(async move {
            let mut sources = BTreeMap::new();
            let numbers = versions.iter().map(|version| version.version);
            let (Some(newest), Some(oldest)) = (numbers.clone().max(), numbers.min()) else {
                return Ok(sources);
            };
            let made = self.made(path, newest, oldest).await?;
            for of_file in made.chunk_by(|newer, older| newer.file == older.file) {
                let mut trace = Trace::new(self, of_file[0].since, 1);
                trace.begin(of_file[0].file, LineageDirection::Ancestors);
                while let Some((_, entry)) = trace.next().await? {
                    let written = entry.file.version;
                    if of_file
                        .last()
                        .is_some_and(|oldest| written < oldest.written)
                    {
                        break;
                    }
                    if let Some(made) = of_file.iter().find(|made| made.written == written) {
                        sources.entry(made.version).or_insert(entry);
                    }
                }
            }
            sources.retain(|number, _| versions.iter().any(|version| version.version == *number));
            Ok(sources)
        })
    }

    /// Returns, for each version of a path from `newest` down to `oldest`, the inode and version
    /// number under which it was written.
    async fn made(&self, path: &str, newest: u64, oldest: u64) -> Result<Vec<WrittenVersion>> {
        let mut states = self.states(path).await?;
        states.skip_to(newest).await?;
        let mut made = Vec::new();
        loop {
            let file = states.file();
            match states.first_of_version().await? {
                Some(state) if state.record.version >= oldest => made.push(WrittenVersion {
                    version: state.record.version,
                    file,
                    written: state.record.written_version(),
                    since: state.since,
                }),
                _ => return Ok(made),
            }
        }
    }
}

/// A version of a path, and the file that it was written in.
struct WrittenVersion {
    version: u64,
    file: u64,
    /// The version number that it had when it was written.
    written: u64,
    since: Revision,
}

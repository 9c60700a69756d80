//! Who was refused what.
//!
//! The trail is lines of JSON in a file beside the zone. In the zone itself, whoever is refused could make
//! commits, and fill its history.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use nexus_api::{ListRefusals, Refusal};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Authorizer, Context};
use parking_lot::Mutex;

use crate::authorizer::administer;

#[cfg(test)]
mod tests;

/// A file of this size takes the place of the one before it.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Of who came with a credential, and of who did not: strangers push out only their own.
const TRAILS: [&str; 2] = ["refusals", "refusals-of-strangers"];
const CURRENT: &str = "jsonl";
const EARLIER: &str = "1.jsonl";

/// The refusals of a zone.
pub struct Audit {
    folder: PathBuf,
    authorizer: Arc<dyn Authorizer>,
    writing: Mutex<()>,
}

#[compile_once]
impl Audit {
    /// Keeps them in a folder.
    #[must_use]
    pub fn new(folder: PathBuf, authorizer: Arc<dyn Authorizer>) -> Self {
        Self {
            folder,
            authorizer,
            writing: Mutex::default(),
        }
    }

    /// Adds one. It waits for no flush: it outlives the process, and not always the machine's power.
    pub fn note(&self, refusal: &Refusal) {
        if let Err(error) = self.append(refusal) {
            tracing::warn!(%error, folder = %self.folder.display(), "a refusal is in this log only");
        }
    }

    fn append(&self, refusal: &Refusal) -> io::Result<()> {
        let trail = self
            .folder
            .join(TRAILS[usize::from(refusal.actor.is_none())]);
        let (current, line) = (
            trail.with_extension(CURRENT),
            serde_json::to_string(refusal)? + "\n",
        );
        let _writing = self.writing.lock();
        let mut file = OpenOptions::new()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&current)?;
        file.write_all(line.as_bytes())?;
        if file.metadata()?.len() >= FILE_BYTES_MAX {
            fs::rename(current, trail.with_extension(EARLIER))?;
        }
        Ok(())
    }

    /// The newest.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` to who may not administer the zone.
    pub async fn list(&self, who: &Context, ask: ListRefusals) -> Result<Vec<Refusal>> {
        administer(&*self.authorizer, who).await?;
        let mut found = Vec::new();
        for trail in TRAILS {
            for end in [EARLIER, CURRENT] {
                let file = self.folder.join(trail).with_extension(end);
                let bytes = match tokio::fs::read(&file).await {
                    Err(why) if why.kind() == io::ErrorKind::NotFound => continue,
                    read => read.map_err(|why| {
                        Error::unavailable(
                            "the trail of refusals cannot be read; check the node's disk",
                        )
                        .with("cause", why)
                    })?,
                };
                // A full disk or a loss of power leaves half a line.
                let lines = bytes.split(|byte| *byte == b'\n');
                let all = lines.filter_map(|line| serde_json::from_slice::<Refusal>(line).ok());
                found.extend(
                    all.filter(|refusal| {
                        ask.actor.as_ref().is_none_or(|name| is_of(refusal, name))
                    }),
                );
            }
        }
        found.sort_by_key(|refusal| refusal.time);
        Ok(found
            .into_iter()
            .rev()
            .take(ask.limit.unwrap_or(usize::MAX))
            .collect())
    }
}

/// A name may lack its kind, and the key of a delegation.
fn is_of(refusal: &Refusal, name: &str) -> bool {
    let whole = refusal.actor.as_deref().unwrap_or_default();
    let agent = whole.split_once('~').map_or(whole, |(agent, _)| agent);
    whole == name || agent == name || agent.split_once(':').is_some_and(|(_, id)| id == name)
}

//! The audit trail of refused requests.
//!
//! The trail is stored as JSON Lines in files outside the zone. If it were stored in the zone, a
//! refused caller could cause commits and fill the zone's history.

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

/// A file is rotated at this size, replacing the previously rotated file.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Authenticated and anonymous callers have separate trails, so that anonymous callers can push out
/// only their own entries.
const TRAILS: [&str; 2] = ["refusals", "refusals-of-strangers"];
const CURRENT: &str = "jsonl";
const EARLIER: &str = "1.jsonl";

/// The audit trail of a zone's refused requests.
pub struct Audit {
    folder: PathBuf,
    authorizer: Arc<dyn Authorizer>,
    writing: Mutex<()>,
}

#[compile_once]
impl Audit {
    /// Creates an audit trail that stores its files in `folder`.
    #[must_use]
    pub fn new(folder: PathBuf, authorizer: Arc<dyn Authorizer>) -> Self {
        Self {
            folder,
            authorizer,
            writing: Mutex::default(),
        }
    }

    /// Records a refusal. The file is not synced, so the entry survives a process crash but may be
    /// lost in a power failure.
    pub fn note(&self, refusal: &Refusal) {
        if let Err(error) = self.append(refusal) {
            tracing::warn!(%error, folder = %self.folder.display(), "cannot write a refused request to the audit trail; it appears only in this log");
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

    /// Returns the most recent refusals, newest first.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the caller may not administer the zone.
    pub async fn list(&self, who: &Context, ask: ListRefusals) -> Result<Vec<Refusal>> {
        administer(&*self.authorizer, who).await?;
        let mut found = Vec::new();
        for trail in TRAILS {
            for end in [EARLIER, CURRENT] {
                let file = self.folder.join(trail).with_extension(end);
                let bytes = match tokio::fs::read(&file).await {
                    Err(why) if why.kind() == io::ErrorKind::NotFound => continue,
                    read => read.map_err(|why| {
                        Error::unavailable("cannot read the audit trail; check the node's disk")
                            .with("cause", why)
                    })?,
                };
                // Skip partial lines, which a full disk or a power failure can leave.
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

/// Returns whether a refusal's actor matches `name`. The name may omit the kind prefix and the key
/// id of a delegation.
fn is_of(refusal: &Refusal, name: &str) -> bool {
    let whole = refusal.actor.as_deref().unwrap_or_default();
    let agent = whole.split_once('~').map_or(whole, |(agent, _)| agent);
    whole == name || agent == name || agent.split_once(':').is_some_and(|(_, id)| id == name)
}

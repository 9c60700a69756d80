//! Lets a split be run again after its node was killed.
//!
//! Before a split creates its zone, it stores a setting in the old zone, which the commit of the mount
//! point removes. The setting has the new zone's description, which is unique, so no other zone with
//! the same name is mistaken for it.

use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Expect};
use serde::{Deserialize, Serialize};

use crate::site::Site;
use crate::transport::calls::{RootCall, encode, not_applied};

#[derive(Serialize, Deserialize)]
struct Unfinished {
    /// The inode that is reserved for the mount point.
    point: u64,
    description: String,
    is_created: bool,
}

pub(super) fn setting(zone: &str) -> String {
    format!("splits/{zone}")
}

#[compile_once]
impl Site {
    /// Records a split into the zone `name`, after removing what an interrupted one has left. Returns
    /// the description that the zone must get.
    pub(super) async fn begin_split(&self, name: &str, point: u64) -> Result<String> {
        let (settings, setting) = (self.state.zone.settings(), setting(name));
        let mut expect = Expect::Absent;
        if let Some(row) = settings.get(&setting).await? {
            if let Ok(earlier) = serde_json::from_slice::<Unfinished>(&row.value) {
                self.remove_unfinished(name, &earlier).await?;
            }
            expect = Expect::Revision(row.revision);
        }
        let id: String = self.state.random().chars().take(12).collect();
        let description = format!("split from {} ({id})", self.state.name);
        let split = Unfinished {
            point,
            description,
            is_created: false,
        };
        let value = Some(encode(&split).to_string().into());
        match settings.put(&setting, value, expect).await {
            Err(error) if error.kind() == Kind::Conflict => Err(still_running(name)),
            stored => stored.map(|_| split.description),
        }
    }

    /// Records that the zone of a split has been created.
    pub(super) async fn note_created(
        &self,
        name: &str,
        point: u64,
        description: String,
    ) -> Result<()> {
        let split = Unfinished {
            point,
            description,
            is_created: true,
        };
        let (settings, value) = (
            self.state.zone.settings(),
            encode(&split).to_string().into(),
        );
        let stored = settings.put(&setting(name), Some(value), Expect::Any).await;
        stored.map(drop).map_err(not_applied)
    }

    async fn remove_unfinished(&self, name: &str, split: &Unfinished) -> Result<()> {
        if self.state.is_in_progress(split.point) {
            return Err(still_running(name));
        }
        let name = name.to_owned();
        let describe = RootCall::DescribeZone { name: name.clone() };
        let description: Option<String> = self.call_root(describe).await?;
        if description.as_ref() != Some(&split.description) {
            return Ok(());
        }
        let was_used = match self.was_used(&name).await {
            // A zone whose creation was interrupted cannot be opened.
            Err(_) if !split.is_created => false,
            was_used => was_used?,
        };
        if was_used {
            return Err(Error::new(
                Kind::AlreadyExists,
                "an interrupted split left a zone with this name, whose files have been changed \
                 since; destroy that zone, or choose another name with --name",
            )
            .with("zone", name));
        }
        self.release_removed_mounts().await;
        self.call_root(RootCall::DestroyZone { name }).await
    }

    /// Returns whether anybody but a split has changed the files of a zone.
    async fn was_used(&self, name: &str) -> Result<bool> {
        let Some(zone) = self.node.site(name).await? else {
            return Ok(false);
        };
        zone.state.files(&Context::system()).was_used().await
    }

    /// Removes the record of a split that has failed and left no zone.
    pub(super) async fn forget_split(&self, name: &str) {
        let settings = self.state.zone.settings();
        if let Err(error) = settings.put(&setting(name), None, Expect::Any).await {
            tracing::debug!(?error, name, "cannot remove the record of a failed split");
        }
    }
}

fn still_running(zone: &str) -> Error {
    Error::new(
        Kind::AlreadyExists,
        "a split into a zone with this name is still running; wait for it, or choose another name \
         with --name",
    )
    .with("zone", zone)
}

//! Carries the registrations of workspaces over to the zone that their directory becomes.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{NewWorkspace, Rights, convert};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::{Context, Principal};

use crate::mounts::mapping::rebase;
use crate::mounts::names;
use crate::mounts::sub_agents::principal_named;
use crate::state::Federation;

const PAGE: usize = 1_000;
const TTL_MIN: Duration = Duration::from_secs(1);

/// Registers in `to` the workspaces at and below the directory `top` of `from`, each as its creator.
#[compile_once]
pub(super) async fn copy(from: &Federation, top: &str, to: &Federation) -> Result<()> {
    let (files, mut cursor) = (from.files(&Context::system()), None);
    loop {
        let page = files.workspaces(PAGE, cursor.as_deref()).await?;
        for mut old in page.items {
            if !rebase(&mut old.path, top, "/") {
                continue;
            }
            let name = names::of_actor(&old.created_by, |id| names::abroad(&from.name, id));
            let creator = Principal {
                rights: Rights::Admin,
                ..principal_named(&name, &to.name)
            };
            let left = old
                .expires
                .map(|end| u64::try_from(end.0 - from.clock.now().0).unwrap_or(0));
            let new = convert!(NewWorkspace {
                ttl: left.map(|left| Duration::from_nanos(left).max(TTL_MIN)),
                ..old.{name, description, tags, metadata, session}
            });
            let copy = to.files(&Context::new(Arc::new(creator)));
            copy.register_workspace(&old.path, new).await?;
        }
        cursor = page.next;
        if cursor.is_none() {
            return Ok(());
        }
    }
}

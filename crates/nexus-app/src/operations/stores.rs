//! Handlers for the operations on attached stores and their credentials.

use std::time::Duration;

use futures::FutureExt;
use nexus_api::{
    Credential, JobKind, ListCredentials, ListStores, MountStore, RemoveCredential, StartJob,
    SyncStore, UnmountStore, ask,
};
use nexus_fs::NewStoreMount;
use nexus_kernel::{Outcome, Result};
use nexus_services::task::to_the_end;

use super::jobs::attend;
use super::{Call, Table};

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask: MountStore| async move {
        let mut new = NewStoreMount::new(ask.store);
        new.read_only = ask.read_only;
        new.fresh = ask.fresh_ms.map_or(new.fresh, Duration::from_millis);
        call.files.mount_store(&ask.path, new).await
    });
    table.serve(|call, _: ListStores| async move { call.files.mounted_stores().await });
    table.serve(|call, ask: UnmountStore| async move { call.files.unmount_store(&ask.path).await });
    table.serve(|call, ask: SyncStore| async move {
        let (kind, path) = (JobKind::SyncStore, Some(ask.path.clone()));
        let ticket = attend(&call, ask!(StartJob { kind, path })).await?;
        let sync = match ask.shallow {
            true => call.files.sync_directory(&ask.path).boxed(),
            false => call.files.sync_store_with(&ask.path, &ticket).boxed(),
        };
        ticket.run(sync).await
    });
    table.serve(|call, ask| {
        to_the_end(async move {
            let vault = call.services()?.vault()?;
            reopened(&call, vault.set(call.context(), ask).await).await
        })
    });
    table.serve(|call, _: ListCredentials| async move {
        call.services()?.vault()?.list(call.context()).await
    });
    table.serve(|call, ask: RemoveCredential| {
        to_the_end(async move {
            let vault = call.services()?.vault()?;
            reopened(&call, vault.remove(call.context(), &ask.name).await).await
        })
    });
}

/// Reopens the attached stores if the credential may have changed, so that they use the new value.
async fn reopened(call: &Call, changed: Result<Credential>) -> Result<Credential> {
    if !matches!(&changed, Err(error) if error.outcome() == Outcome::NotApplied) {
        call.zone()?.app.zone.reopen_external().await;
    }
    changed
}

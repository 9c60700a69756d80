//! Handlers for the operations on backups and on archives of single zones.

use futures::{StreamExt, stream};
use nexus_api::{CutZones, GetBackupStatus, PrincipalKind, RecordBackup};
use nexus_dispatch::Items;
use nexus_dispatch::requests::{ExportArchive, ImportArchive};
use nexus_fs::ExportOptions;
use nexus_kernel::Error;

use super::Table;
use super::jobs::import;
use crate::jobs::ImportRequest;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request| async move {
        let (backups, zones) = call.zone()?.backups(call.context()).await?;
        call.zone()?
            .until_closing(backups.create(&zones, request))
            .await
    });
    table.serve(|call, request| async move {
        let (backups, _) = call.zone()?.backups(call.context()).await?;
        call.zone()?.until_closing(backups.list(request)).await
    });
    table.serve(|call, request| async move {
        let (backups, zones) = call.zone()?.backups(call.context()).await?;
        if call.context().principal.kind == PrincipalKind::Agent {
            return Err(Error::denied(
                "an agent cannot prune backups, because they may hold the last copy of a file; ask \
                 a person to do it",
            ));
        }
        call.zone()?
            .until_closing(backups.prune(&zones, request))
            .await
    });
    table.serve(|call, request| async move {
        let (backups, _) = call.zone()?.backups(call.context()).await?;
        call.zone()?.until_closing(backups.check(request)).await
    });
    table.serve(|call, request| async move { import(&call, ImportRequest::Backup(request)).await });
    table.serve(|call, request: GetBackupStatus| async move {
        let (backups, zones) = call.zone()?.backups(call.context()).await?;
        if request.check_bucket {
            let status = backups.status_with_bucket(&zones);
            return call.zone()?.until_closing(status).await;
        }
        backups.status().await
    });
    table.serve(|call, request: RecordBackup| async move {
        let (backups, _) = call.zone()?.backups(call.context()).await?;
        backups.record(call.context(), request.backup).await?;
        backups.status().await
    });
    serve_archives(table);
}

fn serve_archives(table: &mut Table) {
    table.stream(|call, Items(request): Items<CutZones>| async move {
        let (backups, zones) = call.zone()?.backups(call.context()).await?;
        let attempt = backups.begin(call.context(), &request.destination).await;
        let (cut, held) = zones.cut(request).await?;
        let closing = call.zone()?.app.closing.clone().cancelled_owned();
        let items = stream::iter([Ok(cut)])
            .chain(stream::pending())
            .take_until(closing);
        Ok(items.inspect(move |_| _ = (&attempt, &held)).boxed())
    });
    table.handle(|call, request: ExportArchive| async move {
        let stays_here = call.zone().ok().map(|zone| zone.requests.hold());
        let archive = match request {
            ExportArchive::Whole { secrets, cut } => {
                call.files.check_administers().await?;
                let state = cut.map(|cut| call.zone()?.site()?.take_held_state(&cut));
                call.files
                    .export_state(ExportOptions { secrets }, state.transpose()?)
                    .await
            }
            ExportArchive::Rest(progress, blobs) => call.files.export_rest(progress, blobs).await,
        };
        Ok(archive?.inspect(move |_| _ = &stays_here).boxed())
    });
    table.handle(|call, ImportArchive(request, archive)| async move {
        if !request.check {
            return import(&call, ImportRequest::Upload(request, archive)).await;
        }
        let (backups, _) = call.zone()?.backups(call.context()).await?;
        if request.replace {
            return Err(Error::invalid(
                "`check` and `replace` cannot be combined, because a check replaces nothing",
            ));
        }
        let check = backups.check_archive(&request.name, archive);
        call.zone()?.until_closing(check).await
    });
}

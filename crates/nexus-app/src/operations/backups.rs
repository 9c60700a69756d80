//! Backups.

use nexus_api::{GetBackupStatus, RecordBackup};

use super::Table;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask| async move {
        let (backups, zones) = call.zone()?.backups(&call.context).await?;
        call.zone()?
            .until_closing(backups.create(&zones, ask))
            .await
    });
    table.serve(|call, ask| async move {
        let (backups, _) = call.zone()?.backups(&call.context).await?;
        call.zone()?.until_closing(backups.list(ask)).await
    });
    table.serve(|call, ask| async move {
        let (backups, zones) = call.zone()?.backups(&call.context).await?;
        call.zone()?.until_closing(backups.prune(&zones, ask)).await
    });
    table.serve(|call, ask| async move {
        let (backups, _) = call.zone()?.backups(&call.context).await?;
        call.zone()?.until_closing(backups.check(ask)).await
    });
    table.serve(|call, ask| async move {
        let (backups, zones) = call.zone()?.backups(&call.context).await?;
        let restore = backups.restore(&zones, &call.context, ask);
        call.zone()?.until_closing(restore).await
    });
    table.serve(|call, _: GetBackupStatus| async move {
        let (backups, _) = call.zone()?.backups(&call.context).await?;
        backups.status().await
    });
    table.serve(|call, ask: RecordBackup| async move {
        let (backups, _) = call.zone()?.backups(&call.context).await?;
        backups.record(&call.context, ask.backup).await?;
        backups.status().await
    });
}

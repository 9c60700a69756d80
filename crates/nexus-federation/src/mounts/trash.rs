//! `/nexus/trash`, in which root administrators see the zones that nothing mounts.

use nexus_api::path::{below, join};
use nexus_api::{DirEntry, FileKind, ListDirectory, StatPath, TRASH_DIRECTORY};
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller};
use nexus_fs::At;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;

use crate::mounts::root_space::{directory_stat, page_of};
use crate::site::Site;

#[compile_once]
impl Site {
    /// Serves a request for a path in the trash. A stored directory of that name takes precedence.
    pub(crate) async fn serve_trash(
        &self,
        caller: &Caller,
        request: AnyRequest,
    ) -> Result<AnyAnswer> {
        let who = &caller.context;
        let files = self.state.files(who);
        if self.check_root_administrator(who).await.is_err()
            || files.lstat(TRASH_DIRECTORY, At::Latest).await.is_ok()
        {
            return self.serve_tree(caller, request).await;
        }
        let path = request
            .path_within(TRASH_DIRECTORY)
            .unwrap_or_default()
            .to_owned();
        let name = below(&path, TRASH_DIRECTORY)
            .unwrap_or_default()
            .trim_end_matches('/');
        let orphans = self.reconcile_all(false).await?.orphans;
        let zone = name.split('/').next().filter(|zone| !zone.is_empty());
        if zone.is_some_and(|zone| !orphans.iter().any(|orphan| orphan == zone)) {
            return Err(Error::not_found("no such file or directory").with("path", path));
        }
        if request.get::<StatPath>().is_some() && !name.contains('/') {
            return Ok(AnyAnswer::new(directory_stat(0, false)));
        }
        let Some(list) = request.get::<ListDirectory>().filter(|_| name.is_empty()) else {
            let zone = zone.unwrap_or("NAME");
            return Err(Error::unsupported(format!(
                "the trash only lists the zones that nothing mounts; read this one at \
                 /zone:{zone}/, mount it with `nexus zones mount {zone} PATH`, or delete it with \
                 `nexus zones destroy {zone}`"
            )));
        };
        let entries = orphans.iter().map(|zone| DirEntry {
            path: join(TRASH_DIRECTORY, zone),
            ino: 0,
            kind: FileKind::Directory,
            stat: Some(directory_stat(0, false)),
        });
        Ok(AnyAnswer::new(page_of(entries.collect(), list)))
    }
}

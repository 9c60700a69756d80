//! Reads a plugin's own files, and the files that it asks for, in a zone and its subzones.

use bytes::Bytes;
use nexus_api::ask;
use nexus_dispatch::crossing::is_inaccessible;
use nexus_fs::{At, DirEntry, FileKind, ListOptions, Session};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use serde_json::json;

use crate::context::encode;
use crate::relay::{Relay, from_base64, parse};
use crate::tree::Wanted;

tokio::task_local! {
    /// Set while a hook runs. A plugin's own reads do not trigger hooks, because the plugin would
    /// call itself recursively.
    pub(crate) static IN_A_HOOK: ();
}

#[compile_once]
impl Relay {
    pub(crate) async fn read(&self, files: &Session, path: &str, wanted: Wanted) -> Result<Bytes> {
        let enters = matches!(wanted, Wanted::Names);
        let Some((point, rest)) = files.mount_on(path, At::Latest, enters).await? else {
            return read_here(files, path, wanted).await;
        };
        let is_for_hook = IN_A_HOOK.try_with(|()| ()).is_ok();
        let message = json!((rest, wanted, is_for_hook));
        let asking = self
            .get()?
            .ask_subzone(files.context(), point.ino.0, message);
        let reply = asking.await.map_err(|mut error| {
            let inner = error.context_mut().filter(|(name, _)| *name == "path");
            inner.for_each(|(_, inner)| path.clone_into(inner));
            error
        })?;
        from_base64(&parse::<String>(reply)?)
    }

    /// Returns whether `files` may read `path`. If the same commit creates or removes the path's parent
    /// directories, the nearest existing ancestor decides.
    pub(crate) async fn may_read(&self, files: &Session, path: &str) -> Result<bool> {
        match self.read(files, path, Wanted::Permission).await {
            Ok(_) => Ok(true),
            Err(error) if is_inaccessible(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

pub(crate) async fn read_here(files: &Session, path: &str, wanted: Wanted) -> Result<Bytes> {
    match wanted {
        Wanted::Permission => files
            .check_may(Action::Read, path)
            .await
            .map(|()| Bytes::new()),
        Wanted::Whole => Ok(files.read(path, At::Latest).await?.bytes),
        Wanted::WholeAt(time) => Ok(files.read(path, At::Time(Timestamp(time))).await?.bytes),
        Wanted::Names => {
            let limit = ListOptions::LIMIT_MAX;
            let page = files.list(path, ask!(ListOptions { limit })).await?;
            if page.next.is_some() {
                let why = "a plugin cannot list a directory of more than 10,000 entries";
                return Err(Error::limit(why).with("path", path));
            }
            let name = |entry: &DirEntry| match entry.kind {
                FileKind::Directory => format!("{}/", entry.name()),
                _ => entry.name().to_owned(),
            };
            Ok(encode(&Vec::from_iter(page.entries.iter().map(name))))
        }
        Wanted::AtMost(bytes) => {
            let read = files.read_range(path, At::Latest, 0..bytes).await?;
            match read.stat.size > bytes {
                true => Err(
                    Error::limit("the file is too large for a plugin; use a smaller one")
                        .with("path", path)
                        .with("bytes_max", bytes),
                ),
                false => Ok(read.bytes),
            }
        }
    }
}

//! Reads a plugin's own files, and the files that it asks for, in a zone and its subzones.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use nexus_dispatch::crossing::is_inaccessible;
use nexus_fs::{At, Session};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Context};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Hooks;
use super::inherited::{from_base64, parse};
use super::table::IN_A_HOOK;
use crate::relay::Relay;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Wanted {
    /// Only the check that the path may be read, whether or not it exists.
    Permission,
    AtMost(u64),
    Whole,
}

#[compile_once]
impl Relay {
    pub(super) async fn read(&self, files: &Session, path: &str, wanted: Wanted) -> Result<Bytes> {
        let Some((point, rest)) = files.mount_on(path, At::Latest, false).await? else {
            return read_here(files, path, wanted).await;
        };
        let is_for_hook = IN_A_HOOK.try_with(|()| ()).is_ok();
        let message = json!((rest, wanted, is_for_hook));
        let reply = self
            .get()?
            .ask_subzone(files.context(), point.ino.0, message)
            .await?;
        from_base64(&parse::<String>(reply)?)
    }

    /// Returns whether `files` may read `path`. If the same commit creates or removes the path's parent
    /// directories, the nearest existing ancestor decides.
    pub(super) async fn may_read(&self, files: &Session, path: &str) -> Result<bool> {
        match self.read(files, path, Wanted::Permission).await {
            Ok(_) => Ok(true),
            Err(error) if is_inaccessible(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

async fn read_here(files: &Session, path: &str, wanted: Wanted) -> Result<Bytes> {
    match wanted {
        Wanted::Permission => files
            .check_may(Action::Read, path)
            .await
            .map(|()| Bytes::new()),
        Wanted::Whole => Ok(files.read(path, At::Latest).await?.bytes),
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

#[compile_once]
impl Hooks {
    /// Reads a file of this subzone for a plugin of a zone above it.
    #[doc(hidden)]
    pub async fn answer_parent(&self, guest: Context, message: Value) -> Result<Value> {
        let (path, wanted, is_for_hook): (String, Wanted, bool) = parse(message)?;
        let mut files = self.context.zone.session(guest);
        if !matches!(wanted, Wanted::Permission) {
            files = files.distrusting_links();
        }
        let reading = self.relay.read(&files, &path, wanted);
        let bytes = match is_for_hook {
            true => IN_A_HOOK.scope((), reading).await?,
            false => reading.await?,
        };
        Ok(STANDARD.encode(bytes).into())
    }
}

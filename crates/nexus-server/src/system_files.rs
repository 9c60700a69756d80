//! `/__sys__`: what the node tells of itself, as files.
//!
//! They are a small zone in memory, and a door that is asked for one reads there instead. So pages, ranges and
//! conditions work as everywhere, and nothing of it is in the real zone.

use std::sync::Arc;

use nexus_api::ROOT_ZONE;
use nexus_fs::{At, Session, Stores, WriteOptions, Zone, ZoneConfig};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::Context;
use nexus_services::authorizer::KeyAuthorizer;
use tokio::sync::OnceCell;

const TOP: &str = "/__sys__";

/// Files that the administrators of the root zone read under `/__sys__`, unless the zone has something of that name.
pub struct SystemFiles {
    stores: Stores,
    lines: Vec<(String, String)>,
    /// Made when it is first asked for.
    zone: OnceCell<Zone>,
}

impl SystemFiles {
    /// Each has a path below `/__sys__`, like `settings/listen`, and one line. The stores are empty, and in memory.
    #[must_use]
    pub fn new(stores: Stores, lines: Vec<(String, String)>) -> Self {
        Self {
            stores,
            lines,
            zone: OnceCell::new(),
        }
    }

    async fn make(&self) -> Result<Zone> {
        let by_key = Arc::new(KeyAuthorizer::new(ROOT_ZONE));
        let zone = Zone::open(self.stores.clone(), by_key, ZoneConfig::default()).await?;
        let files = zone.session(Context::system());
        for (name, line) in &self.lines {
            let options = WriteOptions {
                parents: true,
                mode: Some(0o444),
                ..WriteOptions::default()
            };
            let (path, content) = (format!("{TOP}/{name}"), format!("{line}\n"));
            files.write(&path, content.into(), options).await?;
        }
        Ok(zone)
    }
}

/// The session in which `path` is read. The past is always that of the real zone.
pub(crate) async fn to_read(
    system: Option<&SystemFiles>,
    files: Session,
    path: &str,
    at: &At,
) -> Result<Session> {
    let Some(system) = system.filter(|_| is_below(path) && *at == At::Latest) else {
        return Ok(files);
    };
    if !Box::pin(are_shown(&files)).await? {
        return Ok(files);
    }
    let zone = system
        .zone
        .get_or_try_init(|| Box::pin(system.make()))
        .await?;
    Ok(zone.session(files.context().clone()))
}

/// Refuses a change of what is made up: it would store a real `/__sys__`, which hides all of that.
pub(crate) async fn check_changeable(
    system: Option<&SystemFiles>,
    files: &Session,
    path: &str,
) -> Result<()> {
    if system.is_some() && is_below(path) && Box::pin(are_shown(files)).await? {
        let message =
            "/__sys__ is read-only; change a setting in the node's configuration, and restart it";
        return Err(Error::denied(message).with("path", path.escape_debug()));
    }
    Ok(())
}

fn is_below(path: &str) -> bool {
    let rest = path.strip_prefix(TOP);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

async fn are_shown(files: &Session) -> Result<bool> {
    match files.check_administers().await {
        Err(error) if error.kind() == Kind::PermissionDenied => return Ok(false),
        checked => checked?,
    }
    match files.lstat(TOP, At::Latest).await {
        Err(error) if error.kind() == Kind::NotFound => Ok(true),
        real => real.map(|_| false),
    }
}

//! Parses, resolves and authorises the resource that a lock is on: a path, an inode or a name.

use bytes::Bytes;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use super::LOCK_NAME_BYTES_MAX;
use crate::caller::Caller;
use crate::keys;
use crate::path;
use crate::session::Session;
use crate::types::{At, Ino};

/// Follows an inode number that belongs to the home site of an eventual zone.
const OF_HOME: &str = "@home";

#[compile_once]
impl Session {
    /// Returns a resource as the zone's home site understands it. An inode of this site becomes its
    /// path.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a malformed resource, and `NotFound` or `PermissionDenied` for an inode
    /// that the caller cannot see.
    #[doc(hidden)]
    pub async fn resource_for_home(&self, resource: &str) -> Result<String> {
        match parse(resource)? {
            Named::Inode(ino) if !resource.ends_with(OF_HOME) => {
                Ok(self.caller.permit_inode(Action::Stat, ino).await?.0)
            }
            _ => Ok(resource.to_owned()),
        }
    }
}

impl Session {
    /// Marks a resource that the zone's home site has returned, if it is an inode.
    #[doc(hidden)]
    pub fn mark_resource_of_home(resource: &mut String) {
        if resource.starts_with("ino:") {
            resource.push_str(OF_HOME);
        }
    }
}

/// The resolved resource of a lock.
#[derive(Clone, Debug)]
pub(super) struct Target {
    /// The key prefix of the lock's rows.
    pub lock: Bytes,
    /// The lock's name, which renames do not change: `ino:42` or `name:deploy`.
    pub name: String,
    on: LockTarget,
    /// The file's current path, if it has one.
    pub path: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LockTarget {
    Inode(Ino),
    Name,
}

impl Target {
    pub(super) fn inode(ino: Ino, path: Option<String>) -> Self {
        Self {
            lock: keys::lock_of_inode(ino.0),
            name: format!("ino:{ino}"),
            on: LockTarget::Inode(ino),
            path,
        }
    }

    pub(super) fn free_name(name: &str) -> Self {
        Self {
            lock: keys::lock_of_name(name),
            name: format!("name:{name}"),
            on: LockTarget::Name,
            path: None,
        }
    }

    pub(super) fn ino(&self) -> Option<Ino> {
        match self.on {
            LockTarget::Inode(ino) => Some(ino),
            LockTarget::Name => None,
        }
    }

    /// Returns the path if there is one, and otherwise the name, for messages and the log.
    pub(super) fn shown(&self) -> &str {
        self.path.as_deref().unwrap_or(&self.name)
    }
}

/// A resource as the caller wrote it.
enum Named<'r> {
    Path(&'r str),
    Inode(Ino),
    Free(&'r str),
}

fn parse(resource: &str) -> Result<Named<'_>> {
    if resource.starts_with('/') {
        return Ok(Named::Path(resource));
    }
    let named = match resource.split_once(':') {
        Some(("ino", number)) => {
            let number = number.strip_suffix(OF_HOME).unwrap_or(number);
            number.parse().ok().map(|ino| Named::Inode(Ino(ino)))
        }
        Some(("name", name)) if is_free_name(name) => Some(Named::Free(name)),
        _ => None,
    };
    named.ok_or_else(|| {
        Error::invalid(
            "invalid lock resource; expected a path (/a/path), an inode (ino:42), or a \
             name of 1 to 255 bytes without control characters (name:deploy)",
        )
        .with("resource", path::shown(resource))
    })
}

/// Returns whether `shown` is the form in which the log names a lock that has no path.
pub(crate) fn is_lock_name(shown: &str) -> bool {
    let number = shown.strip_prefix("ino:");
    let name = shown.strip_prefix("name:");
    number.is_some_and(|number| number.parse::<u64>().is_ok()) || name.is_some_and(is_free_name)
}

pub(super) fn is_free_name(name: &str) -> bool {
    (1..=LOCK_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

/// Resolves a resource, following symbolic links, and checks that the caller may perform `action`
/// on it. An arbitrary name belongs to the whole zone, so it is authorised against the root.
pub(super) async fn lock_target(caller: &Caller, resource: &str, action: Action) -> Result<Target> {
    match parse(resource)? {
        Named::Path(path) => {
            let view = caller.tree.view(At::Latest).await?;
            let place = caller.resolve(&view, path, true).await?;
            caller.permit_at(action, &place).await?;
            let ino = Ino(place.found()?.ino);
            Ok(Target::inode(ino, Some(place.path.into_owned())))
        }
        Named::Inode(ino) => {
            let (path, _) = caller.permit_inode(action, ino).await?;
            Ok(Target::inode(ino, Some(path)))
        }
        Named::Free(name) => {
            permit_names(caller, action).await?;
            Ok(Target::free_name(name))
        }
    }
}

/// Works like `lock_target` for an existing lease. A lease outlives its file, so an inode that no
/// longer exists is accepted.
pub(super) async fn leased_target(
    caller: &Caller,
    resource: &str,
    action: Action,
) -> Result<Target> {
    match lock_target(caller, resource, action).await {
        Err(error) if error.kind() == Kind::NotFound => match parse(resource)? {
            Named::Inode(ino) => Ok(Target::inode(ino, None)),
            Named::Path(_) | Named::Free(_) => Err(error),
        },
        found => found,
    }
}

/// Checks again that the caller may perform `action` on a resource, and updates its path.
pub(super) async fn permit_lock(
    caller: &Caller,
    target: &mut Target,
    action: Action,
) -> Result<()> {
    match target.ino() {
        Some(ino) => {
            let (path, _) = caller.permit_inode(action, ino).await?;
            target.path = Some(path);
            Ok(())
        }
        None => permit_names(caller, action).await,
    }
}

/// Authorises access to arbitrary names. They are in no directory, so roles on the root do not
/// apply.
pub(super) async fn permit_names(caller: &Caller, action: Action) -> Result<()> {
    let inodes: &[u64] = if caller.follows_inodes() {
        &[]
    } else {
        &[Ino::ROOT.0]
    };
    caller.permit(action, "/", inodes).await
}

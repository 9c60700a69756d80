//! Locates a caller's personal directory for memories and trajectories. The zone's authorizer makes
//! the directory private when it is created.

use nexus_api::personal::{self, AGENTS, USERS};
use nexus_fs::{At, FileKind, Session};
use nexus_kernel::{Error, Result};
use nexus_service_api::{PrincipalKind, guest};

use crate::files::if_accessible;

/// Returns the name of the caller's directory below `agents`. A user who requests the agent scope
/// has one too.
pub(crate) fn agent_name(files: &Session) -> String {
    let who = &files.context().principal;
    let placement = who.placement();
    let id = placement.id_in_tree(&who.id);
    // A delegated agent's id ends with its key's id, which changes with each delegation, so that
    // suffix is dropped.
    match files.delegator().zip(id.rsplit_once('~')) {
        Some((from, (agent, _))) => personal::delegated_name(
            agent,
            &format!("{}:{}", from.kind.as_str(), placement.id_in_tree(&from.id)),
        ),
        None if who.kind == PrincipalKind::Agent => personal::name(id),
        None => personal::name(&who.actor_in_tree()),
    }
}

/// Returns the caller's personal directory, relative to a root.
pub(crate) fn own_directory(files: &Session) -> String {
    let who = &files.context().principal;
    match who.kind {
        PrincipalKind::User => format!(
            "{USERS}/{}",
            personal::name(who.placement().id_in_tree(&who.id))
        ),
        _ => format!("{AGENTS}/{}", agent_name(files)),
    }
}

/// Returns whether the caller is from another cluster, and so may not use this node's language model.
pub(crate) fn is_from_peer(files: &Session) -> bool {
    let who = &files.context().principal;
    who.guest().is_some() && who.id.contains(&format!("@{}", guest::PEER))
}

/// Refuses to write to a personal directory through a symbolic link, because anyone could have
/// pointed the link at a public directory.
pub(crate) async fn check_no_link(files: &Session, directory: &str) -> Result<()> {
    let paths = std::iter::successors(Some(directory), |path| Some(path.rsplit_once('/')?.0));
    // Check the directory itself, `users` or `agents`, and the root.
    for path in paths.take(3).filter(|path| !path.is_empty()) {
        let found = if_accessible(files.lstat(path, At::Latest).await)?;
        if found.is_some_and(|stat| stat.kind == FileKind::Symlink) {
            return Err(Error::wrong_type(
                "a personal directory would not be private behind a symbolic link; remove the link",
            )
            .with("path", path.escape_debug()));
        }
    }
    Ok(())
}

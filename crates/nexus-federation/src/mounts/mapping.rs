//! [`Mapping`]: how paths, names and lock resources are rewritten on one side of a mount.

use std::any::Any;

use nexus_api::UNREACHABLE;
use nexus_api::crossing::Rewriter;
use nexus_api::path::{below, shown};
use nexus_dispatch::AnyRequest;
use nexus_fs::normalize;
use nexus_kernel::{Error, Result};
use nexus_service_api::Context;

use crate::mounts::{globs, names};

/// The error facts that hold paths.
const PATH_FACTS: &[&str] = &[
    "fork",
    "into",
    "path",
    "from",
    "to",
    "link",
    "prefix",
    "resource",
    nexus_api::ZONE_MOUNT,
];

/// One of the two steps in which a request crosses a mount. The zone with the mount point removes
/// the path of that point, and the mounted zone adds the path of the mounted directory, so neither
/// learns the other's paths. A response takes the same steps in reverse.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Mapping {
    /// The directory's path as the caller writes it.
    pub outer: String,
    /// The directory's path after this step.
    pub inner: String,
    pub side: Side,
    /// A value that must live as long as a streamed response.
    pub _keeps: Option<Box<dyn Any + Send + Sync>>,
}

pub(crate) enum Side {
    MountPoint {
        /// The mounted zone or peer. `None` for a directory of the same zone.
        target: Option<String>,
        /// The inode of the mount point, or `None` if the caller named the mount itself.
        ino: Option<u64>,
    },
    Entrance {
        /// The zone or peer that has the mount point. `None` for the same zone.
        home: Option<String>,
    },
    /// Reverses an `Entrance`, for a request that a follower passes on to the leader's entrance.
    Exit { home: String },
    /// Leads into a proposal. The caller also sees the shared tree, whose paths stay as they are.
    Proposal,
}

impl Mapping {
    /// Returns whether the response was written by another cluster, which may lie.
    pub(crate) fn is_from_peer(&self) -> bool {
        matches!(&self.side, Side::MountPoint { target: Some(label), .. } if names::is_peer(label))
    }

    /// Rewrites a request's path. Returns `false` if it is not in the directory.
    pub(crate) fn inward(&self, path: &mut String) -> bool {
        rebase(path, &self.outer, &self.inner)
    }

    /// Rewrites the paths, globs and names of a request, and the fences of its caller.
    pub(crate) fn inward_request(&self, who: &mut Context, request: &mut AnyRequest) -> Result<()> {
        let parts = request.parts();
        for (path, _) in parts.paths {
            path.truncate(normalize(path)?.len());
            self.inward(path);
        }
        for glob in parts.globs {
            *glob = globs::within(&self.inner, glob);
        }
        for name in parts.names.into_iter().chain(parts.subject) {
            self.inward_name(name);
        }
        for fence in &mut who.fences {
            let mut resource = fence.resource.to_string();
            self.inward(&mut resource);
            fence.resource = resource.into();
        }
        Ok(())
    }

    /// Rewrites `kind:id` in a request.
    pub(crate) fn inward_name(&self, name: &mut String) {
        *name = match &self.side {
            Side::MountPoint {
                target: Some(target),
                ..
            } => names::of_actor(name, |id| names::towards(target, id)),
            Side::Entrance { home: Some(home) } => {
                names::of_actor(name, |id| names::arriving(home, id))
            }
            Side::Exit { home } => names::of_actor(name, |id| names::leaving(home, id)),
            _ => return,
        };
    }
}

impl Rewriter for Mapping {
    fn outer(&self) -> &str {
        &self.outer
    }

    fn inner(&self) -> &str {
        &self.inner
    }

    fn point(&self) -> Option<u64> {
        match self.side {
            Side::MountPoint { ino, .. } => ino,
            Side::Entrance { .. } | Side::Exit { .. } | Side::Proposal => None,
        }
    }

    fn is_for_peer(&self) -> bool {
        matches!(&self.side, Side::Entrance { home: Some(label) } if names::is_peer(label))
    }

    fn try_path(&self, path: &mut String) -> Result<bool> {
        if self.is_from_peer() && normalize(path).ok() != Some(path) {
            return Err(Error::corrupt(
                "the peer answered with a malformed path, so its answer was discarded; tell its \
                 operator",
            )
            .with("answer", shown(path)));
        }
        Ok(rebase(path, &self.inner, &self.outer) || matches!(self.side, Side::Proposal))
    }

    fn diff(&self, text: &mut String) {
        let label = |label: &str| {
            let (quote, path) = label.split_at(usize::from(label.starts_with('"')));
            let mut path = path.to_owned();
            if path != "/dev/null" && !rebase(&mut path, &self.inner, &self.outer) {
                // The label has escapes in the part that the caller must not see.
                return self.outer.escape_debug().to_string();
            }
            quote.to_owned() + &path.replace(char::is_control, "?")
        };
        let binary = text
            .strip_prefix("Binary files ")
            .and_then(|it| it.strip_suffix(" differ\n"));
        if let Some((old, new)) = binary.and_then(|it| it.split_once(" and /")) {
            *text = format!(
                "Binary files {} and {} differ\n",
                label(old),
                label(&format!("/{new}"))
            );
        } else if let Some((old, rest)) = text
            .strip_prefix("--- ")
            .and_then(|it| it.split_once("\n+++ "))
            && let Some((new, hunks)) = rest.split_once('\n')
        {
            *text = format!("--- {}\n+++ {}\n{hunks}", label(old), label(new));
        }
    }

    fn restriction(&self, path: &mut Option<String>) -> Result<()> {
        if let Side::Entrance { home: Some(_) } = self.side {
            path.get_or_insert_with(|| self.inner.clone());
        }
        path.iter_mut().try_for_each(|path| self.path(path))
    }

    fn name(&self, name: &mut String) {
        *name = match &self.side {
            Side::MountPoint {
                target: Some(target),
                ..
            } => names::of_actor(name, |id| names::returning(target, id)),
            Side::Entrance { home: Some(home) } => {
                names::of_actor(name, |id| names::leaving(home, id))
            }
            Side::Exit { home } => names::of_actor(name, |id| names::arriving(home, id)),
            _ => return,
        };
    }

    fn error(&self, mut error: Error) -> Error {
        for (name, value) in error.context_mut() {
            if matches!(self.side, Side::Proposal) {
                let inside = value.replace(&format!("{}/", self.inner), "/");
                *value = inside.replace(&self.inner, "/");
            } else if PATH_FACTS.contains(&name) && value.starts_with('/') {
                if !rebase(value, &self.inner, &self.outer) {
                    value.clone_from(&self.outer);
                }
            } else if ["also", UNREACHABLE].contains(&name)
                || ["changed", "needs"].contains(&name) && value.starts_with('/')
            {
                // A name may contain the separator, but no NUL.
                let list = value.replace(", /", "\0/");
                let mut paths: Vec<String> = list.split('\0').map(str::to_owned).collect();
                paths.retain_mut(|path| rebase(path, &self.inner, &self.outer));
                *value = paths.join(", ");
            } else if ["holder", "actor"].contains(&name) {
                self.name(value);
            } else if name == "actors" {
                let mut actors: Vec<String> = value.split(", ").map(str::to_owned).collect();
                actors.iter_mut().for_each(|actor| self.name(actor));
                *value = actors.join(", ");
            }
        }
        error
    }
}

/// Splits `ino:N@POINT` into the resource beyond the mount, and the inode of the mount point.
pub(crate) fn split_resource(resource: &str) -> Option<(&str, u64)> {
    let (inner, point) = resource
        .rsplit_once('@')
        .filter(|_| resource.starts_with("ino:"))?;
    Some((inner, point.parse().ok()?))
}

/// Replaces the directory `from` at the start of a path with `to`. Returns `false` if the path is
/// not in that directory.
pub(crate) fn rebase(path: &mut String, from: &str, to: &str) -> bool {
    match below(path, from).map(str::len) {
        None => return false,
        Some(_) if from == to => {}
        Some(0) => to.clone_into(path),
        Some(rest) => path.replace_range(..path.len() - rest - 1, to.trim_end_matches('/')),
    }
    true
}

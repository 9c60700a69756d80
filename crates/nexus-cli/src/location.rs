//! Parses path arguments: paths on the node, paths at an earlier point, and local paths.

use std::convert::Infallible;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use nexus_client::{At, Client, Error, Kind, Result};

use crate::io::STANDARD;

/// The prefix that marks a path on the node.
pub(crate) const MARK: &str = "nx:";

/// An absolute path on the node. The user may omit the `nx:` prefix and the leading `/`, or write
/// `./`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemotePath(String);

impl RemotePath {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the last component, or `None` for the root.
    pub(crate) fn name(&self) -> Option<&str> {
        self.0.rsplit('/').next().filter(|name| !name.is_empty())
    }
}

impl FromStr for RemotePath {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        let text = text.strip_prefix(MARK).unwrap_or(text);
        let names = text.strip_prefix("./").or(text.strip_prefix('/'));
        let names = names.unwrap_or(text);
        let names = names.strip_suffix('/').unwrap_or(names);
        Ok(Self(format!("/{names}")))
    }
}

impl fmt::Display for RemotePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A path on the node, optionally with a point in history: `path@{point}`. If a file's name really
/// ends in `@{...}`, [`resolve`](Self::resolve) makes the path refer to that file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PastPath {
    pub(crate) path: RemotePath,
    pub(crate) point: Option<String>,
    whole: RemotePath,
}

impl PastPath {
    pub(crate) fn as_str(&self) -> &str {
        self.path.as_str()
    }

    /// Treats the `@{...}` suffix as part of the name if a file with that full name exists.
    pub(crate) async fn resolve(&mut self, client: &Client, at: At) -> Result<()> {
        if self.point.is_none() {
            return Ok(());
        }
        match client.lstat(self.whole.as_str(), at).await {
            Ok(_) => {
                self.path = self.whole.clone();
                self.point = None;
                Ok(())
            }
            Err(error) if is_path_error(error.kind()) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Returns whether an error means that the path does not exist, is invalid or is inaccessible.
fn is_path_error(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::NotFound
            | Kind::WrongType
            | Kind::PermissionDenied
            | Kind::InvalidArgument
            | Kind::LimitExceeded
    )
}

impl FromStr for PastPath {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        let named = text.strip_suffix('}');
        let (path, point) = match named.and_then(|named| named.rsplit_once("@{")) {
            Some((path, point)) => (path, Some(point.to_owned())),
            None => (text, None),
        };
        Ok(Self {
            path: path.parse()?,
            point,
            whole: text.parse()?,
        })
    }
}

impl fmt::Display for PastPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.fmt(f)
    }
}

/// The source or destination of a copy: `nx:/path` on the node, `-` for standard input or output,
/// and otherwise a local path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Remote {
        path: PastPath,
        /// Whether the path ends in a slash, and therefore must be a directory.
        directory: bool,
    },
    Local(PathBuf),
    Standard,
}

impl FromStr for Location {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(match text.strip_prefix(MARK) {
            Some(path) => Self::Remote {
                directory: path.is_empty() || path.ends_with('/'),
                path: path.parse()?,
            },
            None if text == STANDARD => Self::Standard,
            None => Self::Local(text.into()),
        })
    }
}

/// Converts a `NotFound` error to `None`.
pub(crate) fn if_found<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(error) if error.kind() == Kind::NotFound => Ok(None),
        answer => answer.map(Some),
    }
}

/// Joins two parts of a path on the node. Returns `parent` itself if `name` is empty.
pub(crate) fn join(parent: &str, name: &str) -> String {
    match name {
        "" => parent.to_owned(),
        name => nexus_api::path::join(parent, name),
    }
}

/// Returns `path` relative to `top`, without a leading slash. The result is empty for `top` itself.
pub(crate) fn below<'a>(path: &'a str, top: &str) -> Result<&'a str> {
    nexus_api::path::below(path, top).ok_or_else(|| {
        Error::corrupt("the node listed a path outside the requested directory")
            .with("path", path.escape_debug())
    })
}

#[cfg(test)]
mod tests;

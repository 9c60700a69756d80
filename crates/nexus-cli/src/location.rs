//! Where a path points: onto the node or onto this computer's disk.

use std::convert::Infallible;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use nexus_client::{At, Client, Error, Kind, Result};

use crate::io::STANDARD;

/// What marks a path on the node.
pub(crate) const MARK: &str = "nx:";

/// A path on the node: absolute; `nx:` before it and the leading `/` or `./` may be left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemotePath(String);

impl RemotePath {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// The last name; none for the root.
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

/// A path on the node, as it is or, written `path@{point}`, as it was. What is there under the whole
/// name is meant as it is, once [`settle`](Self::settle) has looked.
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

    /// Takes what looks like a point as part of the name, where something of that name is there.
    pub(crate) async fn settle(&mut self, client: &Client, at: At) -> Result<()> {
        if self.point.is_none() {
            return Ok(());
        }
        match client.lstat(self.whole.as_str(), at).await {
            Ok(_) => {
                self.path = self.whole.clone();
                self.point = None;
                Ok(())
            }
            Err(error) if is_of_the_path(error.kind()) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Whether an error says that there is no such path, or none for this caller.
fn is_of_the_path(kind: Kind) -> bool {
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

/// One end of a copy: `nx:/path` on the node, `-` standard input or output, anything else on the
/// disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Remote {
        path: PastPath,
        /// Written with a slash at its end: must be a directory.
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

/// The answer about a path, or none if the path does not exist.
pub(crate) fn if_found<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(error) if error.kind() == Kind::NotFound => Ok(None),
        answer => answer.map(Some),
    }
}

/// `name` below the directory `parent`, both on the node; the top itself for an empty name.
pub(crate) fn join(parent: &str, name: &str) -> String {
    match name {
        "" => parent.to_owned(),
        name => nexus_api::path::join(parent, name),
    }
}

/// What is left of `path` below `top`, without a leading slash; empty for `top` itself.
pub(crate) fn below<'a>(path: &'a str, top: &str) -> Result<&'a str> {
    nexus_api::path::below(path, top).ok_or_else(|| {
        Error::corrupt("the node listed a path outside of the directory asked for")
            .with("path", path.escape_debug())
    })
}

#[cfg(test)]
mod tests;

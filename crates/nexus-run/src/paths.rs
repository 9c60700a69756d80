//! Resolves, displays and serialises paths, and locates the user's home, configuration and data
//! folders.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write;
use std::ops::Bound;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use nexus_kernel::{Error, Result};

/// A user's home folder, and the folders in which Nexus stores that user's rules and runs.
#[derive(Clone, Debug)]
pub struct Places {
    pub(crate) home: PathBuf,
    /// The folder that contains the rule files.
    pub(crate) config: PathBuf,
    /// The folder that contains the runs.
    pub(crate) runs: PathBuf,
}

impl Places {
    /// Locates the current user's folders from `HOME`, `XDG_CONFIG_HOME` and `XDG_DATA_HOME`.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the user has no home folder.
    pub fn of_user() -> Result<Self> {
        let named = |name| {
            std::env::var_os(name)
                .map(PathBuf::from)
                .filter(|path| path.is_absolute())
        };
        let home = named("HOME")
            .or_else(std::env::home_dir)
            .filter(|home| home.is_absolute());
        let home = home.ok_or_else(|| Error::invalid("this user has no home folder; set HOME"))?;
        let below = |name, usual| resolved(&named(name).unwrap_or_else(|| home.join(usual)));
        Ok(Self {
            config: resolved(&below("XDG_CONFIG_HOME", ".config").join("nexus")),
            runs: resolved(&below("XDG_DATA_HOME", ".local/share").join("nexus/runs")),
            home: resolved(&home),
        })
    }

    /// Returns the project of a folder: the user's own git repository that contains it, or else the
    /// folder itself. A repository that contains the whole home folder does not count.
    #[must_use]
    pub fn project_of<'a>(&self, folder: &'a Path) -> &'a Path {
        let mut above = folder
            .ancestors()
            .take_while(|above| !self.home.starts_with(above));
        let is_own = |git: std::fs::Metadata| git.uid() == rustix::process::geteuid().as_raw();
        above
            .find(|above| above.join(".git").symlink_metadata().is_ok_and(is_own))
            .unwrap_or(folder)
    }

    /// Formats a path for display, relative to `project` or to `~` where possible.
    pub(crate) fn shown(&self, project: &Path, path: &Path) -> String {
        match (path.strip_prefix(project), path.strip_prefix(&self.home)) {
            (Ok(rest), _) if rest.as_os_str().is_empty() => ".".to_owned(),
            (Ok(rest), _) if rest.starts_with("~") => format!("./{}", readable(rest)),
            (Ok(rest), _) => readable(rest),
            (_, Ok(rest)) if rest.as_os_str().is_empty() => "~".to_owned(),
            (_, Ok(rest)) => format!("~/{}", readable(rest)),
            _ => readable(path),
        }
    }

    /// Expands `~` and variables in the path of a rule.
    pub(crate) fn expand(&self, path: &str) -> Result<PathBuf> {
        let variable = |name: &str| match name {
            "HOME" => Some(self.home.clone().into()),
            // Expanding the key would let a command infer it from what a project's rule hides.
            "NEXUS_API_KEY" => None,
            _ => std::env::var_os(name),
        };
        let expanded = nexus_text::expand_path(path, variable);
        expanded
            .map(PathBuf::from)
            .map_err(|why| Error::invalid(why.to_string()).with("rule", path.escape_debug()))
    }

    /// Converts a path in the form of [`shown`](Self::shown) to an absolute path. A symbolic link
    /// in the last component is not followed.
    pub(crate) fn whole(&self, project: &Path, typed: &Path) -> PathBuf {
        let path = match typed.strip_prefix("~") {
            Ok(rest) => self.home.join(rest),
            Err(_) => project.join(typed),
        };
        match (path.parent(), path.file_name()) {
            (Some(parent), Some(name)) => resolved(parent).join(name),
            _ => resolved(&path),
        }
    }
}

/// Resolves the symbolic links in the part of an absolute path that exists.
pub(crate) fn resolved(path: &Path) -> PathBuf {
    let mut whole = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir => drop(whole.pop()),
            component => whole.push(component),
        }
        if whole.is_symlink() {
            whole = whole.canonicalize().unwrap_or(whole);
        }
    }
    whole
}

/// Returns a map's entries at and below a path. Paths sort by component, so the entries form one
/// range.
pub(crate) fn subtree<'a, K: Ord + std::borrow::Borrow<Path>, V>(
    map: &'a BTreeMap<K, V>,
    top: &'a Path,
) -> impl Iterator<Item = (&'a K, &'a V)> {
    let from = map.range::<Path, _>((Bound::Included(top), Bound::Unbounded));
    from.take_while(move |(path, _)| (*path).borrow().starts_with(top))
}

/// Quotes a word for a shell, if that is necessary.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "/._-".contains(it);
    if word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Returns the new location of `path` after `from`, which is the path itself or an ancestor, has
/// moved to `to`.
pub(crate) fn moved(path: &Path, from: &Path, to: &Path) -> PathBuf {
    let rest = path.components().skip(from.components().count());
    to.components().chain(rest).collect()
}

/// Returns the parent of a path. The root is its own parent.
pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Returns what follows the last path that a message names, if it leaves out `others`.
pub(crate) fn and_more(others: usize) -> String {
    match others {
        0 => String::new(),
        _ => format!(" (and {others} more)"),
    }
}

/// Formats a path for a terminal, escaping control characters and writing invalid UTF-8 as `\xff`.
pub(crate) fn readable(path: &Path) -> String {
    let mut text = String::new();
    for chunk in path.as_os_str().as_bytes().utf8_chunks() {
        for c in chunk.valid().chars() {
            match c.is_control() {
                true => text.extend(c.escape_default()),
                false => text.push(c),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Serialises a path as text for `#[serde(with)]`, percent-encoding `%` and bytes that are not
/// UTF-8.
pub(crate) mod escaped {
    use serde::{Deserialize, Deserializer, Serializer};

    use super::{Cow, OsStrExt, OsString, OsStringExt, Path, PathBuf, Write};

    pub(crate) fn serialize<S: Serializer>(path: &Path, out: S) -> Result<S::Ok, S::Error> {
        if let Some(plain) = path.to_str().filter(|text| !text.contains('%')) {
            return out.serialize_str(plain);
        }
        let mut text = String::new();
        for chunk in path.as_os_str().as_bytes().utf8_chunks() {
            text.push_str(&chunk.valid().replace('%', "%25"));
            for byte in chunk.invalid() {
                write!(text, "%{byte:02X}").map_err(serde::ser::Error::custom)?;
            }
        }
        out.serialize_str(&text)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<PathBuf, D::Error> {
        let text = String::deserialize(from)?;
        Ok(
            match Cow::from(percent_encoding::percent_decode_str(&text)) {
                Cow::Borrowed(_) => text.into(),
                Cow::Owned(bytes) => OsString::from_vec(bytes).into(),
            },
        )
    }
}

/// A path that can be serialised even if it is not valid UTF-8.
#[derive(Clone, Debug, serde::Deserialize, serde::Serialize)]
pub struct AnyPath(#[serde(with = "escaped")] pub PathBuf);

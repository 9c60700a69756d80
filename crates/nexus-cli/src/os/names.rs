//! Refuses the names from a node that this system would reject, or would take for another file.

use std::collections::HashSet;

use nexus_client::{Error, Result};
use unicode_normalization::UnicodeNormalization;

/// The names that open a device on Windows, in any folder and with any extension.
const DEVICES: [&str; 6] = ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum System {
    Linux,
    MacOs,
    Windows,
}

const THIS: System = if cfg!(windows) {
    System::Windows
} else if cfg!(target_os = "macos") {
    System::MacOs
} else {
    System::Linux
};

/// Checks that a name, joined to a local folder, is an ordinary file directly in that folder.
pub(crate) fn check_name(name: &str) -> Result<()> {
    THIS.problem(name)
        .map_or(Ok(()), |why| Err(refused(why, name)))
}

/// Returns whether Windows refuses a name, or takes it for another name or for a device.
pub(crate) fn windows_forbids(name: &str) -> bool {
    System::Windows.problem(name).is_some()
}

/// Checks the paths of a tree, in which each directory comes directly before its contents.
pub(crate) struct LocalNames {
    system: System,
    /// The folded names in each directory around the present entry, outermost first.
    levels: Vec<HashSet<String>>,
}

impl LocalNames {
    pub(crate) fn new() -> Self {
        Self {
            system: THIS,
            levels: Vec::new(),
        }
    }

    /// Checks the next path, which is relative to the top of the tree.
    pub(crate) fn admit(&mut self, path: &str) -> Result<()> {
        if self.system == System::Linux {
            return Ok(());
        }
        if let Some(why) = path.split('/').find_map(|name| self.system.problem(name)) {
            return Err(refused(why, path));
        }
        let (depth, name) = path.split('/').enumerate().last().unwrap_or_default();
        self.levels.resize_with(depth + 1, HashSet::new);
        match self.levels[depth].insert(self.system.folded(name)) {
            true => Ok(()),
            false => Err(refused(
                "it differs from another name only in case or in the encoding of accents",
                path,
            )),
        }
    }
}

impl System {
    fn problem(self, name: &str) -> Option<&'static str> {
        match self {
            Self::Linux | Self::MacOs => None,
            _ if name.contains(|c| c < ' ' || r#"<>:"\|?*"#.contains(c)) => {
                Some(r#"Windows forbids control characters and < > : " \ | ? *"#)
            }
            _ if name.ends_with(['.', ' ']) => Some("Windows drops a final dot or space"),
            _ if is_device(name) => Some("Windows reserves it for a device"),
            _ if is_short_name(name) => Some("Windows may take it for another file's short name"),
            Self::Windows => None,
        }
    }

    /// Returns a text that is equal for the names that the system's default filesystem confuses.
    fn folded(self, name: &str) -> String {
        match self {
            Self::MacOs => name.to_lowercase().to_uppercase().nfd().collect(),
            // Windows maps each character to one character, so ß is not ss.
            _ => name.chars().map(upper).collect(),
        }
    }
}

fn upper(c: char) -> char {
    let mut upper = c.to_uppercase();
    upper.next().filter(|_| upper.len() == 0).unwrap_or(c)
}

fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default();
    let stem = stem.trim_end_matches(' ').to_ascii_uppercase();
    let port = stem.strip_prefix("COM").or(stem.strip_prefix("LPT"));
    DEVICES.contains(&stem.as_str())
        || port.is_some_and(|it| it.chars().count() == 1 && "0123456789¹²³".contains(it))
}

/// Recognises names such as `PROGRA~1.TXT`.
fn is_short_name(name: &str) -> bool {
    let (stem, extension) = name.split_once('.').unwrap_or((name, ""));
    let number = stem.rsplit_once('~').map(|(_, number)| number);
    stem.chars().count() <= 8
        && extension.chars().count() <= 3
        && number.is_some_and(|it| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit()))
}

fn refused(why: &str, path: &str) -> Error {
    Error::invalid(
        "this system cannot store a file under this name; rename it on the node, or copy it by \
         itself to another name",
    )
    .with("path", path.escape_debug())
    .with("reason", why)
}

#[cfg(test)]
mod tests;

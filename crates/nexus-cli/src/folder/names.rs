//! Which names and links a folder can have, and which names its filesystem confuses.

use unicode_normalization::UnicodeNormalization;

use super::tree::Reason;

/// The folder that holds the state and the trash.
pub(crate) const STATE_FOLDER: &str = ".nexus-folder";
/// How the name of an unfinished download begins.
pub(super) const PART: &str = ".nexus-folder-part-";
/// The files with patterns of what to ignore. The later one overrides the earlier.
pub(super) const RULE_FILES: [&str; 2] = [".gitignore", ".nexusignore"];

/// How the folder's filesystem treats names and modes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Filesystem {
    pub(crate) folds_case: bool,
    /// Whether the composed and the decomposed form of a letter are the same name.
    pub(crate) folds_forms: bool,
    /// Whether it stores the executable bit.
    pub(crate) has_modes: bool,
    pub(crate) is_windows: bool,
}

impl Filesystem {
    /// Returns a text that is equal for paths that lead to the same file.
    pub(super) fn key(self, path: &str) -> String {
        let key = match self.folds_case {
            true => path.to_uppercase().to_lowercase(),
            false => path.to_owned(),
        };
        match self.folds_forms && !key.is_ascii() {
            true => key.nfd().collect(),
            false => key,
        }
    }

    /// Returns the other spellings that the node may have for a name that the filesystem lists.
    pub(super) fn spellings(self, name: &str) -> Vec<String> {
        match self.folds_forms && !name.is_ascii() {
            true => vec![name.nfc().collect(), name.nfd().collect()],
            false => Vec::new(),
        }
    }

    pub(super) fn refusal(self, name: &str) -> Option<Reason> {
        if is_reserved(name) {
            return Some(Reason::Reserved);
        }
        (self.is_windows && crate::os::windows_forbids(name)).then_some(Reason::Forbidden)
    }
}

/// Returns whether any filesystem could take a name for `.git`, the state folder or a download.
pub(super) fn is_reserved(name: &str) -> bool {
    if name.starts_with(|first: char| first.is_ascii() && !matches!(first, '.' | 'g' | 'G')) {
        return false;
    }
    // HFS+ ignores these characters. NTFS ignores a stream's name, and final dots and spaces.
    let is_shown = |letter: &char| {
        !matches!(
            *letter,
            '\u{200c}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{206a}'..='\u{206f}' | '\u{feff}'
        )
    };
    let plain: String = name.chars().filter(is_shown).collect();
    let plain = plain.to_uppercase().to_lowercase();
    let plain = plain.split([':', '\\']).next().unwrap_or_default();
    let plain = plain.trim_end_matches(['.', ' ']);
    [".git", "git~1", STATE_FOLDER].contains(&plain) || plain.starts_with(PART)
}

/// Returns whether the symbolic link at `path` leads to a place in the folder. A `..` after a name
/// is refused, because that name may be another link.
pub(super) fn stays_inside(path: &str, target: &str) -> bool {
    let names = target.split('/').filter(|name| !matches!(*name, "" | "."));
    let up = names.clone().take_while(|name| *name == "..").count();
    !target.starts_with('/')
        && up <= path.matches('/').count()
        && names
            .skip(up)
            .all(|name| name != ".." && !is_reserved(name))
}

/// Returns permission bits with which everybody who may read a file may execute it, or nobody.
pub(super) const fn mode_with(mode: u32, executable: bool) -> u32 {
    match executable {
        true => mode | 0o100 | ((mode & 0o044) >> 2),
        false => mode & !0o111,
    }
}

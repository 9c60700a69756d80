//! Compares two states of a path, and writes the difference as a patch that `git apply` accepts.

use std::fmt::Write as _;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use nexus_text::{LINE_STEPS_MAX, steps_to_compare};
use serde::{Deserialize, Serialize};

use crate::file_state::{Body, FileState};
use crate::files::contents::Contents;
use crate::paths::{AnyPath, readable};
use crate::stage::Change;

mod binary;
mod readable;

pub use readable::Readable;

/// The changes to one path.
#[derive(Debug, Deserialize, Serialize)]
pub struct FileDiff {
    /// The path, relative to the project or starting with `~`.
    pub path: String,
    /// The previous mode in git's notation: 0o100644, 0o100755, or 0o120000 for a symbolic link.
    /// `None` if there was no file or link.
    pub old_mode: Option<u32>,
    /// The new mode, in the same notation.
    pub new_mode: Option<u32>,
    /// The hunks of a unified diff, or `None` unless both sides are text that can be compared.
    pub hunks: Option<String>,
    /// The numbers of added and removed lines, if there are hunks.
    pub lines: Option<(usize, usize)>,
    /// What to show a person, for a document or a text that is not UTF-8.
    #[serde(default)]
    pub readable: Option<Readable>,
    /// The exact name for the patch.
    name: AnyPath,
    /// The body of a binary patch, if it was asked for and the file is not too large.
    binary: Option<String>,
}

/// One side of a comparison: a state, and the store that has its content.
#[derive(Clone, Copy)]
pub(crate) struct Side<'a>(pub(crate) &'a Contents, pub(crate) Option<&'a FileState>);

impl Side<'_> {
    fn mode(self) -> Option<u32> {
        self.1?.git_mode()
    }

    fn text(self, path: &Path) -> io::Result<Option<String>> {
        match self.1.map(|state| (state, &state.body)) {
            Some((_, Body::Link(target))) => Ok(target.to_str().map(str::to_owned)),
            Some((file, _)) if file.is_file() => self.0.text_of(path, file),
            _ => Ok(Some(String::new())),
        }
    }

    /// Returns the first bytes of a file. It is empty for anything else, or if it cannot be opened.
    fn head(self, path: &Path, length: usize) -> io::Result<Vec<u8>> {
        let mut head = Vec::new();
        if let Some(state) = self.1.filter(|state| state.is_file())
            && let Ok(Some(file)) = self.0.bytes_of(path, state)
        {
            file.take(length as u64).read_to_end(&mut head)?;
        }
        Ok(head)
    }

    /// Returns the content, or `None` if it is too large for a patch or no longer known.
    fn bytes(self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = Vec::new();
        match self.1.map(|state| (state, &state.body)) {
            Some((_, Body::Link(target))) => bytes.extend(target.as_os_str().as_bytes()),
            Some((file, _)) if self.0.size_of(file)? > binary::BYTES_MAX => return Ok(None),
            Some((file, _)) if file.is_file() => match self.0.bytes_of(path, file)? {
                Some(mut file) => drop(file.read_to_end(&mut bytes)?),
                None => return Ok(None),
            },
            _ => {}
        }
        Ok(Some(bytes))
    }

    /// Returns whether two sides, which may be of different runs, are the same to git.
    pub(crate) fn equals(self, other: Self, path: &Path) -> io::Result<bool> {
        let (Some(a), Some(b), true) = (self.1, other.1, self.mode() == other.mode()) else {
            return Ok(self.mode() == other.mode());
        };
        if !a.is_file() {
            return Ok(self.mode().is_none() || a.body == b.body);
        }
        match (self.0.bytes_of(path, a)?, other.0.bytes_of(path, b)?) {
            (Some(a), Some(b)) => crate::files::have_same_bytes(a, b),
            _ => Ok(false),
        }
    }
}

/// Returns both texts, unless one is not text or comparing them would take too long.
pub(crate) fn texts(path: &Path, [old, new]: [Side<'_>; 2]) -> io::Result<Option<[String; 2]>> {
    let (Some(old), Some(new)) = (old.text(path)?, new.text(path)?) else {
        return Ok(None);
    };
    Ok(is_cheap(&old, &new).then_some([old, new]))
}

fn is_cheap(old: &str, new: &str) -> bool {
    old.is_empty() || new.is_empty() || steps_to_compare(old, new, LINE_STEPS_MAX).is_some()
}

/// Formats a patch without the two header lines that name the files.
fn hunks_of(patch: &diffy::Patch<'_, str>) -> String {
    patch.to_string().split_inclusive('\n').skip(2).collect()
}

pub(crate) fn sides<'a>(contents: &'a Contents, change: &'a Change) -> [Side<'a>; 2] {
    [&change.from, &change.to].map(|state| Side(contents, state.as_ref()))
}

fn count(patch: &diffy::Patch<'_, str>) -> (usize, usize) {
    let lines = || patch.hunks().iter().flat_map(diffy::Hunk::lines);
    (
        lines()
            .filter(|line| matches!(line, diffy::Line::Insert(_)))
            .count(),
        lines()
            .filter(|line| matches!(line, diffy::Line::Delete(_)))
            .count(),
    )
}

/// Returns the numbers of added and removed lines of a text file.
pub(crate) fn count_lines(
    contents: &Contents,
    change: &Change,
) -> io::Result<Option<(usize, usize)>> {
    let texts = texts(&change.path, sides(contents, change))?;
    Ok(texts.map(|[old, new]| count(&diffy::create_patch(&old, &new))))
}

/// Applies the chosen hunks of the difference between two texts to the old one.
pub(crate) fn apply_hunks([old, new]: &[String; 2], chosen: &[bool]) -> String {
    let (patch, lines) = (
        diffy::create_patch(old, new),
        Vec::from_iter(old.split_inclusive('\n')),
    );
    let (mut text, mut next) = (String::new(), 0);
    for (hunk, _) in patch
        .hunks()
        .iter()
        .zip(chosen)
        .filter(|(_, is_chosen)| **is_chosen)
    {
        let range = hunk.old_range();
        let start = range.start() - usize::from(!range.is_empty());
        text.extend(lines[next..start].iter().copied());
        text.extend(hunk.lines().iter().filter_map(|line| match line {
            diffy::Line::Context(line) | diffy::Line::Insert(line) => Some(*line),
            diffy::Line::Delete(_) => None,
        }));
        next = start + range.len();
    }
    text + &lines[next..].concat()
}

impl FileDiff {
    /// Compares two states of `path`, whose name in the patch is `name`. Git has no patch that turns a
    /// file into a link, so such a change has two diffs.
    pub(crate) fn between(
        path: &Path,
        name: &Path,
        [old, new]: [Side<'_>; 2],
        with_binary: bool,
    ) -> io::Result<Vec<Self>> {
        let (old_mode, new_mode) = (old.mode(), new.mode());
        if old_mode
            .zip(new_mode)
            .is_some_and(|(old, new)| old >> 12 != new >> 12)
        {
            let mut both = Self::between(path, name, [old, Side(old.0, None)], with_binary)?;
            both.extend(Self::between(
                path,
                name,
                [Side(old.0, None), new],
                with_binary,
            )?);
            return Ok(both);
        }
        if old_mode.or(new_mode).is_none() {
            return Ok(Vec::new());
        }
        let texts = texts(path, [old, new])?;
        let patch = texts
            .as_ref()
            .map(|[old, new]| diffy::create_patch(old, new));
        let mut binary = None;
        if with_binary
            && patch.is_none()
            && let (Some(before), Some(after)) = (old.bytes(path)?, new.bytes(path)?)
        {
            binary = Some(binary::patch(
                old_mode.map(|_| &before[..]),
                new_mode.map(|_| &after[..]),
            )?);
        }
        Ok(vec![Self {
            path: if name.starts_with("~") && path.ends_with(name) {
                format!("./{}", readable(name))
            } else {
                readable(name)
            },
            old_mode,
            new_mode,
            lines: patch.as_ref().map(count),
            hunks: patch.as_ref().map(hunks_of),
            readable: Readable::between(path, [old, new], texts.is_some())?,
            name: AnyPath(name.to_owned()),
            binary,
        }])
    }

    /// Returns the hunks one by one.
    #[must_use]
    pub fn each_hunk(&self) -> Vec<String> {
        let mut hunks: Vec<String> = Vec::new();
        for line in self.hunks.iter().flat_map(|all| all.split_inclusive('\n')) {
            match hunks.last_mut().filter(|_| !line.starts_with("@@")) {
                Some(hunk) => hunk.push_str(line),
                None => hunks.push(line.to_owned()),
            }
        }
        hunks
    }

    /// Returns the lines of the patch that come before the content.
    #[must_use]
    pub fn header(&self) -> String {
        let modes = match (self.old_mode, self.new_mode) {
            (None, Some(new)) => format!("new file mode {new:o}\n"),
            (Some(old), None) => format!("deleted file mode {old:o}\n"),
            (Some(old), Some(new)) if old != new => format!("old mode {old:o}\nnew mode {new:o}\n"),
            _ => String::new(),
        };
        format!(
            "diff --git {} {}\n{modes}",
            self.quoted('a'),
            self.quoted('b')
        )
    }

    /// Returns the hunks that a person reads and their numbers of added and removed lines, or `None`
    /// if there is no text to compare.
    #[must_use]
    pub fn shown(&self) -> Option<(&str, (usize, usize))> {
        match &self.readable {
            Some(readable) if readable.hunks.is_empty() => None,
            Some(readable) => Some((readable.hunks.as_str(), readable.lines)),
            None => self.hunks.as_deref().zip(self.lines),
        }
    }

    /// Returns the sentences that must accompany what is [shown](Self::shown).
    #[must_use]
    pub fn notes(&self) -> &[String] {
        self.readable.as_ref().map_or(&[], |it| it.notes.as_slice())
    }

    /// Returns the patch in git's format. A file whose content it cannot carry gets only a comment.
    #[must_use]
    pub fn patch(&self) -> String {
        let side = |letter, mode: Option<u32>| match mode.map(|_| self.quoted(letter)) {
            // In git's format, a name that contains spaces is followed by a tab.
            Some(name) if name.contains(' ') => name + "\t",
            name => name.unwrap_or_else(|| "/dev/null".to_owned()),
        };
        let (old, new, header) = (
            side('a', self.old_mode),
            side('b', self.new_mode),
            self.header(),
        );
        match (self.hunks.as_deref(), &self.binary) {
            (Some(""), _) if self.old_mode == self.new_mode => String::new(),
            (Some(""), _) => header,
            (Some(hunks), _) => format!("{header}--- {old}\n+++ {new}\n{hunks}"),
            (None, Some(binary)) => header + binary,
            (None, None) => format!(
                "# Binary files {} and {} differ\n",
                old.trim_end(),
                new.trim_end()
            ),
        }
    }

    /// Returns the name on one side of the patch, in C's quotes if it needs them.
    fn quoted(&self, side: char) -> String {
        let name = self.name.0.strip_prefix("/").unwrap_or(&self.name.0);
        let is_special = |c: char| c.is_control() || c == '"' || c == '\\';
        if let Some(plain) = name.to_str().filter(|text| !text.contains(is_special)) {
            return format!("{side}/{plain}");
        }
        let mut text = format!("\"{side}/");
        for &byte in name.as_os_str().as_bytes() {
            match byte.is_ascii() && !is_special(byte.into()) {
                true => text.push(byte.into()),
                false => _ = write!(text, "\\{byte:03o}"),
            }
        }
        text + "\""
    }
}

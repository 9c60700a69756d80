//! Decides which entries of a local folder an upload leaves out, and tells the user what they might not expect.

use std::cell::OnceCell;
use std::collections::HashSet;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use nexus_client::{Error, Result};
use nexus_text::short_list;

use super::disk::cannot_read;
use crate::folder::STATE_FOLDER;
use crate::format::printable;
use crate::report::warn;

/// How the file `FORMAT` of a node's data folder begins.
const DATA_FOLDER: [u8; 17] = *b"nexus data folder";
const NAMES_SHOWN: usize = 8;

#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Exclusions {
    /// Leave out the entries of a local folder that match this pattern, written as in .gitignore; can be repeated
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Leave out the entries of a local folder that git ignores
    #[arg(long)]
    gitignore: bool,
}

impl Exclusions {
    /// Refuses the options for a transfer that uploads no folder.
    pub(crate) fn refuse(&self) -> Result<()> {
        match *self == Self::default() {
            true => Ok(()),
            false => Err(Error::invalid(
                "--exclude and --gitignore apply only when the source is a local folder; leave them out",
            )),
        }
    }

    /// Returns whether one of several sources is copied. A shell's `*` does not ask for a data folder.
    pub(crate) fn admit_source(&self, source: &Path) -> Result<bool> {
        let source = std::path::absolute(source).map_err(|error| cannot_read(source, &error))?;
        let (Some(folder), Some(name)) = (source.parent(), source.file_name()) else {
            return Ok(true);
        };
        let mut filter = Filter::new(self, folder)?;
        let is_admitted = filter.admits(Path::new(name), source.is_dir());
        filter.report();
        Ok(is_admitted)
    }
}

/// Applies [`Exclusions`] during one walk, in which each directory comes directly before its contents.
pub(super) struct Filter {
    top: PathBuf,
    excluded: Gitignore,
    honours_git: bool,
    /// Git's patterns for the directories around the present entry, outermost first.
    levels: Vec<Gitignore>,
    /// The files that git tracks in spite of a pattern, and the directories above them.
    tracked: OnceCell<HashSet<PathBuf>>,
    /// The outermost directory around the present entry that a pattern of git's matches.
    matched: Option<PathBuf>,
    /// The outermost ignored entries that are copied.
    ignored: Vec<PathBuf>,
    /// The folders of Nexus itself that are left out, each with the reason.
    own_folders: Vec<(PathBuf, &'static str)>,
}

impl Filter {
    pub(super) fn new(options: &Exclusions, top: &Path) -> Result<Self> {
        let top = top
            .canonicalize()
            .map_err(|error| cannot_read(top, &error))?;
        let wrong = |error| Error::invalid(format!("a pattern of --exclude is invalid: {error}"));
        let mut excluded = GitignoreBuilder::new(&top);
        for pattern in &options.exclude {
            // People type `./build`, which means nothing in a .gitignore.
            let anchored = pattern
                .strip_prefix('.')
                .filter(|rest| rest.starts_with('/'));
            excluded
                .add_line(None, anchored.unwrap_or(pattern))
                .map_err(wrong)?;
        }
        let root = top
            .ancestors()
            .find(|it| it.join(".git").exists())
            .unwrap_or(&top);
        let mut levels: Vec<_> = top
            .ancestors()
            .take_while(|it| it.starts_with(root))
            .map(patterns_of)
            .collect();
        levels.push(GitignoreBuilder::new(root).build_global().0);
        levels.reverse();
        Ok(Self {
            excluded: excluded.build().map_err(wrong)?,
            honours_git: options.gitignore,
            levels,
            top,
            tracked: OnceCell::new(),
            matched: None,
            ignored: Vec::new(),
            own_folders: Vec::new(),
        })
    }

    pub(super) fn admits(&mut self, relative: &Path, is_directory: bool) -> bool {
        let path = self.top.join(relative);
        let is_ignored = self.is_ignored(&path, is_directory);
        if self.excluded.matched(&path, is_directory).is_ignore() || is_ignored && self.honours_git
        {
            return false;
        }
        if is_directory && let Some(reason) = reason_to_leave_out(&path) {
            self.own_folders.push((path, reason));
            return false;
        }
        if is_ignored
            && !self
                .ignored
                .last()
                .is_some_and(|last| relative.starts_with(last))
        {
            self.ignored.push(relative.to_owned());
        }
        self.levels
            .extend((is_directory && self.matched.is_none()).then(|| patterns_of(&path)));
        true
    }

    fn is_ignored(&mut self, path: &Path, is_directory: bool) -> bool {
        self.levels.retain(|level| path.starts_with(level.path()));
        self.matched.take_if(|top| !path.starts_with(top));
        // A pattern such as `logs` must not tear a repository apart.
        if self.matched.is_none() && !path.iter().any(|name| name == ".git") {
            let mut matches = self
                .levels
                .iter()
                .rev()
                .map(|it| it.matched(path, is_directory));
            self.matched = matches
                .find(|it| !it.is_none())
                .filter(ignore::Match::is_ignore)
                .map(|_| path.to_owned());
        }
        self.matched.is_some()
            && !self
                .tracked
                .get_or_init(|| tracked_in(&self.top))
                .contains(path)
    }

    pub(super) fn report(mut self) {
        let shown = |path: &PathBuf| printable(&path.to_string_lossy());
        for (folder, reason) in &self.own_folders {
            let folder = shown(folder);
            warn(&format!(
                "left out {folder}: {reason}; to copy it, make it the only source"
            ));
        }
        // The files that are likeliest to hold secrets come first.
        self.ignored.sort_by_key(|path| {
            !path
                .file_name()
                .is_some_and(|it| it.as_encoded_bytes().starts_with(b".env"))
        });
        let names = Vec::from_iter(self.ignored.iter().map(shown));
        if !names.is_empty() {
            warn(&format!(
                "the copy includes what git ignores: {}; --gitignore leaves that out",
                short_list(&names, NAMES_SHOWN)
            ));
        }
    }
}

fn patterns_of(directory: &Path) -> Gitignore {
    let mut patterns = GitignoreBuilder::new(directory);
    for file in [".git/info/exclude", ".gitignore"]
        .map(|it| directory.join(it))
        .iter()
        .filter(|it| it.is_file())
    {
        // Git also skips a file that it cannot read, and a pattern that is not valid.
        let bytes = std::fs::read(file).unwrap_or_default();
        for line in String::from_utf8_lossy(&bytes)
            .trim_start_matches('\u{feff}')
            .lines()
        {
            let _ = patterns.add_line(None, line);
        }
    }
    patterns.build().unwrap_or_else(|_| Gitignore::empty())
}

/// Without git or a repository, nothing is tracked.
fn tracked_in(top: &Path) -> HashSet<PathBuf> {
    let arguments = "-c core.fsmonitor=false ls-files -z --cached --ignored --exclude-standard";
    let listed = Command::new("git")
        .args(arguments.split(' '))
        .current_dir(top)
        .output();
    let listed = listed.map(|it| it.stdout).unwrap_or_default();
    let files = Vec::from_iter(listed.split(|byte| *byte == 0).map(crate::os::path_of));
    files
        .iter()
        .flat_map(|file| file.ancestors())
        .map(|path| top.join(path))
        .collect()
}

/// Says why a folder is not uploaded, if Nexus keeps files in it without their roles.
fn reason_to_leave_out(folder: &Path) -> Option<&'static str> {
    if folder.ends_with(STATE_FOLDER) {
        return Some("it is a synchronised folder's state, with old versions of its files");
    }
    is_data_folder(folder).then_some("it is a node's data folder, with everybody's files")
}

pub(crate) fn is_data_folder(folder: &Path) -> bool {
    let (file, mut start) = (folder.join("FORMAT"), [0; DATA_FOLDER.len()]);
    !file.is_symlink()
        && file.is_file()
        && std::fs::File::open(file)
            .and_then(|mut it| it.read_exact(&mut start))
            .is_ok()
        && start == DATA_FOLDER
}

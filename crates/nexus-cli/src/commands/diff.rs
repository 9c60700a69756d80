//! `nexus diff`: compares two files or two directory trees.

use clap::Args;
use clap::builder::ArgPredicate;
use nexus_client::{At, Client, DiffMode, Error, FileDiff, FileKind, Result, VersionAt};
use serde_json::{Value, json};

use crate::app::App;
use crate::exit::Exit;
use crate::format::printable;
use crate::location::{PastPath, if_found};
use crate::points;
use crate::readable_diff;
use crate::style::{Paint, Style};

mod session;
mod tree;
mod words;

#[derive(Args, Debug)]
#[command(after_help = "\
For a directory, each change is marked A (added), D (removed), M (modified) or R (renamed). A
directory that was added or removed is shown as one line, unless you give --expand, --stat or
--patch.

--session shows only what that session changed, at or below PATH if you give one. A file that others
saved in between has several diffs: one for each series of the session's own saves.

Documents are compared by their text, and spreadsheets and notebooks by cell. In a pipe, such a
comparison is written as comments, and a notebook as a patch of its JSON, unless you give --readable.

Examples:
  nexus diff /a.txt                    Show the last change to a file
  nexus diff /a.txt v2 v4              Compare two versions
  nexus diff /a.txt '1h ago' --word    Compare word by word
  nexus diff /project 42               List the changes in a directory since revision 42
  nexus diff /project@{monday} --stat  Count the changed lines since a snapshot
  nexus diff /project 42 50 -p         Show the changes between two revisions as a patch
  nexus diff --session task-17         Show the changes of one session
  nexus diff /main@{42} /fork          Compare two directories")]
pub struct Diff {
    /// The file or directory; write PATH@{POINT} for its state at an earlier point
    #[arg(
        required = false,
        required_unless_present = "session",
        default_value_if("session", ArgPredicate::IsPresent, "/")
    )]
    path: PastPath,
    /// The old side: a version (v2), a revision (42), a time or a snapshot; or another PATH to
    /// compare with [default for a file: its previous version]
    #[arg(value_name = "FROM")]
    from: Option<String>,
    /// The new side: a version, a revision, a time or a snapshot [default: the current state]
    to: Option<String>,
    /// Show only the changes that this session made
    #[arg(long, conflicts_with_all = ["from", "to", "expand"])]
    session: Option<String>,
    /// Count the lines that were added and removed
    #[arg(long, conflicts_with_all = ["name_status", "word", "patch"])]
    stat: bool,
    /// Show only the status letter and the path of each change, separated by tabs
    #[arg(long, conflicts_with_all = ["word", "patch"])]
    name_status: bool,
    /// Compare word by word
    #[arg(long)]
    word: bool,
    /// For a directory, also show the differences within each file
    #[arg(short, long)]
    patch: bool,
    /// Compare documents and notebooks as on a terminal, although the output is then no patch
    #[arg(long)]
    readable: bool,
    /// List the contents of directories that were added or removed
    #[arg(long)]
    expand: bool,
    /// Exit with status 1 if there is a difference
    #[arg(long)]
    exit_code: bool,
}

/// Two states to compare.
struct Sides {
    old: Side,
    new: Side,
}

/// One side of a comparison: a path at a version or a point in time.
#[derive(Clone)]
struct Side {
    path: String,
    at: VersionAt,
}

impl Diff {
    /// Builds a comparison of `path` between two points. If `to` is `None`, the current state is
    /// used.
    pub(crate) fn between(path: &str, from: String, to: Option<String>) -> Self {
        let Ok(path) = path.parse();
        Self {
            path,
            from: Some(from),
            to,
            session: None,
            stat: false,
            name_status: false,
            word: false,
            patch: false,
            readable: false,
            expand: false,
            exit_code: false,
        }
    }

    /// Makes the comparison of a directory include the differences within each file.
    pub(crate) fn with_patch(self) -> Self {
        Self {
            patch: true,
            ..self
        }
    }

    pub(crate) async fn run(mut self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        self.path.resolve(&client, At::latest()).await?;
        if let Some(name) = &self.session {
            if session::show(&self, app, &client, name).await? && self.exit_code {
                app.exit = Exit::Failure;
            }
            return Ok(());
        }
        let mut other = self.other();
        if let Some(other) = &mut other {
            other.resolve(&client, At::latest()).await?;
        }
        let (old_path, new_path, points) = self.operands(other)?;
        let mut points = points.into_iter();
        let mut point = |app: &App| {
            let point: Option<String> = points.next().flatten();
            point
                .map(|point| points::version_at(&point, app.now))
                .transpose()
        };
        let (from, to) = (point(app)?, point(app)?);
        let new = Side {
            path: new_path,
            at: to.unwrap_or(VersionAt::At(At::latest())),
        };
        let from = match from {
            Some(from) => from,
            None if old_path != new.path => VersionAt::At(At::latest()),
            None if is_tree(&client, &new).await? => return Err(no_point(&new.path)),
            None => previous(&client, &new.path).await?,
        };
        let old = Side {
            path: old_path,
            at: from,
        };
        let sides = Sides { old, new };
        let tree = is_tree(&client, &sides.new).await? || is_tree(&client, &sides.old).await?;
        let differs = match tree {
            true => tree::show(&self, app, &client, &sides).await?,
            false => self.show_file(app, &client, &sides).await?,
        };
        if self.exit_code && differs {
            app.exit = Exit::Failure;
        }
        Ok(())
    }

    /// The path to compare with, if one is given.
    fn other(&self) -> Option<PastPath> {
        let from = self.from.as_deref();
        let path = from.filter(|from| from.starts_with('/'))?;
        let Ok(path) = path.parse();
        Some(path)
    }

    /// Returns the old path, the new path, and the points that were given for them, in that order.
    fn operands(&self, other: Option<PastPath>) -> Result<(String, String, [Option<String>; 2])> {
        let path = self.path.as_str().to_owned();
        if let Some(other) = other {
            if self.to.is_some() {
                return Err(Error::invalid(
                    "to compare two paths at earlier points, write each path as \
                     PATH@{POINT}",
                ));
            }
            let points = [
                Some(
                    self.path
                        .point
                        .clone()
                        .unwrap_or_else(|| "latest".to_owned()),
                ),
                other.point.clone(),
            ];
            return Ok((path, other.as_str().to_owned(), points));
        }
        let given = [&self.path.point, &self.from, &self.to];
        let mut given = given.into_iter().flatten().cloned();
        let points = [given.next(), given.next()];
        match given.next() {
            None => Ok((path.clone(), path, points)),
            Some(third) => Err(Error::invalid(
                "a comparison takes at most two points, but three were given",
            )
            .with("point", third.escape_debug())),
        }
    }

    fn mode(&self) -> DiffMode {
        match (self.word, self.stat || self.name_status) {
            (true, _) => DiffMode::Words,
            (_, true) => DiffMode::Summary,
            _ => DiffMode::Unified,
        }
    }

    async fn show_file(&self, app: &mut App, client: &Client, sides: &Sides) -> Result<bool> {
        let diff = compare(client, sides, self.mode()).await?;
        if app.out.is_json() {
            app.out
                .show(|| file_json(sides, &diff), |_| String::new())?;
        } else if self.name_status && diff.differs {
            app.out.line(&format!(
                "{}\t{}",
                letter(&diff),
                printable(&sides.new.path)
            ))?;
        } else if self.stat && diff.differs {
            let line = stat_line(&sides.new.path, &diff, app.out.style());
            app.out.line(&line)?;
        } else {
            self.show_text(app, &sides.new.path, &diff)?;
        }
        Ok(diff.differs)
    }

    /// Prints a diff. A terminal gets it escaped and coloured; a pipe or a file gets the exact bytes,
    /// for programs such as `patch`.
    fn show_text(&self, app: &mut App, path: &str, diff: &FileDiff) -> Result<()> {
        let style = app.out.style();
        let is_for_people = self.word || self.readable || app.out.is_live();
        let shown = |text: &str| match self.word {
            true => words::shown(text, style),
            false => style.diff(text),
        };
        match &diff.readable {
            Some(readable) if is_for_people => {
                let path = printable(path);
                let (names, notes) = (format!("--- {path}\n+++ {path}\n"), &readable.notes);
                app.out
                    .line(&(readable_diff::notes(notes) + &shown(&(names + &readable.text))))
            }
            Some(readable) if diff.binary.is_some() => {
                let comments = readable_diff::comments(&readable.notes, &readable.text);
                let text = match diff.text.as_str() {
                    "" => format!("# {}\n{comments}", printable(path)),
                    line => format!("{line}{comments}"),
                };
                app.out.bytes(text.as_bytes())
            }
            _ if diff.text.is_empty() => Ok(()),
            _ if self.word || app.out.is_live() => app.out.line(&shown(&diff.text)),
            _ => app.out.bytes(diff.text.as_bytes()),
        }
    }
}

async fn compare(client: &Client, sides: &Sides, mode: DiffMode) -> Result<FileDiff> {
    let Sides { old, new } = sides;
    let (old, new) = ((&*old.path, old.at.clone()), (&*new.path, new.at.clone()));
    client.diff_files(old, new, mode).await
}

fn letter(diff: &FileDiff) -> char {
    match (&diff.old, &diff.new) {
        (None, _) => 'A',
        (_, None) => 'D',
        _ => 'M',
    }
}

/// Returns the numbers of added and removed lines, or `None` if only bytes were found to differ.
fn changed_lines(diff: &FileDiff) -> Option<(u64, u64)> {
    let readable = diff.readable.as_ref().map(|it| (it.added, it.removed));
    let exact = diff.binary.is_none().then_some((diff.added, diff.removed));
    readable.filter(|lines| *lines != (0, 0)).or(exact)
}

/// Formats the `--stat` line of one file.
fn stat_line(path: &str, diff: &FileDiff, style: Style) -> String {
    let path = style.paint(Paint::Path, &printable(path));
    if let Some((added, removed)) = changed_lines(diff) {
        let added = style.paint(Paint::Added, &format!("+{added}"));
        let removed = style.paint(Paint::Removed, &format!("-{removed}"));
        return format!("{path} | {added} {removed}");
    }
    let size = |stat: &Option<nexus_client::Stat>| stat.as_ref().map_or(0, |stat| stat.size);
    format!(
        "{path} | binary, {} -> {} bytes",
        size(&diff.old),
        size(&diff.new)
    )
}

fn file_json(sides: &Sides, diff: &FileDiff) -> Value {
    let mut value = json!({
        "path": sides.new.path,
        "diff": diff.text,
        "differs": diff.differs,
        "added": diff.added,
        "removed": diff.removed,
    });
    if sides.old.path != sides.new.path {
        value["old_path"] = json!(sides.old.path);
    }
    if let Some(readable) = &diff.readable {
        value["readable"] = json!(readable);
    }
    if let Some(binary) = &diff.binary {
        value["binary"] = json!({
            "common_prefix": binary.common_prefix,
            "common_suffix": binary.common_suffix,
        });
    }
    value
}

/// Returns whether `side` is a directory. A side with a version number is always a file.
async fn is_tree(client: &Client, side: &Side) -> Result<bool> {
    let VersionAt::At(at) = &side.at else {
        return Ok(false);
    };
    let stat = if_found(client.stat(&side.path, at.clone()).await)?;
    Ok(stat.is_some_and(|stat| stat.kind == FileKind::Directory))
}

async fn previous(client: &Client, path: &str) -> Result<VersionAt> {
    let newest_two = client.versions(path, 2, None).await?;
    let before = newest_two
        .last()
        .map(|version| VersionAt::Version(version.version));
    Ok(before.unwrap_or(VersionAt::At(At::latest())))
}

/// Prints a diff that another command has received, for a person to read.
pub(super) fn show_readably(app: &mut App, path: &str, diff: &FileDiff) -> Result<()> {
    let options = Diff {
        readable: true,
        ..Diff::between(path, String::new(), None)
    };
    options.show_text(app, path, diff)
}

fn no_point(path: &str) -> Error {
    Error::invalid(
        "comparing a directory needs a revision, a time or a snapshot to start from, as \
         in: nexus diff PATH '1h ago'",
    )
    .with("path", path.escape_debug())
}

#[cfg(test)]
mod tests;

//! What a pass has done and left undone, and how that is printed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use nexus_client::{Changed, Error, Kind, Result};
use serde::Serialize;
use serde_json::{Value, json};

use super::is_fatal;
use super::plan::{Action, Step};
use super::tree::{Entry, Item, Reason, Side, below, upwards};
use crate::advice;
use crate::app::App;
use crate::exit::Exit;
use crate::format::{count, printable_lines, shell_word};
use crate::report::{Verbosity, note, verbosity, warn};

/// A pass ends when more steps than this have failed.
pub(super) const FAILURES_MAX: usize = 100;
/// The number of changes, and of warnings of each kind, that the text shows.
const SHOWN_MAX: usize = 50;

#[derive(Default)]
pub(crate) struct Report {
    is_dry_run: bool,
    is_clone: bool,
    pulled: Vec<Change>,
    pushed: Vec<Change>,
    conflicts: BTreeMap<String, String>,
    skipped: BTreeMap<String, Reason>,
    /// The steps of the last plan that failed, by their paths.
    failures: BTreeMap<String, Error>,
    /// The number of those that another plan would not help.
    refusals: usize,
    commits: BTreeSet<u64>,
    /// Whether the pass should plan again.
    pub(super) needs_round: bool,
    pub(super) warnings: BTreeSet<String>,
    pub(super) session: String,
    /// The id of the key's proposal, or an empty text.
    pub(super) proposal: String,
    pub(super) trash: Option<PathBuf>,
    /// The outermost local paths that are ignored.
    pub(super) ignored: Vec<String>,
    /// What ended the pass early.
    pub(crate) error: Option<Error>,
}

#[derive(Serialize)]
struct Change {
    change: &'static str,
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    directory: bool,
}

/// The JSON form. The changes of a large clone would take much memory as a [`Value`].
#[derive(Serialize)]
struct Document<'a> {
    pulled: &'a [Change],
    pushed: &'a [Change],
    #[serde(flatten)]
    rest: Value,
}

/// Returns whether a step failed because something had changed since its plan.
pub(super) fn is_stale(error: &Error) -> bool {
    Exit::from(error.kind()) == Exit::Conflict || error.kind() == Kind::NotFound
}

impl Report {
    pub(super) fn new(is_dry_run: bool, is_clone: bool) -> Self {
        Self {
            is_dry_run,
            is_clone,
            ..Self::default()
        }
    }

    pub(super) fn begin_round(
        &mut self,
        skipped: BTreeMap<String, Reason>,
        conflicts: BTreeMap<String, &'static str>,
    ) {
        (self.skipped, self.refusals, self.needs_round) = (skipped, 0, false);
        self.failures.clear();
        for (path, why) in conflicts {
            self.conflicts.entry(path).or_insert_with(|| why.to_owned());
        }
    }

    /// Records a step. Its entry must still be as it was before.
    pub(super) fn change(&mut self, step: &Step, entry: &Entry) {
        let (old, new) = (entry.on(step.side), entry.on(step.side.other()));
        let (change, from, item) = match &step.action {
            Action::SetAside => return,
            Action::Mode(bit) if old.and_then(Item::executable) == Some(*bit) => return,
            Action::Clear | Action::Remove => ("removed", None, old),
            Action::Move(from) => ("renamed", Some(from.clone()), new),
            Action::Merge(_) => ("merged", None, new),
            Action::Mode(_) | Action::Write(_) if old.is_some() => ("modified", None, new),
            _ => ("added", None, new),
        };
        let changes = match step.side {
            Side::Folder => &mut self.pulled,
            Side::Node => &mut self.pushed,
        };
        changes.push(Change {
            change,
            path: step.path.clone(),
            from,
            directory: item == Some(Item::Directory),
        });
    }

    /// Returns the path that a directory had before the renames that a dry run has only reported.
    pub(super) fn path_before_push(&self, path: &str) -> String {
        let mut path = path.to_owned();
        for change in self.pushed.iter().rev() {
            let has_moved = upwards(&path).any(|it| it == change.path);
            if has_moved && let Some(from) = &change.from {
                path.replace_range(..change.path.len(), from);
            }
        }
        path
    }

    pub(super) fn committed(&mut self, changed: Changed) {
        self.commits.insert(changed.revision.0);
        self.warnings.extend(changed.warnings);
    }

    pub(super) fn unmerged(&mut self, path: &str) {
        let why = "both sides changed it, and the changes cannot be merged; `nexus folder sync` \
                   keeps both versions";
        self.conflicts.insert(path.to_owned(), why.to_owned());
    }

    pub(super) fn kept_both(&mut self, path: &str, whose: &str, copy: &str) {
        let why = format!("both sides changed it; {whose} is now {copy}");
        self.conflicts.insert(path.to_owned(), why);
        self.needs_round = true;
    }

    /// Records that a step has failed, or returns its error if the pass cannot go on.
    pub(super) fn fail(&mut self, path: &str, error: Error) -> Result<()> {
        self.needs_round |= is_stale(&error);
        self.refusals += usize::from(!is_stale(&error));
        if is_fatal(&error) || self.refusals > FAILURES_MAX {
            return Err(error);
        }
        self.failures.insert(path.to_owned(), error);
        Ok(())
    }

    /// Returns whether a step has failed at, above or below a path.
    pub(super) fn is_blocked(&self, path: &str) -> bool {
        !self.failures.is_empty()
            && (upwards(path).any(|it| self.failures.contains_key(it))
                || self.failures.range(below(path)).next().is_some())
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.pulled.is_empty() || !self.pushed.is_empty() || !self.commits.is_empty()
    }

    /// Returns whether every step was applied, without a conflict.
    pub(crate) fn is_complete(&self) -> bool {
        self.error.is_none()
            && !self.needs_round
            && self.failures.is_empty()
            && self.conflicts.is_empty()
    }

    /// Returns the local paths that are ignored or were skipped.
    pub(crate) fn left_out(&self) -> Vec<&str> {
        let skipped = self.skipped.iter().filter(|it| *it.1 != Reason::Reserved);
        let all = self.ignored.iter().chain(skipped.map(|(path, _)| path));
        all.map(String::as_str).collect()
    }

    /// Returns a sentence for everything that the user should look at.
    pub(crate) fn problems(&self) -> Vec<String> {
        // The node's own `.git` is worth a word only once.
        let skipped = self.skipped.iter();
        let skipped = skipped.filter(|it| self.is_clone || *it.1 != Reason::Reserved);
        let skipped = skipped.map(|(path, why)| format!("skipped {path}: {}", why.text()));
        let failed = self.failures.iter();
        let failed = failed.map(|(path, error)| format!("could not transfer {path}: {error}"));
        let conflicts = self.conflicts.iter();
        let conflicts = conflicts.map(|(path, why)| format!("conflict at {path}: {why}"));
        let mut all: Vec<String> = self.warnings.iter().cloned().collect();
        all.extend(shortened(skipped.collect()));
        all.extend(shortened(failed.collect()));
        all.extend(shortened(conflicts.collect()));
        all
    }

    /// Says where a proposing key's push went.
    pub(crate) fn proposed(&self) -> Option<String> {
        (!self.commits.is_empty() && !self.proposal.is_empty()).then(|| {
            format!(
                "the changes wait in the proposal {}; ask for a review with `nexus proposals submit TITLE`",
                self.proposal
            )
        })
    }

    /// Prints the report and sets the exit status. Returns the error that ended the pass, if any.
    pub(crate) fn show(mut self, app: &mut App) -> Result<()> {
        if app.out.is_json() {
            let document = Document {
                pulled: &self.pulled,
                pushed: &self.pushed,
                rest: self.json(),
            };
            let text = serde_json::to_string(&document).expect("the keys are texts");
            app.out.line(&text)?;
        } else {
            if self.is_dry_run || verbosity() != Verbosity::Quiet {
                app.out.show(|| Value::Null, |_| self.text())?;
            }
            app.out.flush()?;
            self.problems().iter().for_each(|problem| warn(problem));
            self.notes().iter().for_each(|text| note(text));
        }
        app.exit = match self.failures.values().next() {
            Some(error) => error.kind().into(),
            None if self.conflicts.is_empty() && !self.needs_round => Exit::Ok,
            None => Exit::Conflict,
        };
        app.out.flush()?;
        self.error.take().map_or(Ok(()), Err)
    }

    /// Returns whether the node has, or may have, a commit of this pass.
    fn has_session(&self) -> bool {
        let outcome = self.error.as_ref().map(Error::outcome);
        !self.commits.is_empty() || outcome == Some(nexus_client::Outcome::Unknown)
    }

    fn json(&self) -> Value {
        let one = |path: &String, reason: &str| json!({"path": path, "reason": reason});
        let conflicts = self.conflicts.iter().map(|(path, why)| one(path, why));
        let skipped = self.skipped.iter().map(|(path, why)| one(path, why.text()));
        let failed = self.failures.iter();
        let failed = failed.map(|(path, error)| one(path, &error.to_string()));
        let (conflicts, skipped) = (Value::from_iter(conflicts), Value::from_iter(skipped));
        let failed = Value::from_iter(failed);
        json!({
            "dry_run": self.is_dry_run,
            "conflicts": conflicts,
            "skipped": skipped,
            "failed": failed,
            "warnings": self.warnings,
            "commits": self.commits.len(),
            "session": self.has_session().then_some(&self.session),
            "proposal": (!self.proposal.is_empty()).then_some(&self.proposal),
            "trash": self.trash.as_deref().map(std::path::Path::to_string_lossy),
        })
    }

    fn text(&self) -> String {
        let (mut lines, mut totals) = (Vec::<String>::new(), Vec::<String>::new());
        for (verb, changes) in [("pull", &self.pulled), ("push", &self.pushed)] {
            let shown = match (self.is_dry_run, self.is_clone) {
                (true, _) => changes.len(),
                (false, true) => 0,
                (false, false) => SHOWN_MAX,
            };
            lines.extend(changes.iter().take(shown).map(|it| it.line(verb)));
            let number = count(changes.len() as u64, "change");
            totals.extend((!changes.is_empty()).then(|| match self.is_dry_run {
                true => format!("{number} to {verb}"),
                false => format!("{verb}ed {number}"),
            }));
        }
        if !totals.is_empty() {
            lines.push(totals.join(", "));
        } else if self.is_complete() {
            lines.push("nothing to transfer".to_owned());
        }
        if self.has_session() {
            let (nexus, session) = (advice::in_zone(), shell_word(&self.session));
            lines.push(format!("undo the push: {nexus} undo --session {session}"));
        }
        printable_lines(lines)
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = Vec::from_iter(self.proposed());
        if self.commits.len() > 1 {
            let commits = self.commits.len();
            notes.push(format!(
                "the push was not atomic: it took {commits} commits"
            ));
        }
        if let Some(trash) = &self.trash {
            let trash = trash.display();
            notes.push(format!("the replaced and removed files are in {trash}"));
        }
        notes
    }
}

impl Change {
    fn line(&self, verb: &str) -> String {
        let from = self.from.as_ref().map(|from| format!("{from} -> "));
        let (from, end) = (
            from.unwrap_or_default(),
            if self.directory { "/" } else { "" },
        );
        format!("{verb}  {:8}  {from}{}{end}", self.change, self.path)
    }
}

fn shortened(mut lines: Vec<String>) -> Vec<String> {
    if lines.len() > SHOWN_MAX {
        let more = lines.len() - SHOWN_MAX;
        lines.truncate(SHOWN_MAX);
        lines.push(format!("and {more} more; --json lists all"));
    }
    lines
}

//! The requests that a run serves at any time, also while a command is running in it.

use std::path::Path;

use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::dropping::Dropped;
use crate::failure::Context;
use crate::journal::Record;
use crate::keep::{KeepOptions, OnConflict, Outcome, restoring};
use crate::paths::{AnyPath, resolved};
use crate::review::{DiffOptions, Review};
use crate::run::{Point, Run};
use crate::stage::Set;
use crate::summary::Summary;
use crate::tunnel::Entrance;
use crate::{control, mailbox};

/// The maximum number of characters in the label of a point.
const LABEL_MAX: usize = 200;

/// A request to inspect or change a run.
#[derive(Debug, Deserialize, Serialize)]
pub enum Request {
    /// Returns a summary of all staged changes.
    Summary,
    /// Returns the diffs of the changes.
    Diff(DiffOptions),
    /// Returns the run's points.
    Points,
    /// Creates a point with this label, and returns the changes since the previous point.
    Mark(String),
    /// Goes back or forward to a point, and returns the resulting changes.
    Back(usize),
    /// Returns a key that `nexus mcp install` created, by the name of its file.
    McpKey(String),
    /// Writes changes to the real files.
    Keep(KeepOptions),
    /// Reverts the last keep.
    Undo {
        /// Whether to revert the other files if some have conflicts.
        skip_conflicts: bool,
    },
    /// Discards the changes at and below some paths.
    Drop(Vec<AnyPath>),
    /// Serves a request only if the run still has the version of an [`Overview`](crate::Overview).
    IfUnchanged(String, Box<Request>),
}

/// The reply to a [`Request`].
#[derive(Debug, Deserialize, Serialize)]
pub enum Reply {
    /// A summary of changes.
    Summary(Summary),
    /// The diffs of the changes.
    Diff(Review),
    /// The run's points, oldest first.
    Points(Vec<Point>),
    /// An API key.
    Key(String),
    /// The result of a keep or an undo.
    Outcome(Outcome),
    /// The result of a drop.
    Dropped(Dropped),
}

impl Reply {
    /// Returns the error for a reply that does not fit its request.
    #[must_use]
    pub fn unexpected(&self) -> Error {
        Error::unavailable(
            "the run gave an answer that was not asked for; use the version of Nexus that started it",
        )
    }
}

/// Serves requests for a run, and is notified when a request changes the stage.
pub(crate) trait RequestHandler {
    fn run(&mut self) -> &mut Run;

    /// Called just before these updates are applied to the stage.
    fn will_set(&mut self, _sets: &[Set]) {}

    /// Makes all existing contents immutable, so that later writes go to copies.
    fn freeze(&mut self) {}

    /// Records what a command in place has done to the real files so far.
    fn rescan(&mut self) -> Result<()> {
        Ok(())
    }

    /// Performs a keep or an undo.
    fn change_real_files(
        &mut self,
        work: impl FnOnce(&mut Run) -> Result<Outcome>,
    ) -> Result<Outcome> {
        work(self.run())
    }

    /// Returns whether the user has restricted a path in the folder of the rule files.
    fn has_own_rule(&self, _path: &Path) -> bool {
        true
    }
}

impl RequestHandler for Run {
    fn run(&mut self) -> &mut Run {
        self
    }
}

impl Request {
    /// Sends the request to the run that this process is running in.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if this process is not in a run.
    pub fn ask_own_run(&self) -> Result<Reply> {
        if let Some(folder) = std::env::var_os(mailbox::VARIABLE) {
            return mailbox::ask(Path::new(&folder), self);
        }
        control::ask(
            Entrance::open().could_not("reach the enclosing run", "/")?,
            self,
        )
    }

    pub(crate) fn is_reading(&self) -> bool {
        matches!(self, Self::Summary | Self::Diff(_) | Self::Points)
    }

    /// Returns whether a command in the run may send the request.
    pub(crate) fn is_for_commands(&self) -> bool {
        self.is_reading() || matches!(self, Self::Mark(_) | Self::Back(_) | Self::McpKey(_))
    }

    pub(crate) fn answer(&self, by: &mut impl RequestHandler) -> Result<Reply> {
        Ok(match self {
            Self::Summary => Reply::Summary(by.run().summary()?),
            Self::Diff(options) => Reply::Diff(by.run().review(options)?),
            Self::Points => Reply::Points(by.run().state.points.clone()),
            Self::Mark(label) => Reply::Summary(mark(by, label)?),
            &Self::Back(point) if by.run().is_in_place() => {
                let outcome = restoring::applied(by.run().restore_point(point, OnConflict::Stop)?)?;
                by.rescan()?;
                let mut summary = mark(by, &format!("back to {point}"))?;
                summary.notices.extend(outcome.notes);
                Reply::Summary(summary)
            }
            &Self::Back(point) => {
                let run = by.run();
                let ((mut sets, kept), settings) = (run.sets_to_point(point)?, run.settings()?);
                sets.retain(|set| !run.outlasts_points(settings, set));
                mark(by, "before going back")?;
                by.will_set(&sets);
                by.run().record(Record::WentBack { point, sets })?;
                let mut summary = mark(by, &format!("back to {point}"))?;
                summary.notices.extend((!kept.is_empty()).then(|| {
                    format!(
                        "these stay as they are, because they were kept: {}",
                        kept.join(", ")
                    )
                }));
                Reply::Summary(summary)
            }
            Self::McpKey(name) => Reply::Key(mcp_key(by, name)?),
            Self::Keep(options) => Reply::Outcome(by.change_real_files(|run| run.keep(options))?),
            &Self::Undo { skip_conflicts } => {
                Reply::Outcome(by.change_real_files(|run| run.undo(skip_conflicts))?)
            }
            Self::Drop(paths) if by.run().is_in_place() => {
                Reply::Dropped(by.run().restore_paths(paths)?)
            }
            Self::Drop(paths) => {
                by.freeze();
                let (dropped, sets) = by.run().prepare_drop(paths)?;
                by.will_set(&sets);
                by.run().record(Record::Pinned { sets })?;
                let label = "after dropping".to_owned();
                by.run().record_durably(Record::Point { label })?;
                Reply::Dropped(dropped)
            }
            Self::IfUnchanged(seen, request) if *seen == by.run().version()? => {
                request.answer(by)?
            }
            Self::IfUnchanged(..) => {
                return Err(Error::conflict(
                    "the run has changed since you reviewed it; reload the page, and review it again",
                ));
            }
        })
    }
}

/// Reads the key of an installed MCP server, which commands cannot see, and notes that for the summary.
fn mcp_key(by: &mut impl RequestHandler, name: &str) -> Result<String> {
    let file = by.run().places.config.join(crate::MCP_KEYS).join(name);
    let server = name
        .rsplit_once('-')
        .filter(|_| !name.contains('/') && resolved(&file).is_file());
    let Some((server, _)) = server else {
        return Err(Error::not_found(
            "there is no such key; repeat `nexus mcp install` outside the run",
        ));
    };
    if by.has_own_rule(&file) {
        let text = format!("the MCP server {server} did not start, because a rule hides its key");
        by.run().record(Record::Notice { text: text.clone() })?;
        return Err(Error::not_found(text));
    }
    let mut text = format!(
        "the key of the MCP server {server} was used; changes on its node are not staged, and `nexus undo` reverts them"
    );
    if !by.run().state.in_last.is_open {
        text += "; if it did not reach the node, add --allow-host with the node's host and port";
    }
    by.run().record(Record::Notice { text })?;
    std::fs::read_to_string(&file).could_not("read the key", &file)
}

pub(crate) fn mark(by: &mut impl RequestHandler, label: &str) -> Result<Summary> {
    by.freeze();
    let run = by.run();
    let mut summary = run.summarize(run.state.stage.changes_since_point())?;
    let since = run.state.points.len();
    run.mark(&label.chars().take(LABEL_MAX).collect::<String>())?;
    (summary.since, summary.point) = (since, run.state.points.len());
    summary.refused.clear();
    Ok(summary)
}

//! The requests that a run serves at any time. The commands inside the run can send them too, so no
//! request changes a real file or a rule.

use nexus_kernel::Result;
use serde::{Deserialize, Serialize};

use crate::control;
use crate::journal::Record;
use crate::review::{DiffOptions, Review};
use crate::run::{Point, Run};
use crate::stage::Set;
use crate::summary::Summary;

/// The maximum number of characters in the label of a point.
const LABEL_MAX: usize = 200;

/// A request to inspect a run, or to create or restore one of its points.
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
}

/// Serves requests for a run, and is notified when a request changes the stage.
pub(crate) trait RequestHandler {
    fn run(&mut self) -> &mut Run;

    /// Called just before these updates are applied to the stage.
    fn will_set(&mut self, _sets: &[Set]) {}

    /// Makes all existing contents immutable, so that later writes go to copies.
    fn freeze(&mut self) {}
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
        control::ask(control::connect_inside()?, self)
    }

    pub(crate) fn is_reading(&self) -> bool {
        !matches!(self, Self::Mark(_) | Self::Back(_))
    }

    pub(crate) fn answer(&self, by: &mut impl RequestHandler) -> Result<Reply> {
        Ok(match self {
            Self::Summary => Reply::Summary(by.run().summary()?),
            Self::Diff(options) => Reply::Diff(by.run().review(options)?),
            Self::Points => Reply::Points(by.run().state.points.clone()),
            Self::Mark(label) => Reply::Summary(mark(by, label)?),
            &Self::Back(point) => {
                let sets = by.run().sets_to_point(point)?;
                mark(by, "before going back")?;
                by.will_set(&sets);
                by.run().record(Record::WentBack { point, sets })?;
                Reply::Summary(mark(by, &format!("back to {point}"))?)
            }
        })
    }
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

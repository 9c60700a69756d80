//! What can be asked of a run at any time, also by the commands in it. So nothing here changes a
//! real file or a rule.

use nexus_kernel::Result;
use serde::{Deserialize, Serialize};

use crate::control;
use crate::diff::FileDiff;
use crate::journal::Record;
use crate::paths::AnyPath;
use crate::run::{Point, Run};
use crate::stage::Set;
use crate::summary::Summary;

/// Most characters of the label of a point.
const LABEL_MAX: usize = 200;

/// A question to a run, or a step in its history.
#[derive(Debug, Deserialize, Serialize)]
pub enum Request {
    /// All that it has changed.
    Summary,
    /// The same line by line, of these paths or of all.
    Diff(Vec<AnyPath>),
    /// Its points.
    Points,
    /// Makes a point with this label, and tells what was changed since the last one.
    Mark(String),
    /// Goes back or forward to a point, and tells what that changed.
    Back(usize),
}

/// The answer to a [`Request`].
#[derive(Debug, Deserialize, Serialize)]
pub enum Reply {
    /// What was changed.
    Summary(Summary),
    /// How.
    Diff(Vec<FileDiff>),
    /// The oldest first.
    Points(Vec<Point>),
}

/// A run, and whoever has to know when its stage is set from outside.
pub(crate) trait Answering {
    fn run(&mut self) -> &mut Run;

    /// The stage is about to be set so.
    fn will_set(&mut self, _sets: &[Set]) {}

    /// No content that there is may be written any more.
    fn freeze(&mut self) {}
}

impl Answering for Run {
    fn run(&mut self) -> &mut Run {
        self
    }
}

impl Request {
    /// Asks the run that this process is in.
    ///
    /// # Errors
    ///
    /// `Unavailable` outside of a run.
    pub fn ask_own_run(&self) -> Result<Reply> {
        control::ask(control::connect_inside()?, self)
    }

    pub(crate) fn is_reading(&self) -> bool {
        !matches!(self, Self::Mark(_) | Self::Back(_))
    }

    pub(crate) fn answer(&self, by: &mut impl Answering) -> Result<Reply> {
        Ok(match self {
            Self::Summary => Reply::Summary(by.run().summary()?),
            Self::Diff(paths) => {
                let paths: Vec<_> = paths.iter().map(|path| path.0.clone()).collect();
                Reply::Diff(by.run().diff(&paths)?)
            }
            Self::Points => Reply::Points(by.run().state.points.clone()),
            Self::Mark(label) => Reply::Summary(mark(by, label)?),
            &Self::Back(point) => {
                let sets = by.run().way_back(point)?;
                mark(by, "before going back")?;
                by.will_set(&sets);
                by.run().record(Record::WentBack { point, sets })?;
                Reply::Summary(mark(by, &format!("back to {point}"))?)
            }
        })
    }
}

pub(crate) fn mark(by: &mut impl Answering, label: &str) -> Result<Summary> {
    by.freeze();
    let run = by.run();
    let mut summary = run.summarize(run.state.stage.changes_since_point())?;
    let since = run.state.points.len();
    run.mark(&label.chars().take(LABEL_MAX).collect::<String>())?;
    (summary.since, summary.point) = (since, run.state.points.len());
    summary.refused.clear();
    Ok(summary)
}

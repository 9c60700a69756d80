//! Converts a run's journal into the events that `nexus run log` prints.

use nexus_kernel::Result;
use serde::Serialize;

use crate::journal::{self, Process, Record};
use crate::run::Run;

/// One event in the history of a run.
#[derive(Debug, Serialize)]
pub struct Event {
    /// The time of the event, in nanoseconds since the Unix epoch.
    pub time: i64,
    /// The kind of event, as one word such as `write`, `remove`, `refused`, `point` or `keep`.
    pub kind: String,
    /// The path, command or other subject of the event.
    pub subject: String,
    /// The new name, for a rename or a link.
    pub to: Option<String>,
    /// The process in the run that caused the event, if any.
    pub process: Option<Process>,
}

impl Run {
    /// Calls `each` for every event, oldest first.
    ///
    /// # Errors
    ///
    /// Returns the first error from `each`, or an error if the journal cannot be read.
    pub fn log(&self, mut each: impl FnMut(Event) -> Result<()>) -> Result<()> {
        let (mut points, mut told) = (0, Ok(()));
        journal::read(self.journal().path(), |(time, record)| {
            let plain = |kind: &str, subject| Event {
                time,
                kind: kind.to_owned(),
                subject,
                to: None,
                process: None,
            };
            let event = match record {
                Record::Begun { .. } | Record::Kept { .. } | Record::Undone => return true,
                Record::Entered { command, .. } => plain("start", command),
                Record::Left { status } => plain(
                    "end",
                    status.map_or_else(
                        || "not started".to_owned(),
                        |status| format!("status {status}"),
                    ),
                ),
                Record::Ruled { rule, asked } => {
                    let kind = if asked { "answer" } else { "rule" };
                    plain(kind, format!("{} {}", rule.access, self.shown(&rule.path)))
                }
                Record::Changed {
                    by, did, path, to, ..
                } => Event {
                    to: to.map(|to| self.shown(&to.0)),
                    process: Some(by),
                    ..plain(&format!("{did:?}").to_lowercase(), self.shown(&path))
                },
                Record::Refused { by, path } => Event {
                    process: Some(by),
                    ..plain("refused", self.shown(&path))
                },
                Record::Point { label } => {
                    points += 1;
                    plain("point", format!("{points}: {label}"))
                }
                Record::WentBack { point, .. } => plain("back", format!("to point {point}")),
                Record::Keeping { steps } => plain("keep", format!("{} paths", steps.len())),
                Record::Undoing { steps } => plain("undo", format!("{} paths", steps.len())),
            };
            told = each(event);
            told.is_ok()
        })?;
        told
    }
}

//! All that happened in a run, in its order.

use nexus_kernel::Result;
use serde::Serialize;

use crate::journal::{self, Process, Record};
use crate::run::Run;

/// Something that happened.
#[derive(Debug, Serialize)]
pub struct Event {
    /// In nanoseconds since 1970.
    pub time: i64,
    /// One word: `write`, `remove`, `refused`, `point`, `keep`, ...
    pub kind: String,
    /// The path, the command, or whatever else it is about.
    pub subject: String,
    /// Of a rename or a link: the new name.
    pub to: Option<String>,
    /// Who did it, of the processes in the run.
    pub process: Option<Process>,
}

impl Run {
    /// Tells each event, the oldest first.
    ///
    /// # Errors
    ///
    /// The first of `each`.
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

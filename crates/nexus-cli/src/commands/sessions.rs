//! `sessions`: a summary of the operation log, grouped by session.

use std::collections::{BTreeSet, HashMap, HashSet};

use clap::Args;
use futures::TryStreamExt;
use nexus_client::{LogQuery, Record, Result, Revision, Timestamp};
use serde_json::{Value, json};

use super::log::{PAGE, changes_files};
use crate::app::App;
use crate::format::{count, printable, rfc3339};
use crate::location::RemotePath;
use crate::style::Style;
use crate::{points, report};

/// Reading stops when this many changed paths are held in memory.
const PATHS_MAX: usize = 1_000_000;

#[derive(Args, Debug)]
#[command(after_help = "\
A session is a named group of operations in the log, usually one task of an agent. Each line shows
the name, the times of the first and the last operation, the numbers of operations and of changed
paths, and who made the changes. The session with the most recent operation comes first.

Only the operations that your key may see and that retention has kept are counted. A directory that
was removed, moved or copied counts without its contents. If the command stops before the start of
the log, it prints a warning, and in JSON `complete` is false.

An accepted proposal is logged as a merge, without the agent's session. `nexus log --actor` with the
agent's name lists those merges.

Examples:
  nexus sessions
  nexus sessions /project --since yesterday
  nexus log --session task-17                  The operations of one session
  nexus undo --session task-17                 Revert them")]
pub struct Sessions {
    /// Count only changes at or below this path
    path: Option<RemotePath>,
    /// Count only operations of this principal: user:NAME or agent:NAME
    #[arg(long, value_name = "PRINCIPAL")]
    actor: Option<String>,
    /// Count only operations after this point: a revision, a time, '2h ago' or a snapshot
    #[arg(long, value_name = "POINT")]
    since: Option<String>,
    /// Count only operations up to this point
    #[arg(long, value_name = "POINT")]
    until: Option<String>,
    /// Show at most this many sessions
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 20)]
    limit: usize,
    /// Read at most this many operations from the log, starting with the newest
    #[arg(long, value_name = "COUNT", default_value_t = 10_000)]
    max_operations: usize,
}

impl Sessions {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let mut records = client.log_all(self.query(app.now)?);
        let mut totals = Totals::default();
        let mut is_complete = true;
        while let Some(record) = records.try_next().await? {
            let is_full = totals.operations >= self.max_operations && totals.is_new(&record);
            if is_full || totals.paths >= PATHS_MAX {
                is_complete = false;
                break;
            }
            totals.add(&record, self.limit);
        }
        let names = totals.sessions.iter().map(|session| &session.name);
        let width = names.map(|name| name.chars().count()).max().unwrap_or(0);
        for session in &totals.sessions {
            app.out.show(
                || session.json(is_complete),
                |style| session.line(width, is_complete, style),
            )?;
        }
        app.out.flush()?;
        if totals.has_more_sessions {
            report::warn("there are more sessions; raise --limit to see them");
        }
        if !is_complete {
            report::warn(&format!(
                "reading the log stopped after {}, so sessions may be missing or incomplete; \
                 raise --max-operations, or narrow the range with --since and --until",
                count(totals.operations as u64, "operation")
            ));
        } else if totals.sessions.is_empty() && !totals.has_more_sessions {
            report::note("no sessions were found; --session or NEXUS_SESSION names a session");
        }
        Ok(())
    }

    fn query(&self, now: Timestamp) -> Result<LogQuery> {
        let since = self.since.as_deref().map(|text| points::since(text, now));
        let until = self.until.as_deref().map(|text| points::at(text, now));
        Ok(LogQuery {
            path_prefix: self.path.as_ref().map(ToString::to_string),
            actor: self.actor.clone(),
            since: since.transpose()?,
            until: until.transpose()?,
            newest_first: true,
            limit: PAGE,
            ..LogQuery::default()
        })
    }
}

/// The totals of the log records that have been read, which arrive newest first.
#[derive(Default)]
struct Totals {
    /// In order of their most recent operation.
    sessions: Vec<Summary>,
    /// The index of each session in `sessions`, by name.
    indexes: HashMap<String, usize>,
    has_more_sessions: bool,
    /// All operations that were read, including those without a session.
    operations: usize,
    /// The sum of the sessions' numbers of paths.
    paths: usize,
    previous: Option<Revision>,
}

impl Totals {
    /// Whether the record begins an operation. A very large operation arrives as several records.
    fn is_new(&self, record: &Record) -> bool {
        self.previous != Some(record.revision)
    }

    fn add(&mut self, record: &Record, limit: usize) {
        let is_new = self.is_new(record);
        self.previous = Some(record.revision);
        self.operations += usize::from(is_new);
        let Some(name) = &record.session else { return };
        if !self.indexes.contains_key(name) {
            if self.sessions.len() >= limit {
                self.has_more_sessions = true;
                return;
            }
            self.indexes.insert(name.clone(), self.sessions.len());
            self.sessions.push(Summary::ending_with(name, record));
        }
        let session = &mut self.sessions[self.indexes[name]];
        session.operations += u64::from(is_new);
        session.first = (record.revision, record.time);
        session.actors.insert(record.actor.clone());
        session.on_behalf_of.extend(record.on_behalf_of.clone());
        let known = session.paths.len();
        for change in record.changes.iter().filter(|change| changes_files(change)) {
            session.paths.insert(change.path.clone());
            // A move also changes the path that it leaves; a copy does not change its source.
            if change.old_parent.is_some() {
                session.paths.extend(change.old_path.clone());
            }
        }
        self.paths += session.paths.len() - known;
    }
}

fn joined(names: &BTreeSet<String>) -> String {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    names.join(", ")
}

/// One session.
struct Summary {
    name: String,
    actors: BTreeSet<String>,
    on_behalf_of: BTreeSet<String>,
    first: (Revision, Timestamp),
    last: (Revision, Timestamp),
    operations: u64,
    paths: HashSet<String>,
}

impl Summary {
    fn ending_with(name: &str, record: &Record) -> Self {
        Self {
            name: name.to_owned(),
            actors: BTreeSet::new(),
            on_behalf_of: BTreeSet::new(),
            first: (record.revision, record.time),
            last: (record.revision, record.time),
            operations: 0,
            paths: HashSet::new(),
        }
    }

    fn json(&self, is_complete: bool) -> Value {
        let ((first_revision, first_time), (last_revision, last_time)) = (self.first, self.last);
        json!({
            "session": self.name,
            "actors": self.actors,
            "on_behalf_of": self.on_behalf_of,
            "first_time": rfc3339(first_time),
            "last_time": rfc3339(last_time),
            "first_revision": first_revision.0,
            "last_revision": last_revision.0,
            "operations": self.operations,
            "paths": self.paths.len(),
            "complete": is_complete,
        })
    }

    fn line(&self, width: usize, is_complete: bool, style: Style) -> String {
        let mut who = joined(&self.actors);
        if !self.on_behalf_of.is_empty() {
            who += &format!(" for {}", joined(&self.on_behalf_of));
        }
        printable(&format!(
            "{:width$}  {} to {}  {}{}, {}  {who}",
            self.name,
            style.time(self.first.1),
            style.time(self.last.1),
            if is_complete { "" } else { "at least " },
            count(self.operations, "operation"),
            count(self.paths.len() as u64, "path"),
        ))
    }
}

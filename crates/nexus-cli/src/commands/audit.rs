//! `nexus audit`: records the reads of a directory, and shows who read what.

use std::time::Duration;

use clap::{Args, Subcommand};
use nexus_api::{ListReadAudits, ListReads, ReadAudit, RecordedRead, SetReadAudit, ask};
use nexus_client::Result;

use super::retention::age_text;
use crate::app::App;
use crate::format::{parse_size, size};
use crate::location::RemotePath;
use crate::points;
use crate::report::note;
use crate::style::Style;

/// The most reads that are requested at a time.
const PAGE: usize = 250;

#[derive(Args, Debug)]
#[command(after_help = "\
This command is for administrators.

Examples:
  nexus audit start /hr --keep 90d
  nexus audit reads /hr/pay.md            Who read this file?
  nexus audit reads --actor user:eve      What did Eve read?
  nexus audit stop /hr")]
pub struct Audit {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Record the reads of a directory and everything below it, or change the record's limits
    Start {
        #[command(flatten)]
        record: Record,
        /// Refuse reads once the record has this size; 1GiB at first
        #[arg(long, value_name = "SIZE", value_parser = parse_size)]
        max_size: Option<u64>,
    },
    /// Record no more reads of a directory; those already recorded stay until they expire
    Stop(Record),
    /// List the directories that have a record of reads
    #[command(alias = "ls")]
    List {
        /// Only those at, above and below this path
        path: Option<RemotePath>,
    },
    /// Show recorded reads, newest first
    Reads(Reads),
}

#[derive(Args, Debug)]
struct Record {
    /// The directory
    path: RemotePath,
    /// Keep each read for this long, such as 90d; also applies to earlier reads
    #[arg(long, value_name = "TIME", value_parser = points::length)]
    keep: Option<Duration>,
}

#[derive(Args, Debug)]
struct Reads {
    /// Only reads of this file, or in this directory
    path: Option<RemotePath>,
    /// Only reads by, or on behalf of, this principal: user:NAME or agent:NAME
    #[arg(long)]
    actor: Option<String>,
    /// Only reads of this session; that of a public link is link-ID
    #[arg(long, value_name = "NAME")]
    session: Option<String>,
    /// Show at most this many reads
    #[arg(short = 'n', long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
}

impl Audit {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let set = |record: Record, max_bytes: Option<u64>, stop: bool| {
            let (path, keep_ms) = (record.path.to_string(), record.keep.map(points::millis));
            client.call(ask!(SetReadAudit {
                path,
                keep_ms,
                max_bytes,
                stop
            }))
        };
        let directories = match self.action.unwrap_or(Action::List { path: None }) {
            Action::Start { record, max_size } => vec![set(record, max_size, false).await?],
            Action::Stop(record) => vec![set(record, None, true).await?],
            Action::List { path } => {
                let path = path.map(|it| it.to_string());
                client.call(ask!(ListReadAudits { path })).await?
            }
            Action::Reads(reads) => return reads.run(app).await,
        };
        if directories.is_empty() && !app.out.is_json() {
            note("no reads are recorded; see `nexus audit --help`");
        }
        app.out.show_each(&directories, |it, _| directory_line(it))
    }
}

impl Reads {
    async fn run(self, app: &mut App) -> Result<()> {
        let (client, limit) = (app.client().await?, self.limit as usize);
        let mut request = ask!(ListReads {
            path: self.path.map(|it| it.to_string()),
            actor: self.actor,
            session: self.session
        });
        let mut shown = 0;
        let remark = loop {
            request.limit = Some(PAGE.min(limit - shown));
            let page = client.call(request.clone()).await?;
            app.out.show_each(&page.reads, read_line)?;
            shown += page.reads.len();
            match page.next {
                Some(_) if shown >= limit => break "there are older reads; raise -n to see them",
                Some(next) => request.cursor = Some(next),
                None if shown == 0 => {
                    break "no such read is recorded; `nexus audit list` shows the audited directories";
                }
                None => return Ok(()),
            }
        };
        app.out.flush()?;
        note(remark);
        Ok(())
    }
}

fn directory_line(audit: &ReadAudit) -> String {
    format!(
        "{}  {}  keeps {}  {} of {}{}",
        audit.path,
        if audit.stopped {
            "stopped"
        } else {
            "recording"
        },
        age_text(Duration::from_millis(audit.keep_ms)),
        size(audit.bytes),
        size(audit.max_bytes),
        if audit.inherited { "  (inherited)" } else { "" },
    )
}

fn read_line(read: &RecordedRead, style: Style) -> String {
    let (
        time,
        RecordedRead {
            actor,
            action,
            path,
            ..
        },
    ) = (style.time(read.time), read);
    let relation = match action.as_str() {
        "gap" => {
            return format!("{time}  gap: reads of {path} just after this time may be missing");
        }
        "copy" | "fork" | "merge" | "move" | "hard-link" => "to",
        _ => "through",
    };
    let mut parts = vec![format!("{time}  {actor}  {action}  {path}")];
    parts.extend(read.version.map(|it| format!("v{it}")));
    parts.extend(
        read.other_path
            .as_ref()
            .map(|it| format!("{relation} {it}")),
    );
    parts.extend(read.on_behalf_of.as_ref().map(|it| format!("for {it}")));
    parts.extend(read.session.as_ref().map(|it| format!("session {it}")));
    parts.join("  ")
}

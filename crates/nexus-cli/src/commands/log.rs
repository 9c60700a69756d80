//! `nexus log`: queries and prints the operation log.

use clap::{Args, builder::PossibleValuesParser, builder::TypedValueParser};
use futures::{StreamExt, TryStreamExt};
use nexus_api::{DescribeAccessChange, ask, convert};
use nexus_client::{Change, ChangeKind, Client, Kind, LogQuery, Record, Result, Timestamp};

use crate::app::App;
use crate::format;
use crate::location::RemotePath;
use crate::points;
use crate::style::{Paint, Style};

/// The number of log records that one request fetches.
pub(super) const PAGE: u32 = 500;

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus log                              Show the newest 50 operations
  nexus log /docs --kind file_delete
  nexus log --operation relations        Show who changed which role; `users` shows accounts
  nexus log --actor agent:crawler --since r100 --all
  nexus log --session task-17 --since '2h ago'
  nexus --json log --all > log.jsonl")]
pub struct Log {
    /// Only changes at or below this path
    #[arg(value_name = "PATH", conflicts_with = "path")]
    below: Option<RemotePath>,
    /// The same as the PATH argument
    #[arg(long)]
    path: Option<RemotePath>,
    /// Only operations of this principal: user:NAME or agent:NAME
    #[arg(long)]
    actor: Option<String>,
    /// Only operations made on behalf of this principal
    #[arg(long, value_name = "PRINCIPAL")]
    behalf_of: Option<String>,
    /// Only operations made with the API key that has this id
    #[arg(long, value_name = "KEY")]
    key_id: Option<String>,
    /// Only operations made by this program
    #[arg(long, value_name = "NAME")]
    program: Option<String>,
    /// Only changes of this kind; may be given more than once
    #[arg(long, value_parser = change_kind())]
    kind: Vec<ChangeKind>,
    /// Only operations of this session
    #[arg(long, value_name = "NAME")]
    session: Option<String>,
    /// Only operations with this request id
    #[arg(long, value_name = "ID")]
    request: Option<String>,
    /// Only compound operations of this type, such as undo, restore or merge
    #[arg(long, value_name = "NAME")]
    operation: Option<String>,
    /// Only operations after this point: a revision, a time, '2h ago' or a snapshot
    #[arg(long, value_name = "POINT")]
    since: Option<String>,
    /// Only operations up to this point
    #[arg(long, value_name = "POINT")]
    until: Option<String>,
    /// Show the oldest operations first
    #[arg(long)]
    reverse: bool,
    /// Show at most this many operations
    #[arg(short = 'n', long, default_value_t = 50)]
    limit: usize,
    /// Show all operations, without a limit
    #[arg(long, conflicts_with = "limit")]
    all: bool,
}

impl Log {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let most = if self.all { usize::MAX } else { self.limit };
        let query = self.query(most, app.now)?;
        let mut records = client.log_all(query).take(most);
        while let Some(mut record) = records.try_next().await? {
            let mut lines = Vec::new();
            if !app.out.is_json()
                && let Some(sentences) = sentences(&client, &record).await?
            {
                record.service_rows.clear();
                lines.extend(
                    sentences
                        .iter()
                        .map(|it| format!("\n  {}", format::printable(it))),
                );
            }
            app.out
                .show_value(&record, |style| text(&record, style) + &lines.concat())?;
        }
        Ok(())
    }

    fn query(self, most: usize, now: Timestamp) -> Result<LogQuery> {
        let since = self.since.map(|text| points::since(&text, now));
        let until = self.until.map(|text| points::at(&text, now));
        let (since, until) = (since.transpose()?, until.transpose()?);
        let path = self.below.as_ref().or(self.path.as_ref());
        Ok(convert!(LogQuery {
            path_prefix: path.map(ToString::to_string),
            kinds: self.kind,
            on_behalf_of: self.behalf_of,
            request_id: self.request,
            since,
            until,
            newest_first: !self.reverse,
            limit: u32::try_from(most).map_or(PAGE, |most| most.min(PAGE)),
            cursor: None,
            ..self.{actor, key_id, program, session, operation}
        }))
    }
}

/// Describes a change of roles or users, unless the node is too old or has pruned the details.
async fn sentences(client: &Client, record: &Record) -> Result<Option<Vec<String>>> {
    if !matches!(record.operation.as_deref(), Some("relations" | "users")) {
        return Ok(None);
    }
    let revision = record.revision;
    match client.call(ask!(DescribeAccessChange { revision })).await {
        Err(error) if matches!(error.kind(), Kind::Unsupported | Kind::NotFound) => Ok(None),
        described => Ok(Some(described?.sentences)),
    }
}

pub(super) fn change_kind() -> impl TypedValueParser<Value = ChangeKind> {
    let names = ChangeKind::ALL.iter().map(|kind| kind.as_str());
    PossibleValuesParser::new(names).map(|name| {
        let kind = ChangeKind::ALL.iter().find(|kind| kind.as_str() == name);
        *kind.expect("the parser allows these names only")
    })
}

/// Whether a change altered a file or directory, rather than a lock, a snapshot, a workspace or a
/// retention policy. Only such changes can be undone.
pub(super) fn changes_files(change: &Change) -> bool {
    !matches!(
        change.kind,
        ChangeKind::LockForce
            | ChangeKind::LockExpire
            | ChangeKind::SnapshotCreate
            | ChangeKind::SnapshotUpdate
            | ChangeKind::SnapshotDelete
            | ChangeKind::WorkspaceRegister
            | ChangeKind::WorkspaceUnregister
            | ChangeKind::RetentionSet
            | ChangeKind::RetentionRemove
    )
}

pub(super) fn text(record: &Record, style: Style) -> String {
    let revision = style.paint(Paint::Strong, &format!("r{:<7}", record.revision.0));
    let mut head = format!("{revision} {}  {}", style.time(record.time), record.actor);
    let named = [
        ("as", &record.operation),
        ("for", &record.on_behalf_of),
        ("session", &record.session),
        ("program", &record.program),
    ];
    for (name, value) in named {
        if let Some(value) = value {
            head += &format!("  {name} {}", format::printable(value));
        }
    }
    if !record.authors.is_empty() {
        head += &format!(
            "  work of {}",
            format::printable(&record.authors.join(", "))
        );
    }
    for row in &record.service_rows {
        let what = if row.removed { "removed" } else { "written" };
        head += &format!("\n  {what:<17} {}", format::printable(&row.name));
    }
    record
        .changes
        .iter()
        .fold(head, |text, change| text + "\n  " + &change_text(change))
}

fn change_text(change: &Change) -> String {
    let path = format::printable(&change.path);
    let kind = change.kind.as_str();
    match (change.kind, &change.old_path) {
        (_, Some(old)) => format!("{kind:<17} {} -> {path}", format::printable(old)),
        (ChangeKind::FileWrite, _) => {
            format!(
                "{kind:<17} {path}  v{}, {}",
                change.version,
                format::size(change.size)
            )
        }
        _ => match (&change.lease, &change.subject) {
            (Some(lease), _) => format!("{kind:<17} {path}  {} of {}", lease.token, lease.holder),
            (None, Some(subject)) => format!("{kind:<17} {path}  {}", format::printable(subject)),
            (None, None) => format!("{kind:<17} {path}"),
        },
    }
}

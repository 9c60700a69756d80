//! `nexus quotas` and `nexus usage`: set and show quotas, and show what takes a zone's storage.

use clap::{ArgGroup, Args, Subcommand};
use nexus_api::{ListQuotas, MeasureStorage, QuotaKind, QuotaUse, SetQuota, StorageUsage, ask};
use nexus_client::Result;

use crate::app::App;
use crate::format::{parse_size, printable, size};
use crate::location::RemotePath;
use crate::report::note;

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus quotas set /agents/scout --bytes 1GiB --files 10000
  nexus quotas set / --storage 50GiB      Limit all that the zone stores, including its history
  nexus quotas list /agents/scout
  nexus quotas remove /agents/scout")]
pub struct Quotas {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the quotas that apply to a path and, for an administrator, those below it
    #[command(aliases = ["ls", "show"])]
    List {
        /// A file or directory
        #[arg(default_value = "/")]
        path: RemotePath,
    },
    /// Change the quota of a directory; a limit of 0 means no limit
    #[command(group(ArgGroup::new("limits").required(true).multiple(true)))]
    Set {
        /// The directory, or / for the whole zone
        path: RemotePath,
        /// The maximum number of files, directories and links
        #[arg(long, value_name = "COUNT", group = "limits")]
        files: Option<u64>,
        /// The maximum total size of the files, such as 10GiB; earlier versions do not count
        #[arg(long, value_name = "SIZE", value_parser = parse_size, group = "limits")]
        bytes: Option<u64>,
        /// The maximum size of all that the zone stores, with history, uploads and indexes; only for /
        #[arg(long, value_name = "SIZE", value_parser = parse_size, group = "limits")]
        storage: Option<u64>,
    },
    /// Remove all limits of a directory
    #[command(aliases = ["rm", "delete"])]
    Remove {
        /// The directory
        path: RemotePath,
    },
}

impl Quotas {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let set = |path: RemotePath, [files, bytes, storage]: [Option<u64>; 3]| {
            let path = path.to_string();
            client.call(ask!(SetQuota {
                path,
                files,
                bytes,
                storage
            }))
        };
        let list = |path| client.call(ask!(ListQuotas { path }));
        let quotas = match self.action {
            None => list(None).await?,
            Some(Action::List { path }) => list(Some(path.to_string())).await?,
            Some(Action::Set {
                path,
                files,
                bytes,
                storage,
            }) => set(path, [files, bytes, storage]).await?,
            Some(Action::Remove { path }) => set(path, [Some(0); 3]).await?,
        };
        if quotas.is_empty() && !app.out.is_json() {
            note("no quota applies to this path; to check another, use `nexus quotas list PATH`");
        }
        app.out.show_each(&quotas, |quota, _| line(quota))
    }
}

fn line(quota: &QuotaUse) -> String {
    let (kind, shown): (_, fn(u64) -> String) = match quota.kind {
        QuotaKind::Files => ("files", |count| count.to_string()),
        QuotaKind::Bytes => ("bytes", size),
        QuotaKind::Storage => ("storage", size),
    };
    format!(
        "{kind:<10} {:>10} of {:<10} {:>3}%  {}{}",
        shown(quota.used),
        shown(quota.limit),
        quota.used.saturating_mul(100) / quota.limit.max(1),
        printable(&quota.path),
        if quota.imposed {
            "  (set by the node's administrator)"
        } else {
            ""
        },
    )
}

#[derive(Args, Debug)]
#[command(after_help = "\
Sizes are those in the stores, after deduplication and compression. For the sizes of files, use `nexus du`.

Examples:
  nexus usage
  nexus usage /projects    Also show which entries of this directory take the most")]
pub struct Usage {
    /// The directory whose largest entries are listed
    #[arg(default_value = "/")]
    path: RemotePath,
}

impl Usage {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let (client, path) = (app.client().await?, Some(self.path.to_string()));
        let usage = client.call(ask!(MeasureStorage { path })).await?;
        app.out.show_value(&usage, |_| report(&usage))
    }
}

fn report(usage: &StorageUsage) -> String {
    let about = if usage.estimated { "about " } else { "" };
    let mut lines = vec![format!("The zone stores {about}{}:", size(usage.bytes))];
    for part in usage.parts.iter().filter(|part| part.bytes > 0) {
        lines.push(format!(
            "{:<10} {:>10}  {}",
            part.name,
            size(part.bytes),
            crate::advice::completed(&part.advice)
        ));
    }
    if !usage.largest.is_empty() {
        lines.push(format!("\n{:>10} {:>10}  path", "current", "history"));
    }
    for entry in &usage.largest {
        let (now, past) = (size(entry.bytes), size(entry.history_bytes));
        lines.push(format!("{now:>10} {past:>10}  {}", printable(&entry.path)));
    }
    if !usage.quotas.is_empty() {
        lines.push("\nQuotas:".to_owned());
    }
    lines.extend(usage.quotas.iter().map(line));
    lines.join("\n")
}

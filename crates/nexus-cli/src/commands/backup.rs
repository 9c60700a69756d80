//! `nexus backup`: creates, lists, checks and prunes backups. This program reads and writes local
//! folders itself, while the node reads and writes buckets.

use clap::{Args, Subcommand};
use nexus_api::{
    BackupInfo, CheckBackup, CreateBackup, GetBackupStatus, ListBackups, PruneBackups,
    PrunedBackups, RecordBackup, RestoreReport, ask,
};
use nexus_backup::{CHECK_OF, Repository};
use nexus_client::{Error, Kind, Result};

use crate::advice;
use crate::app::App;
use crate::exit::Exit;
use crate::style::Style;
use crate::transfer::Progress;
use crate::{format, report};

pub(crate) mod folder;

#[derive(Args, Debug)]
#[command(after_help = "\
This command needs an admin key of the root zone. Backups are incremental: only data that the
destination lacks is stored. An interrupted backup is never listed, and the next backup reuses its
data. The exit status is 8 if anything could not be backed up.

Examples:
  nexus backup /mnt/backups --keep 7     Back up all zones to a local folder
  nexus backup s3://my-bucket/backups    Back up to a bucket, with the node's own credentials
  nexus backup                           Back up to the bucket that holds the node's contents
  NEXUS_MASTER_KEY=file:master.key nexus backup '/mnt/sealed?client_encryption=true'
  nexus backup list /mnt/backups
  nexus backup check /mnt/backups        Restore into a scratch folder on the node, and verify
  nexus zones restore acme --from /mnt/backups --replace
  nexus-node restore /mnt/backups --data ./new")]
pub struct Backup {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    place: Place,
    /// After the backup, remove all but the newest COUNT backups
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Check the new backup by restoring it, before any old backup is removed
    #[arg(long)]
    check: bool,
}

#[derive(Args, Debug)]
struct Place {
    /// A local folder or the URL of a bucket [default: the bucket that stores the node's contents]
    destination: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the backups in a destination, oldest first
    #[command(alias = "ls")]
    List(Place),
    /// Restore a backup into a scratch folder on the node, and verify it
    Check {
        #[command(flatten)]
        place: Place,
        /// The number of the backup [default: the newest]
        #[arg(long, value_name = "NUMBER")]
        backup: Option<u64>,
    },
    /// Remove old backups, and the data that no other backup needs
    Prune {
        #[command(flatten)]
        place: Place,
        /// The number of recent backups to keep; 0 removes all backups
        #[arg(long, value_name = "COUNT")]
        keep: u32,
    },
    /// Show when the node was last backed up
    Status,
    /// Print the commands that restore a backup
    #[command(hide = true)]
    Restore {
        /// Not used
        #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
        arguments: Vec<String>,
    },
}

impl Backup {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let is_for_new = self.place.destination.is_some() || self.keep.is_some() || self.check;
        match self.action {
            None => self.place.check_is_no_typo()?,
            Some(Action::Restore { .. }) => {
                return Err(Error::invalid(
                    "restore all zones with `nexus-node restore SOURCE --data \
                     NEW_FOLDER`, or one zone into the running node with `nexus zones \
                     restore ZONE --from SOURCE`",
                ));
            }
            Some(_) if is_for_new => {
                return Err(Error::invalid(
                    "write the destination and the options after the subcommand, like `nexus backup prune DEST --keep 7`",
                ));
            }
            Some(Action::List(place)) => return place.list(app).await,
            Some(Action::Check { place, backup }) => return place.check(app, backup).await,
            Some(Action::Prune { place, keep }) => return place.prune(app, keep).await,
            Some(Action::Status) => return status(app).await,
        }
        let made = Box::pin(self.place.create(app)).await?;
        show(app, std::slice::from_ref(&made))?;
        if !made.problems.is_empty() {
            app.exit = Exit::Corrupt;
        }
        if self.check {
            let checked = self.place.check(app, Some(made.id)).await;
            if made.problems.is_empty() && checked.is_err() {
                let why = format!("backup {} could not be checked", made.id);
                folder::record_failure(&app.client().await?, made.destination, why).await;
            }
            checked?;
        }
        match self.keep {
            Some(keep) if app.exit == Exit::Ok => self.place.prune(app, keep).await,
            Some(_) => {
                report::warn("no backup was removed, because the new one has problems");
                Ok(())
            }
            None => Ok(()),
        }
    }
}

impl Place {
    async fn folder(&self) -> Result<Option<Repository>> {
        folder::open(self.destination.as_deref(), false).await
    }

    /// Rejects a destination that may be a mistyped subcommand. Otherwise `nexus backup lst` would
    /// write all secrets into a new folder named `lst`.
    fn check_is_no_typo(&self) -> Result<()> {
        let word = self.destination.as_deref().unwrap_or_default();
        match folder::local_path(self.destination.as_deref())? {
            Some(path) if !path.to_string_lossy().contains('/') && !path.is_dir() => Err(Error::invalid(
                "this is neither a subcommand nor a folder; see `nexus backup --help`, or write ./NAME for a new folder",
            )
            .with("destination", word.escape_debug())),
            _ => Ok(()),
        }
    }

    async fn create(&self, app: &mut App) -> Result<BackupInfo> {
        let (client, destination) = (app.client().await?, self.destination.clone());
        let bar = Progress::spinner(!app.out.is_json());
        bar.say("backing up");
        let made = match folder::open_to_write(&client, destination.as_deref()).await? {
            Some(folder) => folder::back_up(&client, &folder, &bar).await,
            None => client.call(ask!(CreateBackup { destination })).await,
        };
        bar.end();
        made
    }

    async fn backups(&self, app: &mut App) -> Result<Vec<BackupInfo>> {
        let destination = self.destination.clone();
        match self.folder().await? {
            Some(folder) => folder.list().await,
            None => {
                let client = app.client().await?;
                client.call(ask!(ListBackups { destination })).await
            }
        }
    }

    async fn list(&self, app: &mut App) -> Result<()> {
        let all = self.backups(app).await?;
        if all.is_empty() {
            report::note("there is no finished backup in this destination");
        }
        show(app, &all)
    }

    async fn check(&self, app: &mut App, id: Option<u64>) -> Result<()> {
        let (client, destination) = (app.client().await?, self.destination.clone());
        let bar = Progress::spinner(!app.out.is_json());
        bar.say("restoring and verifying");
        let reports = match self.folder().await? {
            Some(folder) => Box::pin(folder::check(&client, &folder, id)).await,
            None => client.call(ask!(CheckBackup { destination, id })).await,
        };
        bar.end();
        let is_intact = match &reports {
            Ok(reports) => Some(reports.iter().all(|it| it.problems.is_empty())),
            Err(error) => (error.kind() == Kind::Corrupt).then_some(false),
        };
        if let Some(is_intact) = is_intact
            && let Err(error) = Box::pin(self.record_check(app, id, is_intact)).await
        {
            report::warn(&format!("the node did not record the check: {error}"));
        }
        show_reports(app, &reports?, "checked")
    }

    /// Tells the node the result of a check of the newest backup, unless that lists problems itself.
    async fn record_check(&self, app: &mut App, id: Option<u64>, is_intact: bool) -> Result<()> {
        let newest = self.backups(app).await?.pop();
        let Some(newest) =
            newest.filter(|it| it.problems.is_empty() && id.is_none_or(|id| id == it.id))
        else {
            return Ok(());
        };
        let (client, destination) = (
            app.client().await?,
            format!("{CHECK_OF}{}", newest.destination),
        );
        if !is_intact {
            let why = format!(
                "backup {} is damaged; remove the damaged data, and back up with --check",
                newest.id
            );
            folder::record_failure(&client, destination, why).await;
            return Ok(());
        }
        // An older node would take this record for a backup, but never has such a failure.
        let failures = client.call(GetBackupStatus::default()).await?.error;
        if failures.is_some_and(|all| all.contains(&destination)) {
            let backup = ask!(BackupInfo { destination });
            client.call(ask!(RecordBackup { backup })).await?;
        }
        Ok(())
    }

    async fn prune(&self, app: &mut App, keep: u32) -> Result<()> {
        let pruned = match self.folder().await? {
            Some(folder) => {
                Box::pin(folder::check_may_prune(app, &folder)).await?;
                Box::pin(folder.prune(keep as usize)).await?
            }
            None => {
                let (destination, keep) = (self.destination.clone(), Some(keep));
                let client = app.client().await?;
                client
                    .call(ask!(PruneBackups { destination, keep }))
                    .await?
            }
        };
        app.out.show_each(&[pruned], |pruned: &PrunedBackups, _| {
            let removed = format::count(pruned.removed, "backup");
            let objects = format::count(pruned.objects, "object");
            crate::report::confirmation(format!(
                "removed {removed} and {objects}, kept {}",
                pruned.kept
            ))
        })
    }
}

async fn status(app: &mut App) -> Result<()> {
    let status = app.client().await?.call(GetBackupStatus::default()).await?;
    let text = |style| {
        let mut lines = match &status.last {
            Some(last) => {
                let mut lines = lines(last, style);
                lines.insert(1, format!("in {}", last.destination));
                lines
            }
            None if status.every_seconds.is_some() => {
                vec![advice::completed(
                    "no backup has been made yet; `nexus backup` makes one in the node's bucket now",
                )]
            }
            None => vec![advice::completed(
                "no backup has been made; run `nexus backup FOLDER`, or plain `nexus backup` if the node's contents are in a bucket",
            )],
        };
        let every = status.every_seconds;
        lines.extend(every.map(|every| format!("a backup is made every {every} s")));
        let error = status.error.as_ref();
        lines.extend(error.map(|error| format!("the last attempt failed: {error}")));
        format::printable_lines(lines)
    };
    app.out.show_value(&status, text)
}

fn show(app: &mut App, backups: &[BackupInfo]) -> Result<()> {
    backups.iter().try_for_each(|backup| {
        let text = |style| format::printable_lines(lines(backup, style));
        app.out.show_value(backup, text)
    })
}

fn lines(backup: &BackupInfo, style: Style) -> Vec<String> {
    // Only the number is known of a backup whose manifest is damaged.
    if backup.zones == 0 && !backup.problems.is_empty() {
        return with_problems(format!("backup {}  damaged", backup.id), &backup.problems);
    }
    let first = format!(
        "backup {}  {}  {}, {} added{}",
        backup.id,
        style.time(backup.created),
        format::count(backup.zones, "zone"),
        format::size(backup.added_bytes),
        if backup.metadata_only {
            ", metadata only"
        } else {
            ""
        },
    );
    with_problems(first, &backup.problems)
}

/// Prints restore reports, and sets the exit status to 8 if any report lists a problem.
pub(crate) fn show_reports(app: &mut App, reports: &[RestoreReport], verb: &str) -> Result<()> {
    for one in reports {
        let outcome = match one.problems.len() {
            0 => format!("at r{}", one.revision),
            count => format!("with {}", format::count(count as u64, "problem")),
        };
        let first = format!("{verb} zone {} {outcome}", one.zone);
        let text = |_| format::printable_lines(with_problems(first, &one.problems));
        app.out.show_value(one, text)?;
        if !one.problems.is_empty() {
            app.exit = Exit::Corrupt;
        }
    }
    Ok(())
}

fn with_problems(first: String, problems: &[String]) -> Vec<String> {
    let problems = problems.iter().map(|problem| format!("  {problem}"));
    [first].into_iter().chain(problems).collect()
}

//! `nexus doctor`: reports risks in a zone and its node, each with the command that fixes it.

use std::time::Duration;

use clap::Args;
use nexus_api::{
    BackupInfo, GetBackupStatus, ListMounts, ListStores, ListZones, MountFilter, ROOT_ZONE, Rights,
    ZoneBucket, ask,
};
use nexus_client::{Client, Error, Kind, Result, Timestamp};
use serde::Serialize;

use crate::app::App;
use crate::exit::Exit;
use crate::format::{self, printable_lines, shell_word};
use crate::report::note;
use crate::style::Style;
use crate::{advice, zones};

mod personal;
mod settings;

/// A backup that is older than this is reported as a risk.
const BACKUP_AGE_MAX: Duration = Duration::from_secs(7 * 86_400);

#[derive(Args, Debug)]
#[command(after_help = "\
This command is for administrators. It changes nothing, and exits with status 1 if it finds a risk.

It looks for personal memories and trajectories that others can read, for history that is never
deleted, for attached stores that cannot be reached, and for zones that an earlier release split off.

With a key of the root zone it checks every zone, and also checks the node: its bucket,
zones that are still in an old bucket, backups, TLS, the master key, and `cluster.required` on each
node that NEXUS_URL lists.

Examples:
  nexus doctor
  nexus doctor --json
  nexus doctor --skip retention        Skip a check, if you keep all history on purpose")]
pub struct Doctor {
    /// Skip these checks
    #[arg(long, value_name = "CHECK", value_delimiter = ',')]
    skip: Vec<Check>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
enum Check {
    Personal,
    Retention,
    Stores,
    Splits,
    Bucket,
    Backup,
    Settings,
}

#[derive(Serialize)]
struct Risk {
    check: Check,
    problem: String,
    /// A shell command, or a line for the node's configuration file.
    fix: String,
}

/// A zone that is being checked.
struct Zone {
    name: String,
    /// The start of a command line for this zone, such as `nexus --zone acme`.
    nexus: String,
    client: Client,
}

impl Check {
    fn risk(self, problem: impl Into<String>, fix: impl Into<String>) -> Risk {
        Risk {
            check: self,
            problem: problem.into(),
            fix: fix.into(),
        }
    }
}

impl Doctor {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let me = client.whoami().await?;
        if me.rights != Rights::Admin || me.prefix.is_some() {
            return Err(Error::denied(
                "`nexus doctor` checks the whole zone; use an admin key that is not \
                 limited to a prefix",
            ));
        }
        let wants = |check| !self.skip.contains(&check);
        let mut zones = vec![me.zone.clone()];
        if me.zone == ROOT_ZONE {
            let others = client.call(ListZones::default()).await?.into_iter();
            zones.extend(
                others
                    .map(|zone| zone.name)
                    .filter(|name| name != ROOT_ZONE),
            );
        }
        let mut risks = Vec::new();
        if me.zone == ROOT_ZONE && wants(Check::Bucket) {
            let request = ask!(GetBackupStatus { check_bucket: true });
            let status = client.call(request).await?;
            if let Some(problem) = &status.bucket_problem {
                risks.push(bucket_outage(problem));
                // A zone cannot open without its bucket, and that error would hide this report.
                note("the checks within zones are skipped until the bucket can be read");
                zones.clear();
            }
            risks.extend(status.zones_in_old_buckets.iter().map(old_bucket));
        }
        for name in zones {
            let zone = Zone::enter(app, name).await?;
            if wants(Check::Personal) {
                risks.extend(personal::risks(&zone).await?);
            }
            if wants(Check::Retention) {
                risks.extend(retention(&zone).await?);
            }
            if me.zone == ROOT_ZONE && wants(Check::Splits) {
                risks.extend(earlier_splits(&zone).await?);
            }
            if wants(Check::Stores) {
                risks.extend(stores(&zone, app.out.style()).await?);
            }
        }
        if me.zone == ROOT_ZONE && wants(Check::Backup) {
            risks.extend(backup(&client, me.now.unwrap_or(app.now)).await?);
        }
        if me.zone == ROOT_ZONE && wants(Check::Settings) {
            risks.extend(settings::risks(app).await?);
        }
        for risk in &risks {
            app.out.show_value(risk, |_| {
                printable_lines([&risk.problem, &format!("  fix: {}", risk.fix)])
            })?;
        }
        if !risks.is_empty() {
            app.exit = Exit::Failure;
        }
        if app.out.is_json() {
            return Ok(());
        }
        let found = format::count(risks.len() as u64, "risk");
        app.out.line(&format!("{found} found"))
    }
}

impl Zone {
    async fn enter(app: &App, name: String) -> Result<Self> {
        let node = zones::of_node(app.url());
        let (url, nexus) = match name.as_str() {
            ROOT_ZONE => (node.to_owned(), advice::on_node()),
            name => (
                format!("{node}/zone:{name}"),
                format!("{} --zone {}", advice::on_node(), shell_word(name)),
            ),
        };
        let client = app.client_at(&url).await?;
        Ok(Self {
            name,
            nexus,
            client,
        })
    }
}

async fn retention(zone: &Zone) -> Result<Option<Risk>> {
    let policies = zone.client.retention().await?;
    let covers_all = policies
        .iter()
        .any(|policy| matches!(&*policy.pattern, "/**" | "inherited:/**"));
    Ok((!covers_all).then(|| {
        Check::Retention.risk(
            format!("No retention policy covers all of the zone {}, so its history grows until the disk is full.", zone.name),
            format!("{} retention set '/**' --max-age 90d    # deletes older history; without --max-age it keeps all", zone.nexus),
        )
    }))
}

async fn stores(zone: &Zone, style: Style) -> Result<Vec<Risk>> {
    let stores = match zone.client.call(ask!(ListStores { check: true })).await {
        Err(error) if error.kind() == Kind::Unsupported => Vec::new(),
        stores => stores?,
    };
    let risks = stores.into_iter().filter_map(|store| {
        let (problem, since) = (store.problem?, style.time(store.problem_since?));
        let place = format!("{} in the zone {}", store.path, zone.name);
        let sync = format!("{} stores sync {}", zone.nexus, shell_word(&store.path));
        Some(Check::Stores.risk(
            format!("The store at {place} has been unreachable since {since}: {problem}"),
            format!("{sync}    # after you have repaired its server or its credential"),
        ))
    });
    Ok(risks.collect())
}

async fn earlier_splits(zone: &Zone) -> Result<Vec<Risk>> {
    let list = |only| {
        zone.client.call(ask!(ListMounts {
            only,
            unchecked: true
        }))
    };
    let mut mounts = match list(MountFilter::EarlierSplits).await {
        Err(error) if error.kind() == Kind::Unsupported => Vec::new(),
        mounts => mounts?,
    };
    // Deeper mounts are reported with their own zones.
    mounts.retain(|mount| mount.via.len() == 1);
    if !mounts.is_empty() {
        // A node without subzones ignores the filter, and lists every mount both times.
        let subzones = list(MountFilter::Subzones).await?;
        mounts.retain(|mount| subzones.iter().all(|it| it.via != mount.via));
    }
    let risks = mounts.iter().map(|mount| {
        let place = format!("{} in the zone {}", mount.path, zone.name);
        Check::Splits.risk(
            format!("An earlier release split off {place}, so the roles, restrictions, hooks, quotas and retention above it do not apply there."),
            format!("{} zones adopt {}", zone.nexus, shell_word(&mount.path)),
        )
    });
    Ok(risks.collect())
}

fn bucket_outage(problem: &str) -> Risk {
    Check::Bucket.risk(
        format!("The node cannot read its bucket: {problem}"),
        "check the bucket's server and the node's credentials; `nexus-node config check` tests both",
    )
}

fn old_bucket(ZoneBucket { zone, bucket }: &ZoneBucket) -> Risk {
    Check::Bucket.risk(
        format!(
            "The zone {zone} still keeps its contents in the old bucket {bucket}, so do not \
             remove that bucket."
        ),
        format!(
            "stop all writes to the zone, run `nexus backup DEST`, and then `nexus zones restore \
             {zone} --replace --from DEST`"
        ),
    )
}

async fn backup(client: &Client, now: Timestamp) -> Result<Option<Risk>> {
    let status = client.call(GetBackupStatus::default()).await?;
    let age = |last: &BackupInfo| {
        Duration::from_nanos(u64::try_from(now.0.saturating_sub(last.created.0)).unwrap_or(0))
    };
    let problem = match (status.error, status.last) {
        (Some(error), _) => format!("The last scheduled backup failed: {error}"),
        (None, None) => "This node has never been backed up.".to_owned(),
        (None, Some(last)) if age(&last) > BACKUP_AGE_MAX => {
            format!(
                "The last backup is {} days old.",
                age(&last).as_secs() / 86_400
            )
        }
        (None, Some(last)) if !last.problems.is_empty() => {
            format!("The last backup is incomplete: {}", last.problems[0])
        }
        (None, Some(_)) => return Ok(None),
    };
    let fix = match status.every_seconds {
        Some(_) => "backup",
        None => "backup ~/nexus-backups    # better: a folder on another disk, or a bucket",
    };
    let fix = format!("{} {fix}", advice::on_node());
    Ok(Some(Check::Backup.risk(problem, fix)))
}

//! `doctor`: reports risky states of a zone and its node, each with the command that mends it.

use std::time::Duration;

use clap::Args;
use nexus_api::{GetBackupStatus, Rights};
use nexus_client::{Client, Error, Result, Timestamp};
use serde::Serialize;

use crate::app::App;
use crate::exit::Exit;
use crate::format::{self, printable_lines};
use crate::json;

mod personal;
mod settings;

/// A backup that is older counts as missing.
const BACKUP_AGE_MAX: Duration = Duration::from_secs(7 * 86_400);

#[derive(Args, Debug)]
#[command(after_help = "\
For administrators. It changes nothing, and ends with status 1 if it finds a risk.

In every zone it looks for personal memories and trajectories that others can read, and for history
that is never deleted. In the root zone it also looks at the node: backups, TLS, the master key, and
`cluster.required` on each node that NEXUS_URL names.

Examples:
  nexus doctor
  nexus doctor --json
  nexus doctor --skip retention        You keep all history on purpose")]
pub struct Doctor {
    /// Leave out these checks
    #[arg(long, value_name = "CHECK", value_delimiter = ',')]
    skip: Vec<Check>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
enum Check {
    Personal,
    Retention,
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
                "`nexus doctor` looks at the whole zone; use an administrator's key without a prefix",
            ));
        }
        let mut checks = vec![Check::Personal, Check::Retention];
        if me.zone == "root" {
            checks.extend([Check::Backup, Check::Settings]);
        }
        checks.retain(|check| !self.skip.contains(check));
        let mut risks = Vec::new();
        for check in checks {
            risks.extend(match check {
                Check::Personal => personal::risks(&client).await?,
                Check::Retention => Vec::from_iter(retention(&client).await?),
                Check::Backup => Vec::from_iter(backup(&client, me.now.unwrap_or(app.now)).await?),
                Check::Settings => settings::risks(app).await?,
            });
        }
        for risk in &risks {
            app.out.show(
                || json::of(risk),
                |_| printable_lines([&risk.problem, &format!("  fix: {}", risk.fix)]),
            )?;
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

async fn retention(client: &Client) -> Result<Option<Risk>> {
    let policies = client.retention().await?;
    let covers_all = policies.iter().any(|policy| policy.pattern == "/**");
    Ok((!covers_all).then(|| {
        Check::Retention.risk(
            "No retention policy covers the whole zone, so its history grows until the disk is full.",
            "nexus retention set '/**' --max-age 90d",
        )
    }))
}

async fn backup(client: &Client, now: Timestamp) -> Result<Option<Risk>> {
    let status = client.call(GetBackupStatus::default()).await?;
    let age = status.last.map(|last| {
        Duration::from_nanos(u64::try_from(now.0.saturating_sub(last.created.0)).unwrap_or(0))
    });
    let problem = match (status.error, age) {
        (Some(error), _) => format!("The last scheduled backup failed: {error}"),
        (None, None) => "This node has never been backed up.".to_owned(),
        (None, Some(age)) if age > BACKUP_AGE_MAX => {
            format!("The last backup is {} days old.", age.as_secs() / 86_400)
        }
        (None, Some(_)) => return Ok(None),
    };
    Ok(Some(Check::Backup.risk(
        problem,
        "nexus backup ~/nexus-backups    # better: a folder on another disk, or a bucket",
    )))
}

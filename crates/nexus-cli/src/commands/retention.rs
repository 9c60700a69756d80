//! `nexus retention`: manages the policies that limit how much history is kept.

use std::time::Duration;

use clap::{Args, Subcommand};
use nexus_client::{Result, RetentionLimits, RetentionPolicy, Thinning};
use serde_json::json;

use crate::app::App;
use crate::format;
use crate::points::{self, millis};

#[derive(Args, Debug)]
#[command(after_help = "\
PATTERN is an absolute glob. If several policies match a path, the most specific one applies: a
pattern without wildcards, then the pattern with the most leading directories before its first
wildcard, then the longest pattern. If no policy matches, all history is kept. History that a
snapshot or a fork needs is never deleted.

The --keep options thin out history: a superseded version is deleted unless one of them keeps it.
Periods are counted back from now, in UTC, whether or not anything changed in them. --max-age and
--max-versions are upper limits, which also delete what a --keep option would keep.

Without a policy for '/**', the operation log and the history of names are kept for ever. With such
a policy, they are kept back to the oldest time that any policy keeps, provided that every policy
has a --max-age, or has --keep options without --keep-last.

Examples:
  nexus retention set '/**' --max-age 30d
  nexus retention set '/**' --keep-within 1d --keep-hourly 72 --keep-daily 30 --keep-monthly 12
  nexus retention set '/logs/**' --max-age 1d --max-versions 5
  nexus retention set '/contracts/**'        Keep all history of these paths
  nexus retention list
  nexus retention run --dry-run
  nexus retention remove '/logs/**'")]
pub struct Retention {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Set the policy for a pattern; a policy without limits keeps all history
    Set(Set),
    /// List the policies
    #[command(alias = "ls")]
    List,
    /// Remove a policy; history that was already deleted does not come back
    #[command(alias = "rm")]
    Remove {
        /// The policy's pattern, exactly as it was set
        pattern: String,
    },
    /// Delete expired history now instead of at the next periodic pass
    Run {
        /// Report what would be deleted, without deleting anything
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
}

#[derive(Args, Debug)]
struct Set {
    /// The paths that the policy applies to; '/**' is the whole zone
    pattern: String,
    /// Delete history that was superseded longer ago than this, such as 12h or 30d
    #[arg(long, value_name = "TIME", value_parser = points::length)]
    max_age: Option<Duration>,
    /// Keep at most this many versions of each file, including the current version
    #[arg(long, value_name = "COUNT")]
    max_versions: Option<u64>,
    /// Keep every version that was superseded within this time, such as 1d
    #[arg(long, value_name = "TIME", value_parser = unambiguous_length)]
    keep_within: Option<Duration>,
    /// Keep the newest COUNT versions of each file, however old they are
    #[arg(long, value_name = "COUNT")]
    keep_last: Option<u32>,
    /// Keep the last version of each of the past COUNT hours
    #[arg(long, value_name = "COUNT")]
    keep_hourly: Option<u32>,
    /// Keep the last version of each of the past COUNT days
    #[arg(long, value_name = "COUNT")]
    keep_daily: Option<u32>,
    /// Keep the last version of each of the past COUNT weeks
    #[arg(long, value_name = "COUNT")]
    keep_weekly: Option<u32>,
    /// Keep the last version of each of the past COUNT months
    #[arg(long, value_name = "COUNT")]
    keep_monthly: Option<u32>,
    /// Keep the last version of each of the past COUNT years
    #[arg(long, value_name = "COUNT")]
    keep_yearly: Option<u32>,
}

/// In restic's option of the same name, `m` means months. Reading it as minutes would delete history.
fn unambiguous_length(text: &str) -> Result<Duration, &'static str> {
    let has_m = text
        .split(|it: char| !it.is_alphabetic())
        .any(|unit| unit.eq_ignore_ascii_case("m"));
    match has_m {
        true => Err("`m` could mean minutes or months; give seconds, hours or days, such as 90d"),
        false => points::length(text).map_err(|_| "expected a length of time, such as 12h or 30d"),
    }
}

impl Retention {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        match self.action {
            Action::Set(set) => {
                let limits = RetentionLimits {
                    max_age: set.max_age,
                    max_versions: set.max_versions,
                };
                let keep = Thinning {
                    within_ms: set.keep_within.map(millis),
                    last: set.keep_last,
                    hourly: set.keep_hourly,
                    daily: set.keep_daily,
                    weekly: set.keep_weekly,
                    monthly: set.keep_monthly,
                    yearly: set.keep_yearly,
                };
                let client = app.client().await?;
                let policy = client
                    .set_thinning_retention(&set.pattern, limits, keep)
                    .await?;
                if keep != Thinning::default() && keep.within_ms.is_none() && keep.last.is_none() {
                    crate::report::note(
                        "even a recent change may now be impossible to undo; add `--keep-within 1d` to prevent that",
                    );
                }
                show(app, &policy)
            }
            Action::List => {
                for policy in app.client().await?.retention().await? {
                    show(app, &policy)?;
                }
                Ok(())
            }
            Action::Remove { pattern } => {
                app.client().await?.remove_retention(&pattern).await?;
                app.out.show(
                    || json!({"removed": pattern}),
                    |_| crate::report::confirmation(format!("removed the policy for {pattern}")),
                )
            }
            Action::Run { dry_run } => run(app, dry_run).await,
        }
    }
}

async fn run(app: &mut App, dry_run: bool) -> Result<()> {
    let report = app.client().await?.run_retention(dry_run).await?;
    app.out.show_value(&report, |_| {
        let verb = if dry_run { "would remove" } else { "removed" };
        let mut text = format!(
            "{verb} {} of history with {}",
            format::count(report.rows, "row"),
            format::count(report.versions, "version"),
        );
        if report.snapshots > 0 {
            let snapshots = format::count(report.snapshots, "expired snapshot");
            text += &format!(", and {snapshots}");
        }
        if report.oldest_readable.0 > 0 {
            text += &format!("; history begins at r{}", report.oldest_readable);
        }
        text
    })
}

fn show(app: &mut App, policy: &RetentionPolicy) -> Result<()> {
    app.out.show_value(policy, |_| line(policy))
}

fn line(policy: &RetentionPolicy) -> String {
    let age = policy.limits.max_age.map(age_text);
    let versions = policy.limits.max_versions;
    let versions = versions.map(|most| format::count(most, "version"));
    let limits: Vec<String> = age.into_iter().chain(versions).collect();
    let (rules, limits) = (rules_text(policy.keep), limits.join(", "));
    let kept = match (rules.is_empty(), limits.is_empty()) {
        (true, true) => "everything".to_owned(),
        (true, false) => limits,
        (false, true) => rules,
        (false, false) => format!("{rules}; at most {limits}"),
    };
    format!("{}  keeps {kept}", format::printable(&policy.pattern))
}

fn rules_text(keep: Thinning) -> String {
    let within = keep.within_ms.map(Duration::from_millis);
    let within = within.map(|time| format!("everything for {}", age_text(time)));
    let counts = [
        (keep.last, "newest"),
        (keep.hourly, "hourly"),
        (keep.daily, "daily"),
        (keep.weekly, "weekly"),
        (keep.monthly, "monthly"),
        (keep.yearly, "yearly"),
    ];
    let counts = counts
        .into_iter()
        .filter_map(|(count, name)| Some(format!("{} {name}", count?)));
    Vec::from_iter(within.into_iter().chain(counts)).join(", ")
}

/// Formats a duration in the largest unit that divides it exactly.
pub(super) fn age_text(age: Duration) -> String {
    let seconds = age.as_secs();
    for (unit, name) in [(86_400, "d"), (3_600, "h"), (60, "m")] {
        if seconds >= unit && seconds.is_multiple_of(unit) {
            return format!("{}{name}", seconds / unit);
        }
    }
    format!("{seconds}s")
}

//! Tracks the last backup and any failures, for `nexus backup status` and the metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use nexus_api::{BackupInfo, BackupStatus};
use nexus_app::{Gauges, Sample, SampleValue};
use nexus_backup::CHECK_OF;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{Clock, Context, Expect, RowChange, Service, ServiceRows, Settings};
use parking_lot::Mutex;

const SERVICE: Service = Service {
    name: "backups",
    secret: true,
};
const LAST: &str = "last";
const ATTEMPTS: &str = "attempts";
const RECORD_BYTES_MAX: usize = 64 << 10;
const DESTINATIONS_MAX: usize = 16;
const TEXT_BYTES_MAX: usize = 1_000;
/// After this time, a success anywhere clears a failure, because its destination may be out of use.
const FAILURE_KEPT_NS: i64 = 7 * 86_400 * 1_000_000_000;
const INTERRUPTED: &str =
    "the backup was interrupted, because its client or the node stopped; back up again";

/// The time and the reason of each failure, by destination.
type Failures = BTreeMap<String, (i64, String)>;
/// The failures that a restart must show, and the destinations that have had a backup.
type Attempts = (Failures, BTreeSet<String>);

pub(crate) struct Status {
    data: Mutex<StatusData>,
    record: Record,
    /// What the record has. It is locked while the record is written.
    saved: tokio::sync::Mutex<Attempts>,
    clock: Arc<dyn Clock>,
}

#[derive(Default)]
struct StatusData {
    last: Option<BackupInfo>,
    last_complete: Timestamp,
    failed: Failures,
    failures: u64,
    /// The destinations that have had a backup. A success elsewhere must not hide their failures.
    in_use: BTreeSet<String>,
    /// The number of the attempt that is running, by destination.
    running: BTreeMap<String, u64>,
    attempts: u64,
}

/// A running backup. It has failed if it is dropped before its end is recorded.
pub(super) struct Attempt {
    status: Arc<Status>,
    destination: String,
    number: u64,
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let running = self
            .status
            .data
            .lock()
            .running
            .get(&self.destination)
            .copied();
        if running == Some(self.number) {
            self.status.note_failure(&self.destination, INTERRUPTED);
        }
    }
}

fn shortened(text: &str) -> String {
    let fitting = text
        .char_indices()
        .take_while(|(at, _)| *at < TEXT_BYTES_MAX);
    fitting.map(|(_, character)| character).collect()
}

impl Status {
    pub(super) async fn open(record: Record, clock: Arc<dyn Clock>) -> Result<Arc<Self>> {
        let row = record.0.get(ATTEMPTS).await?;
        let saved: Attempts = row
            .and_then(|row| readable(serde_json::from_slice(&row.value)))
            .unwrap_or_default();
        let (failed, in_use) = saved.clone();
        let data = StatusData {
            failures: failed.len() as u64,
            failed,
            in_use,
            ..StatusData::default()
        };
        let status = Self {
            data: Mutex::new(data),
            record,
            saved: saved.into(),
            clock,
        };
        let row = status.record.0.get(LAST).await?;
        if let Some(last) = row.and_then(|row| readable(serde_json::from_slice(&row.value))) {
            status.note(last);
        }
        Ok(Arc::new(status))
    }

    /// Returns the metrics of `stores` together with the backup metrics.
    pub(crate) fn beside(self: &Arc<Self>, stores: Arc<dyn Gauges>) -> Arc<dyn Gauges> {
        Arc::new(Metrics {
            status: Arc::clone(self),
            stores,
        })
    }

    pub(super) fn note(&self, backup: BackupInfo) {
        let mut noted = self.data.lock();
        match backup.problems.is_empty() {
            true => noted.last_complete = noted.last_complete.max(backup.created),
            false => noted.failures += 1,
        }
        let last = noted.last.as_ref();
        if last.is_none_or(|last| last.created <= backup.created) {
            noted.last = Some(backup);
        }
    }

    pub(super) async fn begin(self: &Arc<Self>, who: &Context, destination: &str) -> Attempt {
        let attempt = {
            let (mut noted, destination) = (self.data.lock(), shortened(destination));
            noted.attempts += 1;
            let number = noted.attempts;
            noted.running.insert(destination.clone(), number);
            Attempt {
                status: Arc::clone(self),
                destination,
                number,
            }
        };
        self.save_attempts(who).await;
        attempt
    }

    /// Records the outcome of a backup that a restart does not look for in the node's own bucket.
    pub(super) async fn end(&self, who: &Context, backup: BackupInfo) -> Result<()> {
        if backup.id == 0
            && let Some(why) = backup.problems.first()
        {
            self.note_failure(&backup.destination, why);
            return self.save(who, Vec::new()).await;
        }
        if backup.destination.starts_with(CHECK_OF) {
            self.data
                .lock()
                .failed
                .remove(&shortened(&backup.destination));
            return self.save(who, Vec::new()).await;
        }
        let last = last_row(&backup)?;
        self.note_success(backup, true);
        self.save(who, vec![last]).await
    }

    /// Records the outcome of a backup to the node's own bucket.
    pub(super) async fn end_own(&self, bucket: &str, made: &Result<BackupInfo>) {
        self.data.lock().in_use.insert(shortened(bucket));
        match made {
            Ok(backup) => self.note_success(backup.clone(), false),
            Err(error) => self.note_failure(bucket, &error.to_string()),
        }
        self.save_attempts(&Context::system()).await;
    }

    /// A destination that `is_named` by a user replaces those that never worked, such as mistyped ones.
    fn note_success(&self, backup: BackupInfo, is_named: bool) {
        let (destination, now) = (shortened(&backup.destination), self.clock.now().0);
        self.note(backup);
        let StatusData {
            failed,
            in_use,
            running,
            ..
        } = &mut *self.data.lock();
        running.remove(&destination);
        failed.remove(&destination);
        failed.retain(|other, (at, _)| {
            now.saturating_sub(*at) < FAILURE_KEPT_NS
                && (!is_named || in_use.contains(other) || other.starts_with(CHECK_OF))
        });
        while in_use.len() > DESTINATIONS_MAX {
            in_use.pop_first();
        }
        in_use.insert(destination);
    }

    pub(super) fn note_failure(&self, destination: &str, why: &str) {
        let (mut noted, destination) = (self.data.lock(), shortened(destination));
        noted.running.remove(&destination);
        while noted.failed.len() > DESTINATIONS_MAX {
            noted.failed.pop_first();
        }
        noted
            .failed
            .insert(destination, (self.clock.now().0, shortened(why)));
        noted.failures += 1;
    }

    /// A failure is only logged, because a node that cannot write must still be backed up.
    async fn save_attempts(&self, who: &Context) {
        if let Err(error) = self.save(who, Vec::new()).await {
            tracing::warn!(%error, "the backup status could not be stored, so a restart will lose it");
        }
    }

    /// Commits `changes` and the attempts. A running backup is stored as it must show after a crash.
    async fn save(&self, who: &Context, mut changes: Vec<RowChange>) -> Result<()> {
        let mut saved = self.saved.lock().await;
        let attempts = {
            let noted = self.data.lock();
            let mut failed = noted.failed.clone();
            for destination in noted.running.keys().take(DESTINATIONS_MAX) {
                failed.insert(
                    destination.clone(),
                    (self.clock.now().0, INTERRUPTED.to_owned()),
                );
            }
            (failed, noted.in_use.clone())
        };
        if attempts.0 != saved.0 || !changes.is_empty() {
            let value = serde_json::to_vec(&attempts).expect("it is plain data");
            changes.push(row(ATTEMPTS, Some(value)));
            self.record.0.commit(who, &changes).await?;
            *saved = attempts;
        }
        Ok(())
    }

    pub(super) fn report(&self, every: Option<Duration>) -> BackupStatus {
        let noted = self.data.lock();
        let failed = noted
            .failed
            .iter()
            .map(|(destination, (_, why))| format!("{destination}: {why}"));
        BackupStatus {
            last: noted.last.clone(),
            every_seconds: every.map(|every| every.as_secs()),
            error: failed.reduce(|all, next| format!("{all}; {next}")),
            ..BackupStatus::default()
        }
    }
}

struct Metrics {
    status: Arc<Status>,
    stores: Arc<dyn Gauges>,
}

impl Gauges for Metrics {
    fn problems(&self) -> Vec<nexus_api::HealthProblem> {
        self.stores.problems()
    }

    fn sample(&self) -> Vec<Sample> {
        let (mut samples, noted) = (self.stores.sample(), self.status.data.lock());
        samples.push(Sample {
            name: "backup_last_success_timestamp_seconds",
            help: "When the last complete backup began; 0 if there has been none",
            figure: SampleValue::Gauge(noted.last_complete.as_millis() as f64 / 1e3),
        });
        samples.push(Sample {
            name: "backup_failures",
            help: "Backups that failed, were interrupted or are incomplete",
            figure: SampleValue::Counter(noted.failures),
        });
        samples
    }
}

/// The rows in the root zone that record failures, and the last backup to another destination. The
/// backups in the node's own bucket are read from that bucket, so that an idle node commits nothing.
pub(crate) struct Record(Arc<dyn ServiceRows>);

impl Record {
    pub(crate) fn open(settings: &dyn Settings) -> Result<Self> {
        let rows = settings.rows(SERVICE).map(Self);
        rows.ok_or_else(|| {
            Error::unsupported("backups require a zone that supports stored settings")
        })
    }

    /// Records the backup that a zone was restored from. In the zone's own rows, it is still running.
    pub(crate) async fn write(&self, who: &Context, backup: &BackupInfo) -> Result<()> {
        let changes = [last_row(backup)?, row(ATTEMPTS, None)];
        self.0.commit(who, &changes).await.map(drop)
    }
}

fn readable<T>(read: serde_json::Result<T>) -> Option<T> {
    read.inspect_err(|error| tracing::warn!(%error, "the stored backup status is unreadable"))
        .ok()
}

fn last_row(backup: &BackupInfo) -> Result<RowChange> {
    let value = serde_json::to_vec(backup).expect("it is plain data");
    if value.len() > RECORD_BYTES_MAX {
        return Err(
            Error::limit("the backup's record is too large; shorten its text fields")
                .with("bytes_max", RECORD_BYTES_MAX),
        );
    }
    Ok(row(LAST, Some(value)))
}

fn row(name: &str, value: Option<Vec<u8>>) -> RowChange {
    RowChange {
        name: name.into(),
        value: value.map(Into::into),
        expect: Expect::Any,
    }
}

//! Tracks the last backup and any failures, for `nexus backup status` and the metrics.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{BackupInfo, BackupStatus};
use nexus_app::{Gauges, Sample, SampleValue};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{Context, Expect, RowChange, Service, ServiceRows, Settings};
use parking_lot::Mutex;

const SERVICE: Service = Service {
    name: "backups",
    secret: true,
};
const LAST: &str = "last";
const RECORD_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(crate) struct Status(Mutex<StatusData>);

#[derive(Default)]
struct StatusData {
    last: Option<BackupInfo>,
    last_complete: Timestamp,
    error: Option<String>,
    failures: u64,
}

impl Status {
    /// Returns the metrics of `stores` together with the backup metrics.
    pub(crate) fn beside(self: &Arc<Self>, stores: Arc<dyn Gauges>) -> Arc<dyn Gauges> {
        Arc::new(Metrics {
            status: Arc::clone(self),
            stores,
        })
    }

    pub(super) fn note(&self, backup: BackupInfo) {
        let mut noted = self.0.lock();
        match backup.problems.is_empty() {
            true => noted.last_complete = noted.last_complete.max(backup.created),
            false => noted.failures += 1,
        }
        let last = noted.last.as_ref();
        if last.is_none_or(|last| last.created <= backup.created) {
            noted.last = Some(backup);
        }
    }

    /// Records the outcome of a backup to the node's own bucket.
    pub(super) fn note_own(&self, made: &Result<BackupInfo>) {
        match made {
            Ok(backup) => {
                self.0.lock().error = None;
                self.note(backup.clone());
            }
            Err(error) => self.note_failure(error),
        }
    }

    pub(super) fn note_failure(&self, error: &Error) {
        let mut noted = self.0.lock();
        noted.error = Some(error.to_string());
        noted.failures += 1;
    }

    pub(super) fn report(&self, every: Option<Duration>) -> BackupStatus {
        let noted = self.0.lock();
        BackupStatus {
            last: noted.last.clone(),
            every_seconds: every.map(|every| every.as_secs()),
            error: noted.error.clone(),
            ..BackupStatus::default()
        }
    }
}

struct Metrics {
    status: Arc<Status>,
    stores: Arc<dyn Gauges>,
}

impl Gauges for Metrics {
    fn sample(&self) -> Vec<Sample> {
        let (mut samples, noted) = (self.stores.sample(), self.status.0.lock());
        samples.push(Sample {
            name: "backup_last_success_timestamp_seconds",
            help: "When the last complete backup began; 0 if there has been none",
            figure: SampleValue::Gauge(noted.last_complete.as_millis() as f64 / 1e3),
        });
        samples.push(Sample {
            name: "backup_failures",
            help: "Failed backups to the node's own bucket, and incomplete backups",
            figure: SampleValue::Counter(noted.failures),
        });
        samples
    }
}

/// A row in the root zone that records the last backup to another destination. The status of
/// backups in the node's own bucket is read from that bucket, so that an idle node commits nothing.
pub(crate) struct Record(Arc<dyn ServiceRows>);

impl Record {
    pub(crate) fn open(settings: &dyn Settings) -> Result<Self> {
        let rows = settings.rows(SERVICE).map(Self);
        rows.ok_or_else(|| {
            Error::unsupported("backups require a zone that supports stored settings")
        })
    }

    pub(super) async fn read(&self) -> Result<Option<BackupInfo>> {
        let Some(row) = self.0.get(LAST).await? else {
            return Ok(None);
        };
        let read = serde_json::from_slice(&row.value);
        let warn = |error: &serde_json::Error| tracing::warn!(%error, "the record of the last backup is unreadable");
        Ok(read.inspect_err(warn).ok())
    }

    pub(crate) async fn write(&self, who: &Context, backup: &BackupInfo) -> Result<()> {
        let value = serde_json::to_vec(backup).expect("it is plain data");
        if value.len() > RECORD_BYTES_MAX {
            return Err(
                Error::limit("the backup's record is too large; shorten its text fields")
                    .with("bytes_max", RECORD_BYTES_MAX),
            );
        }
        let change = RowChange {
            name: LAST.into(),
            value: Some(value.into()),
            expect: Expect::Any,
        };
        self.0.commit(who, &[change]).await.map(drop)
    }
}

//! The dependencies and per-zone context that workflows, webhooks, exporters and hooks share, and
//! helpers for reading and writing their stored state.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use nexus_fs::{ProgressRecords, Session, Zone};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_knowledge::Knowledge;
use nexus_service_api::{
    Brokers, Clock, Context, DetachedHttp, Entropy, HttpClient, LanguageModel, PluginEngine,
    Principal, Rights, detached_copy,
};
use nexus_services::identity::{People, Voucher};
use nexus_services::vault::Vault;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::sandbox_forks::Refusals;
use crate::sites::Sites;
use crate::waking::Waking;

/// Returns the zone's dispatcher while the zone is open. A strong reference would form a cycle.
pub(crate) type Tree = dyn Fn() -> Option<Arc<dyn nexus_dispatch::Dispatcher>> + Send + Sync;

/// How often a task that waits for a wall-clock time checks the clock, which may be adjusted while
/// the task sleeps.
pub(crate) const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The bounds of [`ZoneContext::record_bytes_max`].
const RECORD_BYTES_MIN: u64 = 128 << 10;
const RECORD_BYTES_MAX: u64 = 256 << 20;
/// The approximate size of an entry's name in the metastore.
pub(crate) const NAME_BYTES: u64 = 64;

/// The dependencies of automation that all zones of a node share.
#[derive(Clone)]
#[non_exhaustive]
pub struct Dependencies {
    /// The HTTP client for webhooks, hooks and workflow steps.
    pub http: Arc<dyn HttpClient>,
    /// Connects to message brokers. If this is `None`, exporters are unavailable.
    pub brokers: Option<Arc<dyn Brokers>>,
    /// Loads plugins. If this is `None`, plugins are unavailable.
    pub plugins: Option<Arc<dyn PluginEngine>>,
    /// The folder that contains the programs that hooks may run.
    pub programs: Option<PathBuf>,
    /// The language model for `model` steps.
    pub model: Option<Arc<dyn LanguageModel>>,
    /// The counters behind the automation metrics.
    pub counts: Arc<Counts>,
    pub(crate) refusals: Arc<Refusals>,
    is_detached: bool,
    /// Whether other sites can write the zone's rows, or could in the past.
    pub(crate) is_confined: bool,
    /// Whether the zone's Raft group spans sites.
    pub(crate) is_shared: bool,
    /// These three are set only in each zone's own copy.
    pub(crate) sites: OnceLock<Arc<Sites>>,
    pub(crate) tree: OnceLock<Arc<Tree>>,
    pub(crate) waking: OnceLock<Arc<Waking>>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
}

impl Dependencies {
    /// Creates the dependencies with every optional field set to `None`.
    #[must_use]
    pub fn new(
        http: Arc<dyn HttpClient>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Self {
        Self {
            http,
            brokers: None,
            plugins: None,
            programs: None,
            model: None,
            counts: Arc::default(),
            refusals: Arc::default(),
            is_detached: false,
            is_confined: false,
            is_shared: false,
            sites: OnceLock::new(),
            tree: OnceLock::new(),
            waking: OnceLock::new(),
            clock,
            entropy,
        }
    }

    /// Turns off everything that could have an effect outside the node, which was restored as a copy.
    #[doc(hidden)]
    pub fn detach(&mut self) {
        (self.http, self.is_detached) = (Arc::new(DetachedHttp), true);
    }

    /// Takes away every way out of a zone whose rows other sites can write, or could in the past. Its
    /// definitions then act only through the sites that approve them.
    #[doc(hidden)]
    pub fn confine(&mut self, is_shared: bool) {
        (self.is_confined, self.is_shared) = (true, is_shared);
        self.http = Arc::new(DetachedHttp);
        (self.brokers, self.plugins, self.programs, self.model) = (None, None, None, None);
    }

    pub(crate) fn check_not_detached(&self, from: &str) -> Result<()> {
        match self.is_detached {
            true => Err(detached_copy(from)),
            false => Ok(()),
        }
    }
}

/// Automation metrics, summed over all zones of a node.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Counts {
    /// The number of workflow executions that have not finished.
    pub runs_open: AtomicU64,
    /// The number of workflow executions that have succeeded.
    pub runs_succeeded: AtomicU64,
    /// The number of workflow executions that have failed.
    pub runs_failed: AtomicU64,
    /// The number of webhook deliveries that are waiting for a retry.
    pub deliveries_pending: AtomicU64,
    /// The number of webhook deliveries that were abandoned as dead letters.
    pub deliveries_dead: AtomicU64,
    /// The number of hook calls that failed or were dropped.
    pub hooks_failed: AtomicU64,
}

/// One task's contribution to a gauge. Dropping this value subtracts the contribution.
pub(crate) struct GaugeContribution {
    counts: Arc<Counts>,
    gauge: fn(&Counts) -> &AtomicU64,
    own: u64,
}

impl GaugeContribution {
    pub(crate) fn of(context: &ZoneContext, gauge: fn(&Counts) -> &AtomicU64) -> Self {
        Self {
            counts: Arc::clone(&context.means.counts),
            gauge,
            own: 0,
        }
    }

    pub(crate) fn set(&mut self, own: usize) {
        let before = std::mem::replace(&mut self.own, own as u64);
        (self.gauge)(&self.counts).fetch_add(self.own.wrapping_sub(before), Ordering::Relaxed);
    }
}

impl Drop for GaugeContribution {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A zone, together with the services that its automation uses.
pub struct ZoneContext {
    /// The zone, which must be open for writing.
    pub zone: Zone,
    /// The name of the zone.
    pub name: String,
    /// The users and API keys, used to check that an owner's credentials are still valid.
    pub people: People,
    /// The vault that stores the secrets of workflows.
    pub vault: Arc<Vault>,
    /// The knowledge service, used by `parse`, `search` and `remember` steps.
    pub knowledge: Option<Arc<Knowledge>>,
    /// The dependencies that all zones of the node share.
    pub means: Dependencies,
}

/// The identity whose permissions a workflow, webhook, exporter or plugin uses. The permissions are
/// looked up on each use, so they end when the API key or the account does.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub voucher: Voucher,
    pub actor: String,
}

impl ZoneContext {
    pub(crate) fn sites(&self) -> &Sites {
        self.means
            .sites
            .get()
            .expect("it is set when automation opens")
    }

    /// Returns the current time in nanoseconds, the unit of all stored times.
    pub(crate) fn now(&self) -> i64 {
        self.means.clock.now().0
    }

    /// Returns the space for one kind of records, which is an eighth of the zone's storage quota
    /// or, if it has none, of its quota of live bytes.
    pub(crate) fn record_bytes_max(&self) -> u64 {
        let (live, storage) = self.zone.byte_limits();
        (storage.or(live).unwrap_or(u64::MAX) / 8).clamp(RECORD_BYTES_MIN, RECORD_BYTES_MAX)
    }

    pub(crate) fn random<const BYTES: usize>(&self) -> [u8; BYTES] {
        let mut bytes = [0; BYTES];
        self.means.entropy.fill(&mut bytes);
        bytes
    }

    pub(crate) fn random_id(&self) -> String {
        format!("{:016x}", u64::from_be_bytes(self.random()))
    }

    /// Varies a delay by up to 10% in either direction, so that tasks that failed together do not
    /// retry together.
    pub(crate) fn jittered(&self, pause: Duration) -> Duration {
        let [byte] = self.random();
        pause.mul_f64(0.9 + f64::from(byte) / 255.0 / 5.0)
    }

    /// Returns the caller as the owner of something that it is about to create.
    pub(crate) fn owner(&self, files: &Session) -> Result<Owner> {
        check_may_change(files)?;
        let who = &files.context().principal;
        let voucher = self.people.voucher(who).ok_or_else(|| {
            Error::denied(
                "automation needs an API key of this zone as its owner; create a key and \
                 repeat the request with it",
            )
        })?;
        Ok(Owner {
            voucher,
            actor: who.actor(),
        })
    }

    /// Returns whether the caller is `owner`. Another API key of the same user does not count,
    /// because it may have fewer permissions.
    pub(crate) fn is(&self, files: &Session, owner: &Owner) -> bool {
        self.people.voucher(&files.context().principal).as_ref() == Some(&owner.voucher)
    }

    pub(crate) fn files_of(&self, owner: &Owner) -> Result<Session> {
        let mut bearer = self.people.bearer(&owner.voucher).ok_or_else(|| {
            Error::denied(
                "the owner's API key or account is no longer valid; set this automation up \
                 again with a valid key",
            )
            .with("owner", &owner.actor)
        })?;
        if self.means.is_shared {
            // Any site may have named this owner, who must therefore not cross this site's mounts.
            bearer = bearer.vouched_for_by_other_site();
        }
        Ok(self.zone.session(Context::new(Arc::new(bearer))))
    }

    pub(crate) fn system(&self) -> Session {
        let principal = Principal {
            zone: self.name.clone(),
            ..Principal::system()
        };
        self.zone.session(Context::new(Arc::new(principal)))
    }

    /// Returns how long to sleep before checking again whether the time `due` has been reached.
    pub(crate) fn pause_until(&self, due: i64) -> Duration {
        let left = u64::try_from(due.saturating_sub(self.now())).unwrap_or(0);
        Duration::from_nanos(left).min(LOOK_EVERY)
    }
}

pub(crate) fn check_may_change(files: &Session) -> Result<()> {
    match files.context().principal.rights {
        Rights::ReadOnly => Err(Error::denied(
            "a read-only API key cannot start or change automation; use a key that may \
             write",
        )),
        _ => Ok(()),
    }
}

pub(crate) async fn administers(files: &Session) -> bool {
    files.check_administers().await.is_ok()
}

pub(crate) fn later(time: i64, by: Duration) -> i64 {
    time.saturating_add(nexus_api::time::nanos(by))
}

pub(crate) fn rfc3339(time: i64) -> String {
    nexus_api::time::format_rfc3339(Timestamp(time))
}

pub(crate) fn encode(entry: &impl Serialize) -> Bytes {
    serde_json::to_vec(entry)
        .expect("plain data always serialises")
        .into()
}

pub(crate) fn decode<T: DeserializeOwned>(entry: &[u8]) -> Result<T> {
    serde_json::from_slice(entry).map_err(|why| {
        Error::corrupt(
            "cannot decode the stored automation state; use the version of Nexus that wrote it",
        )
        .because(why)
    })
}

/// Reads and decodes an entry of the stored automation state, if the entry exists.
pub(crate) async fn read_entry<T: DeserializeOwned>(
    journal: &ProgressRecords,
    name: &str,
) -> Result<Option<T>> {
    journal.get(name).await?.as_deref().map(decode).transpose()
}

/// Formats a number for use in an entry's name, so that names sort in numeric order.
pub(crate) fn ordinal(number: u64) -> String {
    format!("{number:016x}")
}

pub(crate) fn from_ordinal(text: &str) -> Result<u64> {
    u64::from_str_radix(text, 16)
        .map_err(|_| Error::invalid("invalid cursor; pass the `next` value of the previous page"))
}

/// Reads one page of a list from the stored automation state, newest entry first.
pub(crate) struct ListReader<'a> {
    journal: &'a ProgressRecords,
    prefix: &'a str,
    entries: std::vec::IntoIter<(String, Bytes)>,
    /// The cursor of the next page, or `None` if the whole list has been read.
    pub cursor: Option<String>,
}

impl<'a> ListReader<'a> {
    pub(crate) fn new(
        journal: &'a ProgressRecords,
        prefix: &'a str,
        cursor: Option<String>,
    ) -> Result<Self> {
        cursor.as_deref().map(from_ordinal).transpose()?;
        Ok(Self {
            journal,
            prefix,
            entries: Vec::new().into_iter(),
            cursor,
        })
    }

    /// Returns the next entry and its number, or `None` at the end of the list or if `is_full` is
    /// set.
    pub(crate) async fn next<T: DeserializeOwned>(
        &mut self,
        is_full: bool,
    ) -> Result<Option<(u64, T)>> {
        if self.entries.len() == 0 {
            let more = self.journal.last(self.prefix, self.cursor.as_deref(), 250);
            self.entries = more.await?.into_iter();
        }
        if is_full && self.entries.len() > 0 {
            return Ok(None);
        }
        let (name, entry) = self.entries.next().unzip();
        self.cursor = name;
        let found = self.cursor.as_deref().zip(entry);
        found
            .map(|(name, entry)| Ok((from_ordinal(name)?, decode(&entry)?)))
            .transpose()
    }
}

/// Validates `limit` and returns the page size, which defaults to 50.
pub(crate) fn page_size(limit: Option<usize>) -> Result<usize> {
    match limit.unwrap_or(50) {
        size @ 1..=1_000 => Ok(size),
        size => Err(Error::invalid("`limit` must be between 1 and 1000").with("limit", size)),
    }
}

/// Truncates `text` to at most `bytes` bytes, at a character boundary.
pub(crate) fn truncated_to(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// Rejects JSON that is nested too deeply to be read back. `serde_json` writes any depth but reads
/// only 128 levels, and a stored entry adds several levels around the value.
pub(crate) fn check_depth(value: &serde_json::Value) -> Result<()> {
    fn fits(value: &serde_json::Value, levels: usize) -> bool {
        let mut parts = value.as_array().into_iter().flatten().chain(
            value
                .as_object()
                .into_iter()
                .flat_map(|fields| fields.values()),
        );
        parts.all(|part| levels > 0 && fits(part, levels - 1))
    }
    match fits(value, 64) {
        true => Ok(()),
        false => Err(Error::limit(
            "the JSON value is nested more than 64 levels deep; pass it as a string instead",
        )),
    }
}

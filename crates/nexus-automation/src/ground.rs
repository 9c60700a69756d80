//! What all of automation stands on.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use nexus_fs::{Journal, Session, Zone};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_knowledge::Knowledge;
use nexus_service_api::{
    Brokers, Clock, Context, Entropy, HttpClient, LanguageModel, PluginEngine, Principal, Rights,
};
use nexus_services::identity::{People, Voucher};
use nexus_services::vault::Vault;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::drafts::Refusals;

/// Whoever waits for a time of day looks at the clock so often, since that can be set.
pub(crate) const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What the zones of a node have in common for this.
#[derive(Clone)]
#[non_exhaustive]
pub struct Means {
    /// For webhooks, hooks and steps.
    pub http: Arc<dyn HttpClient>,
    /// Without them nothing is exported.
    pub brokers: Option<Arc<dyn Brokers>>,
    /// Without it there are no plugins.
    pub plugins: Option<Arc<dyn PluginEngine>>,
    /// The folder of the programs that hooks may run.
    pub programs: Option<PathBuf>,
    /// For `model` steps.
    pub model: Option<Arc<dyn LanguageModel>>,
    /// For metrics.
    pub counts: Arc<Counts>,
    pub(crate) refusals: Arc<Refusals>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
}

impl Means {
    /// With nothing of what may be missing.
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
            clock,
            entropy,
        }
    }
}

/// Figures of all zones of a node.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Counts {
    /// Runs that have not ended.
    pub runs_open: AtomicU64,
    /// Runs that have succeeded.
    pub runs_succeeded: AtomicU64,
    /// Runs that have failed.
    pub runs_failed: AtomicU64,
    /// Events that wait to be sent again.
    pub deliveries_pending: AtomicU64,
    /// Events that were given up.
    pub deliveries_dead: AtomicU64,
    /// Calls of hooks that failed or were dropped.
    pub hooks_failed: AtomicU64,
}

/// Somebody's part of a gauge, which goes with them.
pub(crate) struct Share {
    counts: Arc<Counts>,
    gauge: fn(&Counts) -> &AtomicU64,
    own: u64,
}

impl Share {
    pub(crate) fn of(ground: &Ground, gauge: fn(&Counts) -> &AtomicU64) -> Self {
        Self {
            counts: Arc::clone(&ground.means.counts),
            gauge,
            own: 0,
        }
    }

    pub(crate) fn set(&mut self, own: usize) {
        let before = std::mem::replace(&mut self.own, own as u64);
        (self.gauge)(&self.counts).fetch_add(self.own.wrapping_sub(before), Ordering::Relaxed);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A zone with the services that automation uses.
pub struct Ground {
    /// It is open for changes.
    pub zone: Zone,
    /// Its name.
    pub name: String,
    /// Tells whose rights are still in force.
    pub people: People,
    /// Has the secrets of workflows.
    pub vault: Arc<Vault>,
    /// For the steps `parse`, `search` and `remember`.
    pub knowledge: Option<Arc<Knowledge>>,
    /// Of the node.
    pub means: Means,
}

/// Whose rights something has. They are looked up at each use, and end with the key or the account.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub voucher: Voucher,
    pub actor: String,
}

impl Ground {
    /// In nanoseconds, as all times are stored.
    pub(crate) fn now(&self) -> i64 {
        self.means.clock.now().0
    }

    pub(crate) fn random<const BYTES: usize>(&self) -> [u8; BYTES] {
        let mut bytes = [0; BYTES];
        self.means.entropy.fill(&mut bytes);
        bytes
    }

    pub(crate) fn random_id(&self) -> String {
        format!("{:016x}", u64::from_be_bytes(self.random()))
    }

    /// A tenth longer or shorter at most, so that what failed together does not come back together.
    pub(crate) fn jittered(&self, pause: Duration) -> Duration {
        let [byte] = self.random();
        pause.mul_f64(0.9 + f64::from(byte) / 255.0 / 5.0)
    }

    /// The caller, who is about to set something up.
    pub(crate) fn owner(&self, files: &Session) -> Result<Owner> {
        check_may_change(files)?;
        let who = &files.context().principal;
        let voucher = self.people.voucher(who).ok_or_else(|| {
            Error::denied(
                "this goes on with the rights of a key of this zone, and yours is none; make one",
            )
        })?;
        Ok(Owner {
            voucher,
            actor: who.actor(),
        })
    }

    /// Whether the caller is that owner. Another key of the same bearer is not: it may reach less.
    pub(crate) fn is(&self, files: &Session, owner: &Owner) -> bool {
        self.people.voucher(&files.context().principal).as_ref() == Some(&owner.voucher)
    }

    pub(crate) fn files_of(&self, owner: &Owner) -> Result<Session> {
        let bearer = self.people.bearer(&owner.voucher).ok_or_else(|| {
            Error::denied("the key or the account whose rights this has is in force no more; set it up again with another")
                .with("owner", &owner.actor)
        })?;
        Ok(self.zone.session(Context::new(Arc::new(bearer))))
    }

    pub(crate) fn system(&self) -> Session {
        let principal = Principal {
            zone: self.name.clone(),
            ..Principal::system()
        };
        self.zone.session(Context::new(Arc::new(principal)))
    }

    /// How long to sleep before looking whether a time has come.
    pub(crate) fn pause_until(&self, due: i64) -> Duration {
        let left = u64::try_from(due.saturating_sub(self.now())).unwrap_or(0);
        Duration::from_nanos(left).min(LOOK_EVERY)
    }
}

pub(crate) fn check_may_change(files: &Session) -> Result<()> {
    match files.context().principal.rights {
        Rights::ReadOnly => Err(Error::denied(
            "a key that only reads sets nothing in motion; use one that may write",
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
    serde_json::to_vec(entry).expect("it is plain data").into()
}

pub(crate) fn decode<T: DeserializeOwned>(entry: &[u8]) -> Result<T> {
    serde_json::from_slice(entry).map_err(|why| {
        Error::corrupt("an entry of the journal cannot be read; run the version that wrote it")
            .because(why)
    })
}

/// What an entry of the journal holds, if there is one.
pub(crate) async fn read_entry<T: DeserializeOwned>(
    journal: &Journal,
    name: &str,
) -> Result<Option<T>> {
    journal.get(name).await?.as_deref().map(decode).transpose()
}

/// A number as part of an entry's name, where it sorts.
pub(crate) fn ordinal(number: u64) -> String {
    format!("{number:016x}")
}

pub(crate) fn from_ordinal(text: &str) -> Result<u64> {
    u64::from_str_radix(text, 16)
        .map_err(|_| Error::invalid("this is no cursor of such a list; give `next` of a page"))
}

/// Reads one page of a list from the journal, from the newest entry backwards.
pub(crate) struct ListReader<'a> {
    journal: &'a Journal,
    prefix: &'a str,
    entries: std::vec::IntoIter<(String, Bytes)>,
    /// Where the next page begins; none once the list is read to its end.
    pub cursor: Option<String>,
}

impl<'a> ListReader<'a> {
    pub(crate) fn new(
        journal: &'a Journal,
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

    /// The next entry with its number; none at the end, or if the page `is_full`.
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

/// The size of a page.
pub(crate) fn page_size(limit: Option<usize>) -> Result<usize> {
    match limit.unwrap_or(50) {
        size @ 1..=1_000 => Ok(size),
        size => Err(Error::invalid("`limit` is from 1 to 1000").with("limit", size)),
    }
}

/// No more of a text than so many bytes.
pub(crate) fn beginning(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// serde_json writes any depth and reads 128, and an entry adds some levels to what it holds.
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
            "this JSON is nested more than 64 deep; give it as a text",
        )),
    }
}

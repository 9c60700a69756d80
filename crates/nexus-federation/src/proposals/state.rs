//! What a zone keeps about its proposals, in rows and in memory.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use nexus_fs::Ino;
use nexus_kernel::Result;
use nexus_service_api::{Service, Settings};
use nexus_services::register::{Register, Registered};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::activity::Activity;
use super::review::Review;
use super::stalls::Stalls;

/// A proposal that has a fork. Its row is named by its id, which is that of its key.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct ProposalRecord {
    /// The principal whose request opened it, as `kind:id`.
    pub author: String,
    /// The principal that the author has its rights from, if its key is a delegated one.
    pub delegator: Option<String>,
    /// When it was opened, in nanoseconds.
    pub created: i64,
    /// The ids of the other keys that have written in it since it was last decided as a whole.
    #[serde(default)]
    pub writers: BTreeSet<String>,
}

impl Registered for ProposalRecord {
    const SERVICE: Service = Service {
        name: "proposals",
        secret: false,
    };
    const NOUN: &'static str = "proposal";
}

/// The proposals of a zone.
pub(crate) struct Proposals {
    pub records: Register<ProposalRecord>,
    pub(super) reviews: Register<Review>,
    live: Mutex<HashMap<String, Arc<Live>>>,
    pub(super) stalls: Stalls,
}

/// What is known of a proposal only in memory.
pub(super) struct Live {
    /// Held while the proposal is opened, closed or decided.
    pub(super) turn: Arc<tokio::sync::Mutex<()>>,
    /// When it was last used, and its top directory if its fork is known to be complete.
    pub(super) state: Mutex<(Instant, Option<Ino>)>,
    pub(super) activity: Activity,
}

impl Live {
    /// Puts off the closing of the proposal, and returns its top directory.
    pub(super) fn touch(&self) -> Option<Ino> {
        let mut state = self.state.lock();
        state.0 = Instant::now();
        state.1
    }

    /// Makes further requests wait for the turn, if there has been none for so long.
    pub(super) fn retire(&self, idle: Duration) -> bool {
        let mut state = self.state.lock();
        let is_idle = state.0.elapsed() >= idle;
        state.1 = state.1.filter(|_| !is_idle);
        is_idle
    }
}

impl Proposals {
    pub(crate) async fn open(settings: &dyn Settings) -> Result<Self> {
        Ok(Self {
            records: Register::open(settings).await?,
            reviews: Register::open(settings).await?,
            live: Mutex::default(),
            stalls: Stalls::default(),
        })
    }

    pub(super) fn live(&self, id: &str) -> Arc<Live> {
        let mut all = self.live.lock();
        if let Some(live) = all.get(id) {
            return Arc::clone(live);
        }
        let live = Arc::new(Live {
            turn: Arc::default(),
            state: Mutex::new((Instant::now(), None)),
            activity: Activity::default(),
        });
        all.insert(id.to_owned(), Arc::clone(&live));
        live
    }

    /// Frees the memory of the closed proposals that no request is about to open.
    pub(super) fn forget_closed(&self) {
        let records = self.records.all();
        let mut all = self.live.lock();
        all.retain(|id, live| records.contains_key(id) || Arc::strong_count(live) > 1);
    }
}

//! [`Environment`], the drivers, secrets and settings that all zones of a node share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nexus_app::{NewRouter, Services, SystemFiles};
use nexus_fs::{DocumentParser, ZoneConfig};
use nexus_platform::process::place_of;
use nexus_resources::Tenant;
use nexus_resources::memory::Budget;
use nexus_service_api::{DetachedHttp, Entropy, IdentityProvider, Rate};
use nexus_services::accounts::OAuthApps;
use nexus_services::vault::MasterKeys;

use crate::attached_stores::Opener;
use crate::backups::BackupSettings;
use crate::storage::Storage;

/// The root zone's caches may be this many times as large as those of any other zone.
pub const CACHE_SHARE: u64 = 4;

/// The drivers, secrets and settings that all zones of a node have in common.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Environment {
    /// Where the zones are stored.
    pub storage: Storage,
    /// The node's memory budget, if its memory is limited.
    pub budget: Option<Arc<Budget>>,
    /// The settings of the root zone's filesystem, with the node's clock.
    pub zone: ZoneConfig,
    /// Whether new contents are compressed.
    pub compresses: bool,
    /// How long an upload may receive nothing before it expires.
    pub uploads_expire_after: std::time::Duration,
    /// The source of ids and secrets.
    pub entropy: Arc<dyn Entropy>,
    /// The keys that encrypt credentials.
    pub masters: MasterKeys,
    /// The identity provider through which users can sign in, in addition to passwords.
    pub provider: Option<Arc<dyn IdentityProvider>>,
    /// The request rate limit for each API key.
    pub rate: Option<Rate>,
    /// Whether new personal directories are private.
    pub private_directories: bool,
    /// Parses documents for diffs, even if search is disabled.
    pub document_parser: Arc<dyn DocumentParser>,
    /// The dependencies of search, or `None` if search is disabled.
    pub knowledge: Option<nexus_knowledge::Dependencies>,
    /// Whether the root zone is indexed before its first search.
    pub indexes_at_start: bool,
    /// The dependencies of automation.
    pub automation: nexus_automation::Dependencies,
    /// The URL prefixes of the stores that may be attached or used for backups.
    pub mountable: Vec<String>,
    /// The kinds of stores that this build can attach.
    pub openers: Vec<Opener>,
    /// The applications with which people connect their accounts for attached stores.
    pub oauth_apps: OAuthApps,
    /// The services that are the same in every zone. Each zone adds its own.
    pub services: Services,
    /// The files under `/__sys__` in the root zone.
    pub system_files: Arc<SystemFiles>,
    /// Creates the routing table of a composed root.
    pub new_router: NewRouter,
    /// The node's backup settings.
    pub backups: BackupSettings,
    /// How long a shared zone may be unused before it is closed.
    pub zone_idle: Duration,
    /// The zones that the setting `cluster.copies` names.
    pub zones_with_own_copies: Vec<String>,
    /// Whether the node was restored as a detached copy. The root zone or its leader sets this before
    /// any other zone is opened.
    pub is_copy: Arc<AtomicBool>,
}

impl Environment {
    pub(crate) fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Acquire)
    }

    pub(crate) fn note_copy(&self, is_copy: bool) {
        self.is_copy.fetch_or(is_copy, Ordering::AcqRel);
    }

    /// Returns what distinguishes this node from one that runs on a copy of its data.
    pub(crate) fn place(&self) -> String {
        let place = self.storage.data.as_deref().and_then(place_of);
        place.unwrap_or_else(|| self.entropy.id().to_string())
    }

    /// A copy must neither renew nor revoke the tokens of the original.
    pub(crate) fn usable_oauth_apps(&self) -> OAuthApps {
        let mut apps = self.oauth_apps.clone();
        if self.is_copy() {
            apps.http = Arc::new(DetachedHttp);
        }
        apps
    }

    pub(crate) fn tenant(&self) -> Tenant {
        Tenant::default().with_budget(self.budget.as_ref())
    }

    /// Returns the environment of a zone with replicas at other sites. Those sites can store anything
    /// in the zone, so it gets none of this site's secrets, external stores or accounts.
    pub(crate) fn isolated(&self) -> Self {
        let mut isolated = self.clone();
        (isolated.masters, isolated.provider) = (MasterKeys::default(), None);
        (isolated.mountable, isolated.openers) = (Vec::new(), Vec::new());
        isolated.oauth_apps.apps.clear();
        (isolated.storage.records, isolated.backups.own_bucket) = (None, None);
        if let Some(knowledge) = &mut isolated.knowledge {
            knowledge.model = None;
        }
        isolated
    }
}

//! [`Sites`]: the state that an open zone keeps about modes and sites.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use bytes::Bytes;
use nexus_api::ROOT_ZONE;
use nexus_client::Client;
use nexus_kernel::Result;
use nexus_service_api::Settings;
use nexus_services::register::Register;
use parking_lot::Mutex;
use tokio::sync::{Notify, RwLock, oneshot, watch};

use super::group::Group;
use crate::sites::mechanisms::SiteId;

/// The setting that marks a zone as async. A Raft group has its own mark, which takes precedence.
pub const ASYNC: &str = "consistency/async";

#[derive(Default, nexus_macros::SendSync)]
pub(crate) struct Sites {
    /// Present in the root zone.
    pub groups: Option<Register<Group>>,
    /// Announces each change of `groups`.
    pub changed: watch::Sender<()>,
    /// The key is the id of this site in a zone, and that of another site.
    pub contacts: Mutex<HashMap<(SiteId, SiteId), Arc<Contact>>>,
    /// One lock for each zone whose members or mode are being changed.
    pub turns: Mutex<HashMap<String, Arc<tokio::sync::Mutex<()>>>>,
    pub is_async: AtomicBool,
    /// Whether this copy has passed on its revocations, because it is about to be replaced.
    pub is_superseded: AtomicBool,
    /// Read-locked by each request that changes this zone.
    pub changes: Arc<RwLock<()>>,
}

/// The connection with one site of one zone.
#[derive(Default, nexus_macros::SendSync)]
pub(crate) struct Contact {
    pub client: Mutex<Option<Client>>,
    /// The hash of the credential whose signature has been checked.
    pub verified: Mutex<Option<blake3::Hash>>,
    /// Why the last exchange of members failed or, for this site itself, the last change of mode.
    pub problem: Mutex<Option<String>>,
    /// The messages for a site without an address, until it has responded.
    pub parcels: Mutex<Vec<Parcel>>,
    pub has_parcels: Notify,
    /// How often that site has asked for its messages.
    pub fetches: AtomicU64,
}

pub(crate) struct Parcel {
    pub ticket: u64,
    /// `None` once it has been fetched.
    pub frame: Option<Bytes>,
    pub respond: oneshot::Sender<Result<Bytes>>,
}

impl Sites {
    pub(crate) async fn open(zone: &str, settings: &dyn Settings) -> Result<Self> {
        let mut sites = Self::default();
        match zone {
            ROOT_ZONE => sites.groups = Some(Register::open(settings).await?),
            _ => sites.is_async = settings.get(ASYNC).await?.is_some().into(),
        }
        Ok(sites)
    }

    pub(crate) fn group(&self, zone: &str) -> Option<Arc<Group>> {
        self.groups.as_ref()?.get(zone)
    }

    pub(super) fn zones(&self) -> Vec<String> {
        self.groups
            .as_ref()
            .map(|it| it.all().keys().cloned().collect())
            .unwrap_or_default()
    }

    pub(super) fn contact(&self, group: &Group, site: SiteId) -> Arc<Contact> {
        Arc::clone(self.contacts.lock().entry((group.own, site)).or_default())
    }
}

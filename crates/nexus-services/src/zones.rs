//! Which zones a node has beside its root zone, in which this list is kept.
//!
//! A zone is listed before anything of it is stored, and marked before anything is erased: after a crash
//! nothing lies around that the list does not know.

use std::sync::Arc;

use nexus_api::path::shown;
use nexus_api::{CreateZone, DestroyZone, Quota, ROOT_ZONE, UpdateZone};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Service, Setting};
use serde::{Deserialize, Serialize};

use crate::authorizer::administer;
use crate::identity::{KeyParts, random_text};
use crate::register::{Register, Registered, check_label};

mod restoring;

/// A zone as it is listed.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ListedZone {
    /// Its name.
    pub name: String,
    /// The name of its folders. A later zone of the same name has another.
    pub id: String,
    /// The address of the bucket that the node had when the zone was made, if it had one.
    pub bucket: Option<String>,
    /// What it is for.
    pub description: String,
    /// Its limits.
    pub quota: Quota,
    /// When it was made, in nanoseconds.
    pub created: i64,
    /// It is only still to be erased.
    pub destroyed: bool,
    /// A cluster is making it. One that a later leader finds so may be on no node, and nobody has its key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfinished: bool,
}

/// Whose rows the list is.
pub const SERVICE: Service = Service {
    name: "zones",
    secret: true,
};

impl ListedZone {
    /// From one of those rows.
    pub fn read(row: &Setting) -> Result<Self> {
        Register::read(row)
    }
}

impl Registered for ListedZone {
    const SERVICE: Service = SERVICE;
    const NOUN: &'static str = "zone";
}

/// The list.
#[derive(nexus_macros::SendSync)]
pub struct ZoneList {
    zones: Register<ListedZone>,
    root: KeyParts,
}

/// Those of these that take a caller answer `PermissionDenied` to who may not administer the root zone.
#[compile_once]
impl ZoneList {
    /// Reads it from the root zone.
    pub async fn open(root: KeyParts) -> Result<Self> {
        Ok(Self {
            zones: Register::open(&*root.settings).await?,
            root,
        })
    }

    /// Refuses who may not manage zones.
    pub async fn permit(&self, who: &Context) -> Result<()> {
        administer(&*self.root.authorizer, who).await.map_err(|_| {
            Error::denied("zones are managed in the root zone, by its administrators; use such a key, and enter no other zone with it")
        })
    }

    /// All, also those that are still to be erased.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<ListedZone>> {
        self.zones.all().values().cloned().collect()
    }

    /// One that is not destroyed.
    pub fn find(&self, name: &str) -> Result<Arc<ListedZone>> {
        check_name(name)?;
        let zone = self.zones.get(name).filter(|zone| !zone.destroyed);
        zone.ok_or_else(|| Register::<ListedZone>::missing(name))
    }

    /// Lists a new one.
    pub async fn add(
        &self,
        who: &Context,
        ask: CreateZone,
        bucket: Option<String>,
    ) -> Result<Arc<ListedZone>> {
        self.begin(who, ask, bucket, false).await
    }

    /// Says that one is made.
    pub async fn finish(&self, name: &str) -> Result<()> {
        let finished = || {
            Ok(ListedZone {
                unfinished: false,
                ..Arc::unwrap_or_clone(self.find(name)?)
            })
        };
        self.zones
            .put(&Context::system(), name, finished)
            .await
            .map(drop)
    }

    /// As [`add`](Self::add), and if asked to as [unfinished](ListedZone::unfinished).
    pub async fn begin(
        &self,
        who: &Context,
        ask: CreateZone,
        bucket: Option<String>,
        unfinished: bool,
    ) -> Result<Arc<ListedZone>> {
        self.permit(who).await?;
        let name = &ask.name;
        check_name(name)?;
        let zone = ListedZone {
            description: ask.description.unwrap_or_default(),
            quota: changed(Quota::default(), ask.quota),
            unfinished,
            ..self.new_entry(name, bucket)
        };
        let added = self.zones.put(who, name, || match self.zones.get(name) {
            Some(_) => Err(Error::already_exists(
                "there is such a zone; choose another name, or destroy it first",
            )
            .with("zone", name)),
            None => Ok(zone),
        });
        added.await
    }

    fn new_entry(&self, name: &str, bucket: Option<String>) -> ListedZone {
        ListedZone {
            name: name.to_owned(),
            id: format!("{name}-{}", &random_text(&*self.root.entropy)[..12]),
            bucket,
            description: String::new(),
            quota: Quota::default(),
            created: self.root.clock.now().0,
            destroyed: false,
            unfinished: false,
        }
    }

    /// Changes one.
    pub async fn update(&self, who: &Context, ask: UpdateZone) -> Result<Arc<ListedZone>> {
        self.permit(who).await?;
        let updated = self.zones.put(who, &ask.name, || {
            let mut zone = Arc::unwrap_or_clone(self.find(&ask.name)?);
            zone.description = ask.description.unwrap_or(zone.description);
            zone.quota = changed(zone.quota, ask.quota);
            Ok(zone)
        });
        updated.await
    }

    /// Marks one as destroyed, also once more.
    pub async fn destroy(&self, who: &Context, ask: &DestroyZone) -> Result<Arc<ListedZone>> {
        self.permit(who).await?;
        check_name(&ask.name)?;
        let marked = self.zones.put(who, &ask.name, || {
            let zone = Arc::unwrap_or_clone(self.zones.find(&ask.name)?);
            if ask.confirm != ask.name {
                return Err(Error::invalid("this destroys all files and history of the zone for good; to confirm it, give the name once more (--confirm NAME)").with("zone", shown(&ask.name)));
            }
            Ok(ListedZone { destroyed: true, ..zone })
        });
        marked.await
    }

    /// Takes one off the list that is erased.
    pub async fn forget(&self, zone: &ListedZone) -> Result<()> {
        self.zones.remove(&Context::system(), &zone.name).await
    }
}

fn check_name(name: &str) -> Result<()> {
    match name {
        ROOT_ZONE => Err(Error::invalid(
            "the root zone is the node's own: it is always there, and has no quota; name another",
        )),
        "default" => Err(Error::invalid(
            "to clients of JSON-RPC `default` is the zone of their key; name another",
        )),
        name => check_label(ListedZone::NOUN, name),
    }
}

fn changed(quota: Quota, by: Quota) -> Quota {
    Quota {
        files: by.files.or(quota.files).filter(|most| *most > 0),
        bytes: by.bytes.or(quota.bytes).filter(|most| *most > 0),
        requests_per_second: by
            .requests_per_second
            .or(quota.requests_per_second)
            .filter(|most| *most > 0),
    }
}

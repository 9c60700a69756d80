//! [`Registry`]: the drivers that the settings of a node may name, by URL scheme.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_host::Opener;
use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use nexus_platform::catalog::{StoreRole, Support};
use nexus_platform::managed::Opened;
use nexus_platform::store_uri::StoreUri;
use nexus_store_api::{CacheStore, RecordStore};

use crate::config::Config;

/// The store that a driver is asked to open.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Location<'a> {
    /// The URL in the setting. For a zone other than the root zone, it is only the scheme, and the store belongs
    /// in `folder`.
    pub uri: &'a StoreUri,
    /// The zone's own folder, which the node removes together with the zone.
    pub folder: &'a Path,
    /// The node's settings, as they apply to the zone.
    pub config: &'a Config,
}

impl Location<'_> {
    /// Returns the path in the URL, or else the entry with this name in the zone's folder.
    #[must_use]
    pub fn path_or(&self, name: &str) -> PathBuf {
        self.uri.path_or(&self.folder.join(name))
    }
}

type Open<T> = Arc<dyn Fn(Location<'_>) -> Result<T> + Send + Sync>;
type OpenCache =
    Arc<dyn Fn(Location<'_>) -> BoxFuture<'_, Result<Opened<dyn CacheStore>>> + Send + Sync>;
type Connect =
    Arc<dyn Fn(StoreUri, bool) -> BoxFuture<'static, Result<Arc<dyn ObjectStore>>> + Send + Sync>;

#[derive(Clone)]
pub(crate) enum ObjectDriver {
    Local(Open<Opened<dyn ObjectStore>>),
    Bucket(Connect),
}

/// The drivers of one kind of store.
#[derive(Clone)]
pub(crate) struct Schemes<D> {
    role: StoreRole,
    entries: Vec<Entry<D>>,
}

#[derive(Clone)]
struct Entry<D> {
    scheme: &'static str,
    support: Support,
    /// `None` if this build lacks the driver, or the node serves the scheme itself.
    driver: Option<D>,
}

impl<D> Schemes<D> {
    fn new(role: StoreRole) -> Self {
        Self {
            role,
            entries: Vec::new(),
        }
    }

    fn find(&self, scheme: &str) -> Option<&Entry<D>> {
        self.entries.iter().find(|it| it.scheme == scheme)
    }

    fn driver(&self, uri: &StoreUri) -> Option<&D> {
        self.find(uri.scheme())?.driver.as_ref()
    }

    fn add(&mut self, scheme: &'static str, driver: D) -> Result<()> {
        check_free(scheme, self.entries.iter().map(|it| it.scheme).collect())?;
        self.entries.push(Entry {
            scheme,
            support: Support::Built,
            driver: Some(driver),
        });
        Ok(())
    }

    /// Takes the schemes that have no driver, so that they mean the same in every build.
    pub(crate) fn reserve(&mut self, schemes: &[&'static str], support: Support) {
        for scheme in schemes {
            if self.find(scheme).is_none() {
                self.entries.push(Entry {
                    scheme,
                    support,
                    driver: None,
                });
            }
        }
    }

    pub(crate) fn check(&self, uri: &StoreUri) -> Result<()> {
        match self.find(uri.scheme()) {
            Some(entry) if entry.support == Support::Built => Ok(()),
            _ => Err(self.missing(uri)),
        }
    }

    pub(crate) fn get(&self, uri: &StoreUri) -> Result<&D> {
        self.driver(uri).ok_or_else(|| self.missing(uri))
    }

    pub(crate) fn missing(&self, uri: &StoreUri) -> Error {
        let support = self.find(uri.scheme()).map(|it| it.support);
        let built = self
            .entries
            .iter()
            .filter(|it| it.support == Support::Built);
        let available = Vec::from_iter(built.map(|it| it.scheme));
        self.role.missing(uri, support, &available)
    }
}

fn check_free(scheme: &str, known: Vec<&str>) -> Result<()> {
    let error = match format!("{scheme}:").parse::<StoreUri>() {
        _ if known.contains(&scheme) => {
            Error::already_exists("another driver has this scheme; choose a new one")
        }
        Ok(uri) if uri.scheme() == scheme => return Ok(()),
        _ => Error::invalid("a scheme may have only small letters, digits, `+`, `-` and `.`"),
    };
    Err(error.with("scheme", scheme).with("known", known.join(", ")))
}

/// The drivers of a node. The default has those of this build, and a program adds its own.
///
/// Each method registers a function that opens a store. It returns `AlreadyExists` if that kind of store has the
/// scheme already, and `InvalidArgument` if no URL could have it.
#[derive(Clone)]
pub struct Registry(pub(crate) Arc<Drivers>);

#[derive(Clone)]
pub(crate) struct Drivers {
    pub(crate) metastores: Schemes<Open<Opened<dyn Metastore>>>,
    pub(crate) objects: Schemes<ObjectDriver>,
    pub(crate) records: Schemes<Open<Arc<dyn RecordStore>>>,
    pub(crate) caches: Schemes<OpenCache>,
    pub(crate) attached: Vec<Opener>,
}

impl Registry {
    pub(crate) fn empty() -> Self {
        Self(Arc::new(Drivers {
            metastores: Schemes::new(StoreRole::Metastore),
            objects: Schemes::new(StoreRole::Objects),
            records: Schemes::new(StoreRole::Records),
            caches: Schemes::new(StoreRole::Cache),
            attached: Vec::new(),
        }))
    }

    pub(crate) fn edit(&mut self) -> &mut Drivers {
        Arc::make_mut(&mut self.0)
    }

    /// Adds a driver for the setting `metastore`. It opens one store for each zone, and may block.
    pub fn metastore(
        &mut self,
        scheme: &'static str,
        open: impl Fn(Location<'_>) -> Result<Opened<dyn Metastore>> + Send + Sync + 'static,
    ) -> Result<()> {
        self.edit().metastores.add(scheme, Arc::new(open))
    }

    /// Adds a driver for the setting `object_store` that opens one store on this machine for each zone.
    pub fn object_store(
        &mut self,
        scheme: &'static str,
        open: impl Fn(Location<'_>) -> Result<Opened<dyn ObjectStore>> + Send + Sync + 'static,
    ) -> Result<()> {
        self.edit()
            .objects
            .add(scheme, ObjectDriver::Local(Arc::new(open)))
    }

    /// Adds a driver for the setting `object_store` and for backups that connects to a remote store. `connect`
    /// learns whether the node will write, and must put all keys below the URL's path, which the node extends for
    /// each zone. The node adds packs, a disk cache and encryption, which need the feature `bucket`.
    pub fn bucket<F, S>(
        &mut self,
        scheme: &'static str,
        connect: impl Fn(StoreUri, bool) -> F + Send + Sync + 'static,
    ) -> Result<()>
    where
        F: Future<Output = Result<S>> + Send + 'static,
        S: ObjectStore,
    {
        if !crate::drivers::FEATURES.contains(&("bucket", true)) {
            return Err(Error::unsupported(
                "this build cannot use buckets; rebuild it with --features bucket",
            ));
        }
        let connect = move |uri, writable| {
            connect(uri, writable)
                .map(|store| Ok(Arc::new(store?) as _))
                .boxed()
        };
        self.edit()
            .objects
            .add(scheme, ObjectDriver::Bucket(Arc::new(connect)))
    }

    /// Adds a driver for the setting `record_store`, which holds the SQL tables of the root zone.
    pub fn record_store(
        &mut self,
        scheme: &'static str,
        open: impl Fn(Location<'_>) -> Result<Arc<dyn RecordStore>> + Send + Sync + 'static,
    ) -> Result<()> {
        self.edit().records.add(scheme, Arc::new(open))
    }

    /// Adds a driver for the setting `cache_store`.
    pub fn cache_store(
        &mut self,
        scheme: &'static str,
        open: impl Fn(Location<'_>) -> BoxFuture<'_, Result<Opened<dyn CacheStore>>>
        + Send
        + Sync
        + 'static,
    ) -> Result<()> {
        self.edit().caches.add(scheme, Arc::new(open))
    }

    /// Adds a kind of store that users can attach, once the setting `mountable` allows its URLs.
    pub fn attached_store(&mut self, opener: Opener) -> Result<()> {
        check_free(
            opener.scheme,
            self.0.attached.iter().map(|it| it.scheme).collect(),
        )?;
        self.edit().attached.push(opener);
        Ok(())
    }

    pub(crate) fn is_bucket(&self, uri: &StoreUri) -> bool {
        match self.0.objects.driver(uri) {
            Some(driver) => matches!(driver, ObjectDriver::Bucket(_)),
            None => ["s3", "gs", "az"].contains(&uri.scheme()),
        }
    }
}

// The drivers never change once a node has them, so a panic cannot leave them half changed.
impl std::panic::UnwindSafe for Registry {}
impl std::panic::RefUnwindSafe for Registry {}

impl fmt::Debug for Registry {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Registry").finish_non_exhaustive()
    }
}

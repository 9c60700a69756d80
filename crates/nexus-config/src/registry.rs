//! [`Registry`]: the drivers that the settings of a node may name, by URL scheme.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_host::Opener;
use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use nexus_store_api::catalog::{StoreRole, Support};
use nexus_store_api::opened::Opened;
use nexus_store_api::store_uri::StoreUri;
use nexus_store_api::{CacheStore, RecordStore};

use crate::Config;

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

impl<'a> Location<'a> {
    #[doc(hidden)]
    pub fn new(uri: &'a StoreUri, folder: &'a Path, config: &'a Config) -> Self {
        Self {
            uri,
            folder,
            config,
        }
    }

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
pub enum ObjectDriver {
    Local(Open<Opened<dyn ObjectStore>>),
    Bucket(Connect),
}

/// The drivers of one kind of store. A scheme has none if this build lacks it, or a backend serves it.
#[derive(Clone)]
pub struct Schemes<D>(StoreRole, BTreeMap<&'static str, (Support, Option<D>)>);

impl<D> Schemes<D> {
    fn add(&mut self, scheme: &'static str, driver: D) -> Result<()> {
        check_free(scheme, self.1.keys().copied().collect())?;
        self.1.insert(scheme, (Support::Built, Some(driver)));
        Ok(())
    }

    fn extend(&mut self, other: Self) -> Result<()> {
        let mut drivers = other.1.into_iter();
        drivers.try_for_each(|(scheme, (_, it))| it.map_or(Ok(()), |it| self.add(scheme, it)))
    }

    /// Takes the schemes that have no driver, so that they mean the same in every build.
    pub fn reserve(&mut self, schemes: &[&'static str], support: Support) {
        for scheme in schemes {
            self.1.entry(scheme).or_insert((support, None));
        }
    }

    pub(crate) fn check(&self, uri: &StoreUri) -> Result<()> {
        match self.1.get(uri.scheme()) {
            Some((Support::Built, _)) => Ok(()),
            _ => Err(self.missing(uri)),
        }
    }

    /// Returns the driver for a URL.
    pub fn get(&self, uri: &StoreUri) -> Result<&D> {
        let driver = self.1.get(uri.scheme()).and_then(|it| it.1.as_ref());
        driver.ok_or_else(|| self.missing(uri))
    }

    /// Returns the error for a URL without a driver.
    pub fn missing(&self, uri: &StoreUri) -> Error {
        let support = self.1.get(uri.scheme()).map(|it| it.0);
        let built = self.1.iter().filter(|(_, it)| it.0 == Support::Built);
        let available = Vec::from_iter(built.map(|(scheme, _)| *scheme));
        self.0.missing(uri, support, &available)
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

/// The drivers that a program adds to a node.
///
/// Each method registers a function that opens a store. It returns `AlreadyExists` if that kind of store has the
/// scheme already, and `InvalidArgument` if no URL could have it. The scheme of a built-in driver is refused
/// when the node starts.
#[derive(Clone)]
pub struct Registry(#[doc(hidden)] pub Arc<Drivers>);

#[derive(Clone)]
pub struct Drivers {
    pub metastores: Schemes<Open<Opened<dyn Metastore>>>,
    pub objects: Schemes<ObjectDriver>,
    pub records: Schemes<Open<Arc<dyn RecordStore>>>,
    pub caches: Schemes<OpenCache>,
    pub attached: Vec<Opener>,
    has_built_in: bool,
}

impl Default for Registry {
    fn default() -> Self {
        Self(Arc::new(Drivers {
            metastores: Schemes(StoreRole::Metastore, BTreeMap::new()),
            objects: Schemes(StoreRole::Objects, BTreeMap::new()),
            records: Schemes(StoreRole::Records, BTreeMap::new()),
            caches: Schemes(StoreRole::Cache, BTreeMap::new()),
            attached: Vec::new(),
            has_built_in: false,
        }))
    }
}

impl Registry {
    /// Adds the drivers of a build, unless they are there already.
    #[doc(hidden)]
    pub fn add_built_in(&mut self, built_in: fn() -> Result<Self>) -> Result<()> {
        if self.0.has_built_in {
            return Ok(());
        }
        let own = Arc::unwrap_or_clone(std::mem::replace(self, built_in()?).0);
        let all = self.edit();
        all.has_built_in = true;
        all.metastores.extend(own.metastores)?;
        all.objects.extend(own.objects)?;
        all.records.extend(own.records)?;
        all.caches.extend(own.caches)?;
        let mut attached = own.attached.into_iter();
        attached.try_for_each(|it| self.attached_store(it))
    }

    #[doc(hidden)]
    pub fn edit(&mut self) -> &mut Drivers {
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
        match self.0.objects.get(uri) {
            Ok(driver) => matches!(driver, ObjectDriver::Bucket(_)),
            Err(_) => ["s3", "gs", "az"].contains(&uri.scheme()),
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

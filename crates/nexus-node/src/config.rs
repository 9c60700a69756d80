//! The configuration of a node: what was given ([`RawConfig`]) and what it means ([`Config`]).
//!
//! Each setting is one row of [`settings`]. A layer overrides the one before it: defaults,
//! the file, the environment, the command line.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use nexus_fs::HashAlgorithm;
use nexus_kernel::{Error, Result};
use nexus_platform::logging::LogConfig;
pub(crate) use nexus_platform::store_uri::StoreUri;
use nexus_service_api::{Rate, Rights};

use crate::drivers::automation::AllowedHosts;
pub use key_source::KeySource;
pub use raw::{RawConfig, Sources};
pub(crate) use values::some_time;

mod key_source;
mod member;
mod observing;
pub mod paths;
mod raw;
mod search;
mod settings;
mod show;
mod values;

pub use member::MemberConfig;
pub(crate) use observing::ObservingConfig;
pub(crate) use search::{EmbedderConfig, EndpointConfig, SearchConfig};
use settings as set;
use values::either;

/// A configuration that can be started: every value is checked.
#[derive(Clone, Debug, nexus_macros::SendSync)]
#[non_exhaustive]
pub struct Config {
    /// The folder that holds everything, unless the stores point elsewhere.
    pub data: PathBuf,
    /// Where to listen.
    pub listen: SocketAddr,
    /// With which certificate; in the clear if there is none.
    pub tls: Option<TlsConfig>,
    /// Who may run code on this machine, if anybody may.
    pub sandboxes: Option<SandboxConfig>,
    /// Whether it starts only as a member of a cluster.
    pub requires_cluster: bool,
    /// How it serves as one.
    pub member: MemberConfig,
    /// These are the settings of a zone beside the root zone, of which there may be a thousand.
    pub(crate) is_one_of_many: bool,
    /// What the zone is kept in.
    pub stores: StoreConfig,
    /// Where contents come from, if they are to move.
    pub objects_from: Option<StoreUri>,
    /// What of them is on this machine, too, if they are in a bucket.
    pub object_cache: CacheConfig,
    /// Whether contents that were adopted with a bucket are protected from deletion.
    pub keeps_adopted: bool,
    /// The zone's metastore is empty, so contents in its bucket belong to metadata that was lost.
    pub(crate) lacks_metadata: bool,
    /// Whether the node refuses all changes, and reads its bucket without owning it.
    pub read_only: bool,
    /// How often the metadata is backed up into the bucket, if it is.
    pub(crate) backup_every: Option<Duration>,
    /// How many of those backups are kept.
    pub(crate) backup_keep: usize,
    /// Where the tables for SQL are; none to let the node choose.
    pub record_store: Option<StoreUri>,
    /// The same database for a role that can only read.
    pub record_reader: Option<StoreUri>,
    /// The hosts that automation may reach.
    pub(crate) outbound_hosts: AllowedHosts,
    /// The brokers that it may reach, each as `scheme://host:port`.
    pub(crate) outbound_brokers: Vec<String>,
    /// The folder of the programs that hooks may run.
    pub(crate) hook_programs: Option<PathBuf>,
    /// Whether new personal directories are private.
    pub(crate) private_directories: bool,
    /// How search works.
    pub(crate) search: SearchConfig,
    /// What may be forgotten.
    pub cache_store: StoreUri,
    /// What the addresses of stores begin with that may be mounted.
    pub mountable: Vec<String>,
    /// Where the keys are that encrypt credentials.
    pub master_key: Option<KeySource>,
    /// By which browsers reach the node.
    pub public_url: Option<String>,
    /// The origins of pages that may call the node.
    pub origins: Vec<String>,
    /// Where users sign in, if not only by passwords.
    pub provider: Option<ProviderConfig>,
    /// Room on the disk that only what makes room may take, in bytes.
    pub disk_reserve_bytes: u64,
    /// How much memory caches may take.
    pub memory: MemoryConfig,
    /// How content is kept.
    pub content: ContentConfig,
    /// How long what is written to open files waits.
    pub handles: HandleConfig,
    /// Most change feeds at a time.
    pub feeds_max: usize,
    /// How often a key may ask; as often as it likes if there is none.
    pub rate: Option<Rate>,
    /// Between two collections of history.
    pub retention_every: Duration,
    /// Where the zone is mounted, if it is.
    pub mount: Option<MountConfig>,
    /// Whether locks that programs take on a mount hold among all mounts of the zone.
    pub mount_shares_locks: bool,
    /// What is logged, and how.
    pub log: LogConfig,
    /// What else the node tells about itself.
    pub(crate) observing: ObservingConfig,
    /// How long a shutdown waits for requests under way.
    pub shutdown_deadline: Duration,
}

/// Where the node's certificate comes from.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum TlsConfig {
    /// The node makes one, and keeps it.
    SelfMade,
    /// From PEM files.
    Files {
        /// With its chain.
        certificate: PathBuf,
        /// Without a passphrase.
        key: PathBuf,
    },
}

/// Who may have sandboxes, and what those do not see.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SandboxConfig {
    /// Who has less may not.
    pub least: Rights,
    /// Beside what the other settings name.
    pub hidden: Vec<PathBuf>,
}

/// A provider of OpenID Connect.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ProviderConfig {
    /// Its URL.
    pub issuer: String,
    /// What the node is called there.
    pub client_id: String,
    /// Where its secret is, if it has one.
    pub client_secret: Option<KeySource>,
    /// Where browsers come back.
    pub redirect_uri: String,
    /// For whom tokens must be, if not for the client.
    pub audience: Option<String>,
}

/// Which stores hold the zone.
#[derive(Clone, Debug)]
pub struct StoreConfig {
    /// Names, attributes, history, small contents.
    pub metastore: StoreUri,
    /// Larger contents.
    pub objects: StoreUri,
}

/// What of a bucket is on this machine, too.
#[derive(Clone, Debug)]
pub struct CacheConfig {
    /// Where; in the data folder if it is not given.
    pub folder: Option<PathBuf>,
    /// Most bytes of contents that the bucket has as well.
    pub bytes_max: u64,
    /// Whether writes are acknowledged before the bucket has them.
    pub acknowledges: bool,
    /// Whether to take over what another node stored.
    pub adopts: bool,
}

/// How much memory caches may take, in bytes; what is not used is not taken.
#[derive(Clone, Copy, Debug)]
pub struct MemoryConfig {
    /// The metastore's pages.
    pub metastore_bytes: u64,
    /// Inodes and directory entries.
    pub metadata_bytes: u64,
    /// File content.
    pub content_bytes: u64,
}

/// How content is kept.
#[derive(Clone, Copy, Debug)]
pub struct ContentConfig {
    /// The hash that names it; takes effect when the zone is created.
    pub hash: HashAlgorithm,
    /// Contents up to this size lie beside their metadata.
    pub inline_bytes_max: usize,
}

/// How long what is written to open files waits until it is a version of the file.
#[derive(Clone, Copy, Debug)]
pub struct HandleConfig {
    /// Until so much of all files together is in memory.
    pub draft_bytes_max: usize,
    /// Until the oldest of it is so old.
    pub draft_age_max: Duration,
}

/// Where the zone is mounted, and how.
#[derive(Clone, Debug)]
pub struct MountConfig {
    /// An empty directory.
    pub directory: PathBuf,
    /// Whether changes are refused.
    pub read_only: bool,
    /// Whether the kernel gathers writes.
    pub write_cache: bool,
    /// For whom changes are made, in the operation log; who mounts may do what it may.
    pub on_behalf_of: Option<Arc<str>>,
}

impl MountConfig {
    /// A mount on `directory`, in other ways as was given.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for the first value that cannot be used.
    pub fn new(raw: &RawConfig, directory: PathBuf) -> Result<Self> {
        Ok(Self {
            directory,
            read_only: raw.read(&set::MOUNT_READ_ONLY, values::boolean)?,
            write_cache: raw.read(&set::MOUNT_WRITE_CACHE, values::boolean)?,
            on_behalf_of: raw.read(&set::MOUNT_AS, values::maybe_actor)?,
        })
    }
}

impl Config {
    /// Checks what was given.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for the first value that cannot be used, naming the setting and
    /// where it came from.
    pub fn new(raw: &RawConfig) -> Result<Self> {
        let listen = raw.read(&set::LISTEN, values::address)?;
        let allow_remote = raw.read(&set::ALLOW_REMOTE, values::boolean)?;
        let tls = tls(raw)?;
        check_listen(listen, allow_remote || tls.is_some())?;
        Ok(Self {
            data: raw.read(&set::DATA, values::path)?,
            listen,
            tls,
            sandboxes: sandboxes(raw)?,
            is_one_of_many: false,
            requires_cluster: raw.read(&set::CLUSTER_REQUIRED, values::boolean)?,
            member: MemberConfig::read(raw)?,
            stores: StoreConfig {
                metastore: raw.read(&set::METASTORE, str::parse)?,
                objects: raw.read(&set::OBJECT_STORE, str::parse)?,
            },
            objects_from: raw.read(&set::OBJECT_STORE_FROM, values::maybe_store)?,
            object_cache: cache(raw)?,
            keeps_adopted: raw.read(&set::OBJECT_KEEP_ADOPTED, values::boolean)?,
            lacks_metadata: false,
            read_only: raw.read(&set::READ_ONLY, values::boolean)?,
            backup_every: raw.read(&set::BACKUP_EVERY, values::maybe_interval)?,
            backup_keep: raw.read(&set::BACKUP_KEEP, values::some)?,
            record_store: raw.read(&set::RECORD_STORE, values::record_store)?,
            record_reader: raw.read(&set::RECORD_READER, values::maybe_store)?,
            outbound_hosts: raw.read(&set::OUTBOUND_HOSTS, str::parse)?,
            outbound_brokers: raw.read(&set::OUTBOUND_BROKERS, values::words)?,
            hook_programs: raw.read(&set::HOOKS_PROGRAMS, values::maybe_path)?,
            private_directories: raw.read(&set::PERSONAL_DIRECTORIES, either("private", "open"))?,
            search: SearchConfig::read(raw)?,
            cache_store: raw.read(&set::CACHE_STORE, values::cache_store)?,
            mountable: raw.read(&set::MOUNTABLE, values::words)?,
            master_key: KeySource::of(raw, &set::MASTER_KEY)?,
            public_url: raw.read(&set::PUBLIC_URL, values::maybe_url)?,
            origins: raw.read(&set::CORS_ORIGINS, values::origins)?,
            provider: provider(raw)?,
            disk_reserve_bytes: raw.read(&set::DISK_RESERVE, values::bytes)?,
            memory: MemoryConfig {
                metastore_bytes: raw.read(&set::MEMORY_METASTORE, values::bytes)?,
                metadata_bytes: raw.read(&set::MEMORY_METADATA, values::bytes)?,
                content_bytes: raw.read(&set::MEMORY_CONTENT, values::bytes)?,
            },
            content: ContentConfig {
                hash: raw.read(&set::CONTENT_HASH, values::hash)?,
                inline_bytes_max: raw.read(&set::CONTENT_INLINE_MAX, values::inline_bytes)?,
            },
            handles: HandleConfig {
                draft_bytes_max: raw.read(&set::HANDLES_DRAFT_MAX, values::memory)?,
                draft_age_max: raw.read(&set::HANDLES_DRAFT_AGE_MAX, values::some_time)?,
            },
            feeds_max: raw.read(&set::FEEDS_MAX, values::some)?,
            rate: rate(raw)?,
            retention_every: raw.read(&set::RETENTION_EVERY, values::interval)?,
            mount: mount(raw)?,
            mount_shares_locks: raw.read(&set::MOUNT_LOCKS, either("zone", "mount"))?,
            log: LogConfig {
                levels: raw.read(&set::LOG_LEVEL, values::log_levels)?,
                format: raw.read(&set::LOG_FORMAT, values::log_format)?,
            },
            observing: ObservingConfig::read(raw)?,
            shutdown_deadline: raw.read(&set::SHUTDOWN_DEADLINE, values::duration)?,
        })
    }

    /// The defaults with `settings` over them, by name: for tests and for programs that
    /// embed a node.
    ///
    /// ```
    /// # fn main() -> nexus_kernel::Result<()> {
    /// let config = nexus_node::Config::with([("data", "/srv/nexus"), ("listen", "127.0.0.1:0")])?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new), and for a name that is no setting.
    pub fn with<'a>(settings: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Self> {
        let mut raw = RawConfig::default();
        for (name, value) in settings {
            raw.set(name, value, "the program")?;
        }
        Self::new(&raw)
    }
}

fn tls(raw: &RawConfig) -> Result<Option<TlsConfig>> {
    let self_made = raw.read(&set::TLS_SELF_MADE, values::boolean)?;
    let certificate = raw.read(&set::TLS_CERTIFICATE, values::maybe_path)?;
    match (certificate, raw.read(&set::TLS_KEY, values::maybe_path)?) {
        (Some(certificate), Some(key)) => Ok(Some(TlsConfig::Files { certificate, key })),
        (None, None) => Ok(self_made.then_some(TlsConfig::SelfMade)),
        _ => Err(Error::invalid(
            "TLS from files takes two settings; give tls.certificate and tls.key",
        )),
    }
}

fn sandboxes(raw: &RawConfig) -> Result<Option<SandboxConfig>> {
    let named = raw.read(&set::SANDBOXES_HIDDEN, values::words)?;
    let hidden = named.into_iter().map(PathBuf::from);
    let hidden = hidden.chain(raw.file.clone()).collect();
    let least = raw.read(&set::SANDBOXES_FOR, values::least_rights)?;
    Ok(least.map(|least| SandboxConfig { least, hidden }))
}

fn cache(raw: &RawConfig) -> Result<CacheConfig> {
    let (folder, bytes_max) = raw.read(&set::OBJECT_CACHE, values::cache)?;
    Ok(CacheConfig {
        folder,
        bytes_max,
        acknowledges: !raw.read(&set::OBJECT_DURABILITY, either("remote", "journal"))?,
        adopts: raw.read(&set::OBJECT_ADOPT, values::boolean)?,
    })
}

fn provider(raw: &RawConfig) -> Result<Option<ProviderConfig>> {
    let given = |setting| Some(raw.text(setting).0.to_owned()).filter(|text| !text.is_empty());
    let url = raw.read(&set::PUBLIC_URL, values::maybe_url)?;
    match (given(&set::OIDC_ISSUER), given(&set::OIDC_CLIENT_ID), url) {
        (None, None, _) => Ok(None),
        (Some(issuer), Some(client_id), Some(url)) => Ok(Some(ProviderConfig {
            issuer,
            client_id,
            client_secret: KeySource::of(raw, &set::OIDC_CLIENT_SECRET)?,
            redirect_uri: format!("{url}/auth/callback"),
            audience: given(&set::OIDC_AUDIENCE),
        })),
        _ => Err(Error::invalid(
            "signing in by OpenID Connect takes three settings; give oidc.issuer, oidc.client_id and public_url",
        )),
    }
}

fn rate(raw: &RawConfig) -> Result<Option<Rate>> {
    let rate = Rate {
        per_second: raw.read(&set::REQUESTS_PER_SECOND, values::count)?,
        burst: raw.read(&set::REQUESTS_BURST, values::some)?,
    };
    Ok((rate.per_second > 0).then_some(rate))
}

fn mount(raw: &RawConfig) -> Result<Option<MountConfig>> {
    let directory = raw.read(&set::MOUNT_DIRECTORY, values::maybe_path)?;
    // What is wrong is said also where nothing is mounted.
    let mount = MountConfig::new(raw, PathBuf::new())?;
    Ok(directory.map(|directory| MountConfig { directory, ..mount }))
}

/// Without TLS, keys would cross the network in the clear: that takes a decision.
fn check_listen(listen: SocketAddr, allow_remote: bool) -> Result<()> {
    if allow_remote || listen.ip().is_loopback() {
        return Ok(());
    }
    let local = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), listen.port());
    Err(Error::invalid(format!(
        "this address can be reached from other machines, and keys and files would cross the \
         network unencrypted; listen on {local}, say --tls, or say --allow-remote if the network is \
         trusted or a TLS proxy stands in front"
    ))
    .with("listen", listen))
}

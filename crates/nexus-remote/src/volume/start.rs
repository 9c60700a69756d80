//! Creates a [`RemoteVolume`]: for a zone, for a zone that is mounted in it, or for a program.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nexus_client::{Client, PrincipalKind, Rights};
use nexus_fuse_engine::{Caller, MountedVolume};
use nexus_kernel::{Durability, Result, Revision};
use nexus_service_api::Clock;
use nexus_types::Ino;

use super::{RemoteVolume, latest};
use crate::content_cache::ContentCache;
use crate::leases::Leases;
use crate::locks::Locks;
use crate::open_files::OpenFiles;
use crate::read_ahead::Prefetching;
use crate::shared::Shared;
use crate::unsynced::Unsynced;

/// The number of mounted zones that this process has opened.
static ENTERED: AtomicU64 = AtomicU64::new(0);

/// Options for accessing a zone on a remote node.
#[derive(Clone)]
pub struct Options {
    /// How long a call is retried before it fails.
    pub patience: Duration,
    /// The durability with which changes and flushed writes are acknowledged. With relaxed
    /// durability, a node that crashes may lose them, which a later sync reports.
    pub durability: Durability,
    /// The source of the current time.
    pub clock: Arc<dyn Clock>,
    /// Identifies this volume's changes in the operation log. No other client may use the same id.
    pub request_id: String,
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("patience", &self.patience)
            .field("durability", &self.durability)
            .field("request_id", &self.request_id)
            .finish_non_exhaustive()
    }
}

impl RemoteVolume {
    /// Creates a volume for the client's zone. The client must send the same request id with every
    /// call.
    ///
    /// # Errors
    ///
    /// Returns `Unauthenticated` if the node rejects the key, and `Unavailable` if the node cannot
    /// be reached.
    pub async fn start(mut client: Client, mut options: Options) -> Result<Self> {
        if client.may_be_renumbered().await? {
            (client, options.request_id) = client.numbered(&options.request_id).await?;
        }
        let outermost = (client.clone(), options.request_id.clone());
        Self::start_within(outermost, client, options, None).await
    }

    async fn start_within(
        outermost: (Client, String),
        client: Client,
        options: Options,
        top: Option<Ino>,
    ) -> Result<Self> {
        let who = client.whoami().await?;
        let inodes = client.inodes(options.durability);
        let top = match top {
            // Such a key may be one that proposes.
            None if who.rights == Rights::ReadOnly => {
                Ino(inodes.attributes(Ino::ROOT.0, &latest()).await?.ino)
            }
            top => top.unwrap_or(Ino::ROOT),
        };
        let open = OpenFiles::start(inodes.clone());
        let locks = Locks::start(inodes.clone(), Arc::clone(&open)).await?;
        let began = match options.durability {
            Durability::Relaxed => client.revision().await?,
            Durability::Sync => Revision::ZERO,
        };
        let unsynced = Unsynced::new(client.clone(), locks.clone(), options.patience, began);
        let shared = Arc::new(Shared {
            patience: options.patience,
            durability: options.durability,
            open,
            leases: Leases::start(inodes.clone()),
            prefetching: Prefetching::default(),
            contents: OnceLock::new(),
            locks,
            unsynced,
            outermost,
            client: client.clone(),
            clock: options.clock,
            request_id: options.request_id,
            actor: match who.kind {
                // The node itself is an ordinary user in the zones that it has mounted.
                PrincipalKind::System => format!("user:{}", who.id),
                kind => format!("{}:{}", kind.as_str(), who.id),
            },
        });
        Ok(Self {
            client,
            inodes: shared.unsynced.watching(inodes),
            caller: Caller::default(),
            top,
            shared,
        })
    }

    /// Keeps the contents of the files that are read in a cache on the local disk. The node still
    /// decides each open. A volume keeps the first cache that it is given.
    pub fn cache_contents_in(&self, cache: Arc<ContentCache>) {
        self.shared.contents.get_or_init(|| cache);
    }

    /// Opens the zone that is mounted on the inode `point` of the client's zone.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the caller may not enter, and `Unavailable` if the zone does
    /// not answer.
    pub async fn start_mounted(
        client: &Client,
        options: Options,
        point: Ino,
    ) -> Result<MountedVolume> {
        let outermost = (client.clone(), options.request_id.clone());
        let (volume, top) = Self::start_below(outermost, client, options, point).await?;
        let volume = Arc::new(volume);
        Ok(MountedVolume { volume, top })
    }

    /// Opens a zone that is mounted in this one. Returns it with the inode of the mounted directory.
    pub(crate) async fn enter_remote(&self, point: Ino) -> Result<(Self, Ino)> {
        let options = Options {
            patience: self.shared.patience,
            durability: self.shared.durability,
            clock: Arc::clone(&self.shared.clock),
            request_id: self.shared.request_id.clone(),
        };
        let outermost = self.shared.outermost.clone();
        let (volume, top) =
            Self::start_below(outermost, &self.shared.client, options, point).await?;
        if nexus_client::numbering_of(&volume.shared.request_id) > Some(0) {
            // This fails if it is this zone that was replaced, so that `point` means something else.
            self.shared.client.revision().await?;
        }
        if let Some(cache) = self.shared.contents.get() {
            volume.cache_contents_in(Arc::clone(cache));
        }
        Ok((volume, top))
    }

    async fn start_below(
        outermost: (Client, String),
        client: &Client,
        mut options: Options,
        point: Ino,
    ) -> Result<(Self, Ino)> {
        // Two mounts can lead to the same files, and each must hear of the other's changes.
        let mount = options.request_id.split('.').next().unwrap_or_default();
        let id = format!("{mount}.{}", ENTERED.fetch_add(1, Ordering::Relaxed));
        let (client, id) = client.through_mount(point.0).numbered(&id).await?;
        options.request_id = id;
        let top = Ino(client.stat("/", latest()).await?.ino);
        Ok((
            Self::start_within(outermost, client, options, Some(top)).await?,
            top,
        ))
    }

    /// Returns the same volume with its changes attributed to `caller`.
    pub(crate) fn for_caller(&self, caller: &Caller) -> Self {
        let (session, program) = (caller.session.as_deref(), caller.program.as_deref());
        let client = self.client.acting_for(session, program);
        let inodes = client.inodes(self.shared.durability);
        Self {
            inodes: self.shared.unsynced.watching(inodes),
            client,
            caller: caller.clone(),
            top: self.top,
            shared: Arc::clone(&self.shared),
        }
    }
}

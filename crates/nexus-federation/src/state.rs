//! [`Federation`]: the mounts, references and peers of one zone, kept in memory.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use nexus_api::PLUGIN_PROGRAM;
use nexus_fs::{Ino, Session, Zone};
use nexus_kernel::{Error, Mount, Result, VfsRouter};
use nexus_macros::compile_once;
use nexus_service_api::{Clock, Context, Entropy, Expect, KeyService, PrincipalKind, Settings};
use nexus_services::identity::KeyParts;
use nexus_services::register::{Register, Registered};
use nexus_services::sharing::Shares;
use nexus_services::vault::{StoredSecret, Vault};
use parking_lot::{Mutex, RwLock};

use crate::incarnations::{Incarnation, SETTING};
use crate::mounts::accounts::Accounts;
use crate::mounts::rules::Inheritance;
use crate::mounts::topology::Topology;
use crate::proposals::state::Proposals;
use crate::records::{
    Address, MountRecord, PeerKey, PeerRecord, Reference, ReferenceKind, RootRecord, Target,
};
use crate::sites::group::Group;
use crate::sites::runtime::Sites;
use crate::transactions::hold::{CurrentCut, HeldStates};

/// Creates an empty routing table, for a composed root.
pub type NewRouter = fn() -> Arc<dyn VfsRouter>;

/// The purpose that the secret of a peer is encrypted for.
const PEER_SECRET: &str = "peer";

/// The state that one zone needs to take part in a tree of zones.
#[derive(nexus_macros::SendSync)]
pub struct Federation {
    pub(crate) name: String,
    /// The name of this site, if it joined the zone as a replica.
    pub(crate) joined_as: Option<String>,
    /// If the zone's Raft group spans sites, whether this site leads it.
    pub(crate) leads_sites: Option<bool>,
    pub(crate) is_confined: bool,
    /// Whether this is a follower's copy of the zone.
    pub(crate) is_read_only: bool,
    /// Whether the node was restored as a copy, which has no contact with sites and peers.
    pub(crate) is_copy: bool,
    /// Where the zone is open, and its incarnation there once that has been used.
    pub(crate) place: String,
    pub(crate) incarnation: tokio::sync::Mutex<Option<Incarnation>>,
    pub(crate) zone: Zone,
    pub(crate) shares: Arc<Shares>,
    pub(crate) keys: Arc<dyn KeyService>,
    pub(crate) clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    pub(crate) mounts: Register<MountRecord>,
    pub(crate) references: Register<Reference>,
    pub(crate) peers: Register<PeerRecord>,
    pub(crate) peer_keys: Register<PeerKey>,
    pub(crate) roots: Register<RootRecord>,
    pub(crate) location: Register<Address>,
    pub(crate) inheritance: Inheritance,
    pub(crate) accounts: Accounts,
    pub(crate) proposals: Proposals,
    pub(crate) sites: Sites,
    /// Encrypts the secrets of peers. Without it, they are stored as they are.
    vault: Option<Arc<Vault>>,
    new_router: NewRouter,
    /// The composed roots, by actor. The target of each entry is the name of its mount's row.
    routers: RwLock<HashMap<String, Arc<dyn VfsRouter>>>,
    /// The mounts that are being made, which the reconciler leaves alone.
    in_progress: Mutex<HashSet<u64>>,
    pub(crate) splits: AtomicUsize,
    /// Write-locked for the pause of a split. A change of a snapshot chooses its zones before it commits,
    /// so it would otherwise miss the new one.
    pub(crate) snapshot_changes: tokio::sync::RwLock<()>,
    pub(crate) cut: CurrentCut,
    pub(crate) held_states: HeldStates,
    /// Held by the one SQL query that has the rows of mounted zones in memory.
    pub(crate) sql_turn: tokio::sync::Mutex<()>,
    /// The number of operations that a move of the zone would interrupt.
    busy: AtomicUsize,
    /// Whether the references have been checked since the zone was opened.
    pub(crate) has_reconciled: AtomicBool,
    /// In the root zone, held while a mount between zones is added or a zone is destroyed.
    pub(crate) topology: Topology,
    /// Held while a peer's references or keys change.
    pub(crate) sharing: tokio::sync::Mutex<()>,
    /// Held while a peer or a composed root is added to or removed.
    pub(crate) composing: tokio::sync::Mutex<()>,
}

/// Marks a mount as being made until it is dropped.
pub(crate) struct InProgress<'a>(&'a Federation, u64);

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        self.0.in_progress.lock().remove(&self.1);
    }
}

/// Marks a zone as busy until it is dropped.
pub(crate) struct Busy<'a>(&'a AtomicUsize);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

#[compile_once]
impl Federation {
    /// Loads the state of a zone, and registers its mount points with it.
    ///
    /// # Errors
    ///
    /// `Corrupt` for an unreadable row, and any error from the zone's storage.
    pub async fn open(
        zone: Zone,
        parts: &KeyParts,
        shares: Arc<Shares>,
        keys: Arc<dyn KeyService>,
        new_router: NewRouter,
    ) -> Result<Self> {
        let settings = &*parts.settings;
        let inheritance = Inheritance::open(&zone, settings).await?;
        let state = Self {
            name: parts.zone.clone(),
            joined_as: None,
            leads_sites: None,
            is_confined: false,
            is_read_only: false,
            is_copy: false,
            place: String::new(),
            incarnation: tokio::sync::Mutex::default(),
            zone,
            shares,
            keys,
            clock: Arc::clone(&parts.clock),
            entropy: Arc::clone(&parts.entropy),
            mounts: Register::open(settings).await?,
            references: Register::open(settings).await?,
            peers: Register::open(settings).await?,
            peer_keys: Register::open(settings).await?,
            roots: Register::open(settings).await?,
            location: Register::open(settings).await?,
            inheritance,
            accounts: Accounts::open(settings).await?,
            proposals: Proposals::open(settings).await?,
            sites: Sites::open(&parts.zone, settings).await?,
            vault: None,
            new_router,
            routers: RwLock::default(),
            in_progress: Mutex::default(),
            splits: AtomicUsize::new(0),
            snapshot_changes: tokio::sync::RwLock::default(),
            cut: CurrentCut::default(),
            held_states: HeldStates::default(),
            sql_turn: tokio::sync::Mutex::default(),
            busy: AtomicUsize::new(0),
            has_reconciled: AtomicBool::new(false),
            topology: Topology::default(),
            sharing: tokio::sync::Mutex::default(),
            composing: tokio::sync::Mutex::default(),
        };
        for mount in state.mounts.all().values() {
            state.protect(mount);
            mount
                .relaxed_writes
                .is_incomplete
                .store(!mount.read_only, Ordering::Release);
        }
        state.route_roots()?;
        state.apply_accounts()?;
        Ok(state)
    }

    /// Encrypts the secrets of peers with the master key of `vault`, if it has one. In a zone that
    /// `is_writable`, that includes the secrets that are already stored.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn with_vault(mut self, vault: Arc<Vault>, is_writable: bool) -> Result<Self> {
        let (system, mut has_changed) = (Context::system(), false);
        for (name, peer) in self
            .peers
            .all()
            .iter()
            .filter(|_| is_writable && vault.can_seal())
        {
            let mut peer = PeerRecord::clone(peer);
            if peer.secret.reseal(&vault, PEER_SECRET) {
                self.peers.put(&system, name, || Ok(peer)).await?;
                has_changed = true;
            }
        }
        if has_changed {
            // Earlier versions of the rows still contain the secrets in their previous form.
            let files = self.files(&system);
            files
                .erase_service_history(PeerRecord::SERVICE, true)
                .await?;
        }
        if let Some(groups) = self
            .sites
            .groups
            .as_ref()
            .filter(|_| is_writable && vault.can_seal())
        {
            for (zone, group) in groups.all().iter() {
                let mut group = Group::clone(group);
                if group.secret.reseal(&vault, PEER_SECRET) {
                    groups.put(&system, zone, || Ok(group)).await?;
                    self.files(&system)
                        .erase_service_history(Group::SERVICE, true)
                        .await?;
                }
            }
        }
        self.vault = Some(vault);
        Ok(self)
    }

    pub(crate) fn new_peer_secret(&self) -> StoredSecret {
        let secret = [self.random(), self.random()].concat();
        match &self.vault {
            Some(vault) => StoredSecret::new(vault, PEER_SECRET, &secret),
            None => StoredSecret::Plain(secret),
        }
    }

    pub(crate) fn reveal(&self, secret: &StoredSecret) -> Result<String> {
        match (secret, &self.vault) {
            (StoredSecret::Plain(secret), _) => Ok(secret.clone()),
            (sealed, Some(vault)) => sealed.open(vault, PEER_SECRET),
            (_, None) => Err(Error::unavailable(
                "the secret of the peer is encrypted; open the zone with its master key",
            )),
        }
    }

    /// Returns whether the zone's tree has a mount.
    #[must_use]
    pub fn has_mounts(&self) -> bool {
        !self.zone.mount_points().is_empty()
    }

    /// Returns whether a mount, a backup, or a split from or into this zone, is in progress. Moving the zone
    /// now is safe, but makes that operation fail.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.busy.load(Ordering::Acquire) > 0
            || self.topology.is_locked()
            || !self.held_states.is_empty()
    }

    pub(crate) fn mark_busy(&self) -> Busy<'_> {
        self.busy.fetch_add(1, Ordering::AcqRel);
        Busy(&self.busy)
    }

    /// Returns the names of the zones that this zone mounts, or is about to mount.
    pub(crate) fn mounted_zones(&self, also_in_roots: bool) -> HashSet<String> {
        let counts = |mount: &MountRecord| match mount.root {
            None => !mount.is_ended && self.leads_on(mount),
            Some(_) => {
                also_in_roots && (self.is_in_progress(mount.ino) || self.mount(mount.ino).is_some())
            }
        };
        let mounts = self.mounts.all();
        let names = mounts.values().filter_map(|mount| match &mount.target {
            Target::Zone(name) if counts(mount) => Some(name.clone()),
            _ => None,
        });
        names.collect()
    }

    pub(crate) fn is_splitting(&self) -> bool {
        self.splits.load(Ordering::Acquire) > 0
    }

    /// Returns the mount on an inode, unless it has ended.
    pub(crate) fn mount(&self, ino: u64) -> Option<Arc<MountRecord>> {
        let mount = self.mounts.get(&ino.to_string());
        mount.filter(|mount| !mount.is_ended)
    }

    /// Returns the mount that holds a reference, even if it has ended.
    pub(crate) fn mount_with(&self, reference: &str) -> Option<Arc<MountRecord>> {
        let mounts = self.mounts.all();
        mounts
            .values()
            .find(|mount| mount.reference == reference)
            .cloned()
    }

    pub(crate) fn begin(&self, ino: u64) -> InProgress<'_> {
        self.in_progress.lock().insert(ino);
        InProgress(self, ino)
    }

    pub(crate) fn is_in_progress(&self, ino: u64) -> bool {
        self.in_progress.lock().contains(&ino)
    }

    pub(crate) async fn add_mount(&self, who: &Context, mount: MountRecord) -> Result<()> {
        let name = mount.ino.to_string();
        let stored = self.mounts.put(who, &name, || Ok(mount)).await?;
        self.protect(&stored);
        Ok(())
    }

    /// Changes a mount's row if it still exists.
    pub(crate) async fn change_mount(
        &self,
        who: &Context,
        ino: u64,
        change: impl FnOnce(&mut MountRecord) + Send,
    ) -> Result<()> {
        let name = ino.to_string();
        let changed = || {
            let mut mount = self.mounts.get(&name).map(Arc::unwrap_or_clone);
            if let Some(mount) = &mut mount {
                change(mount);
            }
            Ok(vec![(name.clone(), mount.map(Arc::new))])
        };
        let stored = self.mounts.change_all(who, changed).await;
        if let Some(mount) = self.mounts.get(&name) {
            self.protect(&mount);
            if mount.root.is_some() {
                self.route_roots()?;
            }
        }
        stored
    }

    pub(crate) async fn remove_mount(&self, who: &Context, ino: u64) -> Result<()> {
        self.zone.mount_points().remove(ino);
        self.mounts.remove(who, &ino.to_string()).await
    }

    fn protect(&self, mount: &MountRecord) {
        if let Some(split) = mount.split {
            self.zone
                .mount_points()
                .insert_split(split.former, mount.ino);
        }
        match mount.is_ended || mount.root.is_some() {
            true => self.zone.mount_points().remove(mount.ino),
            false if mount.is_subzone() => self.zone.mount_points().insert_subzone(mount.ino),
            false => self.zone.mount_points().insert(mount.ino),
        }
    }

    /// Builds the routing tables of all composed roots from the rows.
    pub(crate) fn route_roots(&self) -> Result<()> {
        let mut current = self.routers.write();
        let actors = self.roots.all();
        let routers = actors
            .keys()
            .map(|actor| (actor.clone(), (self.new_router)()));
        let routers: HashMap<_, _> = routers.collect();
        for (name, mount) in self.mounts.all().iter() {
            let entry = mount.root.as_ref().filter(|_| !mount.is_ended);
            if let Some((entry, router)) = entry.and_then(|it| Some((it, routers.get(&it.actor)?)))
            {
                router.add(Mount {
                    point: entry.path.clone(),
                    target: name.clone(),
                    read_only: mount.read_only,
                })?;
            }
        }
        *current = routers;
        Ok(())
    }

    /// Returns the composed root of a caller, or of the principal that delegated to it.
    pub(crate) fn root_of(&self, who: &Context) -> Option<Arc<dyn VfsRouter>> {
        let (routers, who) = (self.routers.read(), &*who.principal);
        if routers.is_empty() || who.rights == nexus_api::Rights::Admin {
            return None;
        }
        let delegation = self.keys.delegation(who);
        let delegator = delegation.iter().map(|chain| chain.from.actor());
        let agents = delegation.iter().flat_map(|chain| &chain.agents);
        let mut actors = delegator
            .chain(agents.map(|agent| format!("agent:{agent}")))
            .chain([who.actor()]);
        actors.find_map(|actor| routers.get(&actor).cloned())
    }

    /// Ends a reference. Its guests are refused at once, even if the row cannot be removed.
    pub(crate) async fn remove_reference(&self, who: &Context, id: &str) -> Result<()> {
        self.remove_subfork(id).await?;
        let Some(reference) = self.references.get(id) else {
            return Ok(());
        };
        reference.revocation.revoke();
        self.references.remove(who, id).await
    }

    /// Returns the current path of an inode, or `None` if it is not in the tree.
    pub(crate) async fn path_of(&self, ino: u64) -> Result<Option<String>> {
        if ino == Ino::ROOT.0 {
            return Ok(Some("/".to_owned()));
        }
        Ok(self.zone.places().way_to(ino).await?.map(|(path, _)| path))
    }

    /// Returns the current path of a directory that is mounted elsewhere.
    pub(crate) async fn mounted_directory(&self, ino: u64) -> Result<String> {
        self.path_of(ino).await?.ok_or_else(|| {
            Error::not_found(
                "the mounted directory was removed in its own zone; restore it there, or unmount it",
            )
            .with("path", "/")
        })
    }

    /// Returns 128 random bits in hexadecimal.
    pub(crate) fn random(&self) -> String {
        format!("{:032x}", self.entropy.id())
    }

    /// Returns a random number other than 0.
    pub(crate) fn random_number(&self) -> u64 {
        (self.entropy.id() as u64).max(1)
    }

    pub(crate) fn files(&self, who: &Context) -> Session {
        session(&self.zone, who.clone())
    }
}

/// Returns a `Session` on `zone` for the principal of `context`.
#[must_use]
pub fn session(zone: &Zone, context: Context) -> Session {
    let who = &context.principal;
    // The command of a workflow's `run` step uses a key delegated to the agent `workflow`. Its
    // principal id is `workflow~` followed by the key's id, after `@HOME/` if it is a guest.
    let is_command = who.kind == PrincipalKind::Agent
        && who.id.split('/').any(|name| name.starts_with("workflow~"));
    // The other steps come this way when they cross a mount.
    let run = context.session.as_deref();
    let is_step = run.is_some_and(|run| run.starts_with("workflow:"));
    // So do the changes of a plugin's command, which a link must not lead out of its grant.
    let program = context.program.as_deref();
    let is_plugin = program.is_some_and(|it| it.starts_with(PLUGIN_PROGRAM));
    let files = zone.session(context);
    if is_command || is_step || is_plugin {
        files.distrusting_links()
    } else {
        files
    }
}

/// Removes the references and peer keys of a restored zone that are no longer valid in the zone
/// that it replaces, so that a restore does not revive a revoked share or a used invitation. The zone
/// also keeps its incarnation, so that peers do not mistake it for a twin.
///
/// # Errors
///
/// Any error from the storage of either zone.
#[compile_once]
pub async fn keep_revocations(replaced: &dyn Settings, restored: &dyn Settings) -> Result<()> {
    let system = Context::system();
    if let Some(own) = replaced.get(SETTING).await? {
        restored.put(SETTING, Some(own.value), Expect::Any).await?;
    }
    let valid = Register::<Reference>::open(replaced).await?;
    let references = Register::<Reference>::open(restored).await?;
    for (id, reference) in references.all().iter() {
        match valid.get(id) {
            None => references.remove(&system, id).await?,
            Some(now) if matches!(reference.kind, ReferenceKind::Invited(_)) => {
                references
                    .put(&system, id, || Ok(Arc::unwrap_or_clone(now)))
                    .await?;
            }
            Some(_) => {}
        }
    }
    let valid = Register::<PeerKey>::open(replaced).await?.all();
    let keys = Register::<PeerKey>::open(restored).await?;
    for name in keys.all().keys().filter(|name| !valid.contains_key(*name)) {
        keys.remove(&system, name).await?;
    }
    for (name, key) in valid.iter() {
        keys.put(&system, name, || Ok(PeerKey::clone(key))).await?;
    }
    Ok(())
}

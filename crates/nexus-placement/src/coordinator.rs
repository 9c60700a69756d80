//! [`Coordinator`], which owns the placement table for one term of the root zone.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use futures::future::join_all;
use nexus_kernel::{Metastore, Result, Txn};
use nexus_macros::compile_once;
use nexus_services::task::run_to_completion;
use nexus_services::zones::ListedZone;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::nodes::{NodeId, Nodes, Order, Usage};
use crate::planner::{Planner, Policy, Replicas, Zone};
use crate::rows;
use crate::table::{Assignment, Changes, Closed, Entry, RootFacts, Table, Version};

mod heartbeats;
mod moving;
mod rounds;
mod status;
mod steps;

use heartbeats::{Contact, Measured};
pub use status::Counts;
use steps::{Progress, RELEASE_WITHIN};

const EPOCHS_SKIPPED: u64 = 1_000_000;

/// One term in which a node leads the root zone.
pub struct Term {
    /// The node.
    pub node: NodeId,
    /// A number that is greater than that of every earlier term.
    pub number: u64,
    /// The root zone's metastore, which refuses commits once the term has ended.
    pub rows: Arc<dyn Metastore>,
    /// What the nodes are told about the root zone.
    pub root: RootFacts,
    /// Returns the zones that the root zone lists.
    pub listed: Box<dyn Fn() -> Vec<Arc<ListedZone>> + Send + Sync>,
}

/// Assigns zones to nodes. It does its background work while [`run`](Self::run) is polled.
#[derive(nexus_macros::SendSync)]
pub struct Coordinator {
    term: Term,
    nodes: Arc<dyn Nodes>,
    policy: Policy,
    table: watch::Sender<Table>,
    /// Held from deciding on a change until it is in the table.
    writing: Arc<tokio::sync::Mutex<()>>,
    /// Held until the nodes know of a change to the list, because it may include another caller's.
    relisting: tokio::sync::Mutex<()>,
    contacts: watch::Sender<BTreeMap<NodeId, Contact>>,
    /// The sizes and request rates of the open zones, by id.
    measured: Mutex<HashMap<String, Measured>>,
    /// The running and recent steps, by zone id.
    progress: Mutex<HashMap<String, Progress>>,
    /// The leaders that requests are waiting for, and until when, by zone id.
    called: Mutex<HashMap<String, (NodeId, Instant)>>,
    /// The guards of [`keep_here`](Self::keep_here), by zone id.
    kept: Mutex<HashMap<String, Weak<()>>>,
    /// Starts the next round of planning.
    stirred: Notify,
}

#[compile_once]
impl Coordinator {
    /// Loads the table, and gives it to this node.
    ///
    /// # Errors
    ///
    /// Any error from the root zone's metastore.
    pub async fn open(term: Term, nodes: Arc<dyn Nodes>, policy: Policy) -> Result<Arc<Self>> {
        let (mut stored, mut table) = (rows::load(&*term.rows).await?, Table::default());
        (table.version.term, table.root) = (term.number, term.root.clone());
        let entries = (term.listed)()
            .into_iter()
            .filter(|it| !it.destroyed)
            .map(|zone| {
                let (at, zone) = (
                    stored.remove(&zone.id).unwrap_or_default(),
                    Arc::unwrap_or_clone(zone),
                );
                let leader = if at.is_placed() { at.leader } else { term.node };
                (
                    zone.id.clone(),
                    Some(Entry {
                        zone,
                        at: Assignment { leader, ..at },
                    }),
                )
            });
        table.change(entries.collect());
        let coordinator = Arc::new(Self {
            term,
            nodes,
            policy,
            table: watch::Sender::new(table),
            writing: Arc::default(),
            relisting: tokio::sync::Mutex::default(),
            contacts: watch::Sender::default(),
            measured: Mutex::default(),
            progress: Mutex::default(),
            called: Mutex::default(),
            kept: Mutex::default(),
            stirred: Notify::new(),
        });
        coordinator
            .change(|_| stored.into_keys().map(|id| (id, None)).collect())
            .await?;
        if coordinator.nodes.is_placed() {
            // The previous term may have ended just after it changed the holder of a zone.
            coordinator
                .change(|table| coordinator.differences(table))
                .await?;
            coordinator.begin_placement().await?;
            coordinator
                .change(|table| coordinator.without_lost_members(table))
                .await?;
        }
        let whole = coordinator.table.borrow().since(Version::default());
        coordinator.nodes.sync(coordinator.term.node, whole).await?;
        Ok(coordinator)
    }

    /// Brings the table in line with the list of zones. When this returns, the leaders of the
    /// changed zones know of the change, unless they are down.
    ///
    /// # Errors
    ///
    /// Any error from the root zone's metastore.
    pub async fn relist(self: Arc<Self>) -> Result<()> {
        let relisting = self.relisting.lock().await;
        let (mut concerned, mut removed) = (vec![self.term.node], Vec::new());
        let changed = self.change(|table| {
            let changes = self.differences(table);
            for (id, entry) in &changes {
                match entry {
                    Some(entry) => concerned.extend(&entry.at.holders),
                    None => removed.extend(table.get(id).map(|old| (old.at.leader, id.clone()))),
                }
            }
            changes
        });
        changed.await?;
        self.until_told(&concerned).await;
        drop(relisting);
        // A leader that misses this closes the zone when it receives the table.
        let close = Order::Release {
            successor: None,
            is_optional: false,
        };
        let closing = removed
            .iter()
            .map(|(node, id)| timeout(RELEASE_WITHIN, self.nodes.order(*node, id, close.clone())));
        join_all(Vec::from_iter(closing)).await;
        Ok(())
    }

    /// Returns whether `node` may open a zone now, and records that the zone is open.
    ///
    /// # Errors
    ///
    /// Any error from the root zone's metastore.
    pub async fn note_opening(self: Arc<Self>, node: NodeId, id: &str) -> Result<bool> {
        let opens = |at: &mut Assignment| {
            at.closed = None;
            at.leader == node
                && !self.is_handing_over(id)
                && (node == self.term.node || !self.is_kept(id))
        };
        Ok(self.edit(id, opens).await?.is_some())
    }

    /// Records that `node` has closed an idle zone.
    ///
    /// # Errors
    ///
    /// Any error from the root zone's metastore.
    pub async fn note_closed(
        self: Arc<Self>,
        node: NodeId,
        id: &str,
        closed: Closed,
    ) -> Result<()> {
        let usage = self.measured.lock().remove(id).map(|it| it.usage);
        let closes = |at: &mut Assignment| {
            (at.closed, at.bytes) = (Some(closed), usage.map_or(at.bytes, |it| it.bytes));
            at.leader == node
        };
        self.edit(id, closes).await.map(drop)
    }
}

impl Coordinator {
    /// Returns the version of the table.
    #[must_use]
    pub fn version(&self) -> Version {
        self.table.borrow().version
    }

    /// Returns the revision of a zone, if it was closed as idle and has not been opened since.
    #[must_use]
    pub fn closed_at(&self, id: &str) -> Option<u64> {
        self.table.borrow().get(id)?.at.closed.as_ref()?.revision
    }

    /// Returns the size of a zone at its leader's last report, if the zone is open.
    #[must_use]
    pub fn usage(&self, id: &str) -> Option<Usage> {
        self.measured.lock().get(id).map(|it| it.usage)
    }

    /// Returns the entries that differ from the list of zones. New zones get their nodes here.
    fn differences(&self, table: &Table) -> Changes {
        let (listed, mut changes) = ((self.term.listed)(), Changes::new());
        let live = listed.iter().filter(|zone| !zone.destroyed);
        let live: HashMap<_, _> = live.map(|zone| (&zone.id, &**zone)).collect();
        let gone = table.entries().filter(|it| !live.contains_key(&it.zone.id));
        changes.extend(gone.map(|it| (it.zone.id.clone(), None)));
        // New zones share one planner, so that each counts towards the load that the next one sees.
        let mut planner = None;
        for (id, zone) in live {
            let is_same = |old: &ListedZone| {
                (&old.name, &old.description, old.quota, old.unfinished)
                    == (&zone.name, &zone.description, zone.quota, zone.unfinished)
                    && old.storage_quota == zone.storage_quota
                    && old.site == zone.site
                    && (old.is_frozen, old.numbering) == (zone.is_frozen, zone.numbering)
                    && old.is_site_removed == zone.is_site_removed
                    && (old.holder, old.is_confined) == (zone.holder, zone.is_confined)
            };
            let holder = zone.holder.map(|it| it.node);
            let is_due = |at: &Assignment| at.is_held.then_some(at.leader) != holder;
            let at = match table.get(id) {
                Some(old) if is_same(&old.zone) && !is_due(&old.at) => continue,
                old if let Some(leader) = holder => {
                    let epoch = old.map_or(0, |it| it.at.epoch);
                    let mut at = Assignment {
                        epoch,
                        leader,
                        is_held: true,
                        ..Assignment::default()
                    };
                    at.settle_on([leader].into());
                    at
                }
                // A restored zone takes over the pin of the one that it replaces.
                Some(old) => Assignment {
                    pinned: table.find(&zone.name).unwrap_or(old).at.pinned.clone(),
                    is_held: false,
                    ..old.at.clone()
                },
                None => self.assign_new(planner.get_or_insert_with(|| self.survey(table).0), zone),
            };
            changes.insert(
                id.clone(),
                Some(Entry {
                    zone: zone.clone(),
                    at,
                }),
            );
        }
        changes
    }

    fn assign_new(&self, planner: &mut Planner, zone: &ListedZone) -> Assignment {
        let mut entry = Entry {
            zone: zone.clone(),
            at: Assignment::default(),
        };
        if !self.nodes.is_placed() {
            return Assignment {
                leader: self.term.node,
                ..entry.at
            };
        }
        let new = Zone::of(&entry);
        // The stores of a restore were filled on this node.
        let nodes = planner.place_new(&new, self.term.node, zone.is_staged());
        entry.at.leader = nodes[0];
        entry.at.settle_on(nodes.into_iter().collect());
        entry.at
    }

    /// Gives each zone that has none an assignment of its own, at the nodes that it is on.
    async fn begin_placement(self: &Arc<Self>) -> Result<()> {
        let members = self.nodes.begin_placement().await?;
        let place = |mut entry: Entry| {
            entry.at.former_replicas = members.len();
            entry.at.settle_on(members.iter().copied().collect());
            (entry.zone.id.clone(), Some(entry))
        };
        self.change(|table| {
            table
                .entries()
                .filter(|it| !it.at.is_placed())
                .cloned()
                .map(place)
                .collect()
        })
        .await
    }

    /// Takes former members out of the assignments. Only the recovery of a whole cluster leaves any,
    /// and it makes this node the sole voter of each zone that it has.
    fn without_lost_members(&self, table: &Table) -> Changes {
        let nodes = self.node_states();
        let has_replicas = self.policy.replicas != Replicas::InDatabase;
        let stale = table
            .entries()
            .filter(|it| !it.at.is_held)
            .filter(|it| has_replicas && it.at.holders.iter().any(|id| !nodes.contains_key(id)));
        let corrected = stale.cloned().map(|mut entry| {
            let at = &mut entry.at;
            at.replicas.retain(|id| nodes.contains_key(id));
            at.holders.retain(|id| nodes.contains_key(id));
            if !at.replicas.contains(&at.leader) {
                at.leader = at.replicas.first().copied().unwrap_or(self.term.node);
            }
            at.replicas.insert(at.leader);
            at.holders.insert(at.leader);
            // The zone may have seen changes that this copy of the root zone lacks.
            at.epoch += EPOCHS_SKIPPED;
            (entry.zone.id.clone(), Some(entry))
        });
        corrected.collect()
    }

    /// Returns a planner for the present state, and the zones that it counts.
    fn survey<'a>(&self, table: &'a Table) -> (Planner, Vec<Zone<'a>>) {
        let (nodes, replicas) = (self.node_states(), self.replicas());
        let (measured, mut called) = (self.measured.lock(), self.called.lock());
        called.retain(|_, (_, until)| *until > Instant::now());
        let zones = table.entries().map(|entry| {
            let mut zone = Zone::of(entry);
            zone.called_to = called.get(&entry.zone.id).map(|(node, _)| *node);
            if self.is_kept(&entry.zone.id) {
                zone.called_to = Some(self.term.node);
            }
            if let Some(now) = measured.get(&entry.zone.id) {
                (zone.bytes, zone.rate, zone.is_busy) =
                    (now.usage.bytes, now.rate(), now.usage.is_busy);
            }
            zone
        });
        let zones = Vec::from_iter(zones);
        let root = (self.term.node, measured.get("").map_or(0, Measured::rate));
        (Planner::new(nodes, replicas, &zones, root), zones)
    }

    /// Changes one assignment, and returns the result, unless the zone is gone or `edit` returns false.
    async fn edit(
        self: &Arc<Self>,
        id: &str,
        edit: impl FnOnce(&mut Assignment) -> bool,
    ) -> Result<Option<Assignment>> {
        let mut edited = None;
        let changed = self.change(|table| {
            let (mut changes, old) = (Changes::new(), table.get(id));
            if let Some((old, mut new)) = old.zip(old.cloned())
                && edit(&mut new.at)
            {
                edited = Some(new.at.clone());
                changes.extend((old.at != new.at).then(|| (id.to_owned(), Some(new))));
            }
            changes
        });
        changed.await.map(|()| edited)
    }

    /// Stores the changes that `decide` returns, and then puts them into the table.
    async fn change(self: &Arc<Self>, decide: impl FnOnce(&Table) -> Changes) -> Result<()> {
        let turn = Arc::clone(&self.writing).lock_owned().await;
        let changes = decide(&self.table.borrow());
        if changes.is_empty() {
            return Ok(());
        }
        run_to_completion(Arc::clone(self).commit(changes, turn)).await
    }

    async fn commit(
        self: Arc<Self>,
        changes: Changes,
        _turn: tokio::sync::OwnedMutexGuard<()>,
    ) -> Result<()> {
        let mut txn = Txn::default();
        for (id, entry) in &changes {
            let new = entry.as_ref().map(|it| &it.at);
            if new.is_none() || new != self.table.borrow().get(id).map(|old| &old.at) {
                txn.ops.extend(rows::store(id, new));
            }
        }
        if !txn.ops.is_empty() {
            // It has no guards, so it cannot conflict.
            _ = self.term.rows.commit(txn).await?;
        }
        self.table.send_modify(|table| table.change(changes));
        Ok(())
    }
}

//! Commits a transaction in two steps, as one part of a transaction across zones.

use std::any::Any;
use std::sync::Arc;

use nexus_api::ZONE_MOUNT;
use nexus_kernel::{Commit, Error, Outcome, Result, Revision, Txn};
use nexus_service_api::Context;

use super::{CommitEffects, Committed, InFlightCommit, refresh_topology};
use crate::intercept::Intent;
use crate::prepared::{PREPARED_FOR, PreparedPart, Turn};
use crate::quota::Reservation;
use crate::records::{MOUNT, unreadable};
use crate::tree::{Tree, format_with_prepared};
use crate::tx::{Slot, Tx};
use crate::types::At;

/// The transaction that a part is prepared for.
pub(crate) struct Preparation<'a> {
    pub id: &'a str,
    pub decider: &'a str,
    pub turn: Turn,
}

/// What remains to be done in memory when a prepared part is applied.
struct Pending(CommitEffects, Vec<Intent>);

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Refuses the changes that cannot be part of a transaction across zones.
    pub(crate) async fn check_may_be_part(&self) -> Result<()> {
        let tree = self.tree();
        for change in &self.changes {
            if tree
                .external_of(change.parent)
                .or(tree.external_of(change.old_parent))
                .is_some()
            {
                let message = "an attached store cannot be changed atomically with another zone; change it in a request of its own";
                return Err(Error::unsupported(message)
                    .with("path", &change.path)
                    .with(ZONE_MOUNT, true));
            }
        }
        let mut unlinked = Vec::new();
        for slot in self.dentries.values().filter(|slot| slot.is_changed()) {
            let old = slot
                .base
                .filter(|(old, _)| old.kind == MOUNT || old.is_dir());
            unlinked.extend(old.map(|(old, _)| old.ino));
        }
        if unlinked.is_empty() || self.view.mounts_in(&unlinked).await?.is_empty() {
            return Ok(());
        }
        let message = "a change across zones cannot move or remove a mount point; do that in a request of its own";
        Err(Error::unsupported(message).with(ZONE_MOUNT, true))
    }
}

impl Preparation<'_> {
    /// Stores and holds a transaction. Returns its result with the revision 0, or `None` after a
    /// conflict.
    #[nexus_macros::compile_once]
    pub(super) async fn store(
        &self,
        tree: &Tree,
        txn: Txn,
        effect: CommitEffects,
        intents: Vec<Intent>,
    ) -> Result<Option<Committed>> {
        let limits = tree.metastore.limits();
        let load = effect
            .room
            .zone
            .as_ref()
            .map(Reservation::change)
            .unwrap_or_default();
        let (part, mut txn) =
            PreparedPart::of((self.id, self.decider), txn, load, limits.value_bytes_max)?;
        txn.ops.push(format_with_prepared(tree.content.algorithm()));
        limits.check_txn(&part.ending(true))?;
        let part = Arc::new(part);
        let mut pending = part.effects.lock().await;
        tree.hold(Arc::clone(&part), Arc::clone(&self.turn), PREPARED_FOR)
            .await;
        tree.prepared.drain().await;
        match tree.metastore.commit(txn).await {
            Ok(Commit::Applied(_)) => {}
            // The part may have been stored, so it is held until it is aborted.
            Err(error) if error.outcome() == Outcome::Unknown => return Err(error),
            refused => {
                tree.release(&part.rows[0], None);
                refused.map(drop)?;
                refresh_topology(&tree.view(At::Latest).await?).await?;
                return Ok(None);
            }
        }
        // Mounts must stop answering from their caches before another zone shows the change.
        if !tree.directory_leases.is_empty() {
            let (nobody, changed) = (Context::system(), effect.for_leases(false));
            tree.directory_leases.recall(&nobody, &changed).await;
        }
        let inodes = effect.inodes.iter().map(|(ino, slot)| {
            let (base, row, now) = (slot.base.clone(), slot.row, slot.now.clone());
            (*ino, Slot { base, row, now })
        });
        let committed = Committed::new(Revision::ZERO, inodes.collect());
        *pending = Some(Box::new(Pending(effect, intents)));
        Ok(Some(committed))
    }
}

#[nexus_macros::declare_send]
impl Tree {
    /// Applies and releases a part that this process has prepared.
    pub(crate) async fn apply_with_effects(
        self: &Arc<Self>,
        part: &PreparedPart,
        txn: Txn,
        effects: Box<dyn Any + Send>,
    ) -> Result<Revision> {
        let Pending(effect, intents) = *effects
            .downcast::<Pending>()
            .expect("only `store` sets the effects");
        let (answer, effect) = InFlightCommit::new(self, txn, effect).answer().await;
        drop(effect);
        let Commit::Applied(revision) = answer? else {
            return Err(unreadable("prepared part"));
        };
        self.release(&part.rows[0], Some(revision));
        if let Some(interceptor) = self.interceptor.get() {
            intents.into_iter().for_each(|done| interceptor.after(done));
        }
        Ok(revision)
    }
}

//! Commits a batch: its records, and its changes of the tree under the name of their author.

use std::collections::BTreeSet;
use std::sync::Arc;

use nexus_kernel::{Durability, Guard, KeyRange, Op, Result, Revision};
use nexus_service_api::{Context, Principal, PrincipalKind};
use nexus_tree::caller::{Caller, SITE_KEY};
use nexus_tree::records::encode;
use nexus_tree::tx::Tx;
use nexus_tree::{holds, keys};

use super::{CONFLICTS, LOG, ROWS, STATE, SUSPENDED, ZoneStore, key, position};
use crate::records::{Author, Location, Row, Version, hash_of, key_of};
use crate::store::{Batch, Pause};

#[nexus_macros::declare_send]
impl ZoneStore {
    /// The author's own site has checked the permissions, so the caller has all rights in this zone.
    pub(super) fn caller(&self, by: &Author) -> Caller {
        let (kind, id) = match by.actor.split_once(':') {
            Some(("user", id)) => (PrincipalKind::User, id),
            Some(("agent", id)) => (PrincipalKind::Agent, id),
            _ => (PrincipalKind::System, "system"),
        };
        let (key_id, zone) = (Some([SITE_KEY, &by.site].concat()), self.name.clone());
        let mut context = Context::new(Arc::new(Principal {
            kind,
            id: id.to_owned(),
            key_id,
            zone,
            ..Principal::system()
        }));
        context.session = by.session.as_deref().map(Into::into);
        context.on_behalf_of = by.on_behalf_of.as_deref().map(Into::into);
        context.program = by.program.as_deref().map(Into::into);
        Caller {
            context,
            ..Caller::system(Arc::clone(&self.tree))
        }
    }

    pub(super) async fn commit_batch(
        &self,
        batch: &Batch,
        pause: Option<Pause>,
    ) -> Result<Option<u64>> {
        let caller = self.caller(batch.by.as_ref().unwrap_or(&Author::default()));
        let mut tx = Tx::begin(&caller, 0);
        let staged = self.stage_effects(&mut tx, batch).await;
        let newest = self.tree.revision().await?;
        if batch.by.is_some() {
            if self
                .has_local_records(Revision(batch.state.scanned), newest)
                .await?
            {
                return Ok(None);
            }
            tx.add_guard(Guard::RangeEmpty(keys::log_between(
                newest,
                Revision(u64::MAX - 1),
            )));
        }
        staged?;
        self.stage_records(&mut tx, batch).await?;
        if pause.is_some() {
            tx.ignores_pause();
        }
        // The commit goes on to wait for mounts that cache its directories, which may be waiting to write.
        let resume = async {
            if pause.is_some() {
                _ = self.tree.metastore.changed(newest).await;
            }
            drop(pause);
            std::future::pending().await
        };
        let committed = tokio::select! {
            committed = Box::pin(tx.commit(Durability::Relaxed)) => committed?,
            never = resume => never,
        };
        Ok(committed.map(|committed| {
            *self.state_revision.lock() = Some(committed.revision);
            self.aside.lock().clear();
            committed.revision.0
        }))
    }

    async fn has_local_records(&self, mut after: Revision, until: Revision) -> Result<bool> {
        while after < until {
            let (records, reached) = self.local_records(after, until).await?;
            if !records.is_empty() {
                return Ok(true);
            }
            after = reached;
        }
        Ok(false)
    }

    #[nexus_macros::compile_once]
    async fn stage_effects(&self, tx: &mut Tx<'_>, batch: &Batch) -> Result<()> {
        if batch.by.is_some() {
            tx.may_exceed_directory_quotas();
            if let Some(rename) = &batch.state.renaming {
                self.stage_rename(tx, rename).await?;
            }
        }
        for effect in &batch.effects {
            self.stage_effect(tx, effect).await?;
        }
        if batch.has_conflict {
            tx.as_operation(nexus_fs::Record::CONFLICT, Vec::new());
        }
        let aside = self.aside.lock().clone();
        for (Location { inode: ino, .. }, _) in aside {
            tx.remove_inode(ino).await?;
            tx.also(Op::Delete(keys::orphan(ino)));
        }
        Ok(())
    }

    async fn stage_records(&self, tx: &mut Tx<'_>, batch: &Batch) -> Result<()> {
        let (state, known) = (&batch.state, *self.state_revision.lock());
        if let Some(revision) = known {
            tx.add_guard(Guard::RevisionIs(key(STATE, ""), revision));
        } else {
            tx.add_guard(Guard::Absent(key(STATE, "")));
            tx.also(nexus_tree::tree::format_with_holds(
                self.tree.content.algorithm(),
            ));
            // A collection that is under way must learn of the hold.
            let collecting = tx.collecting().await?;
            tx.guard_against_collection(collecting);
        }
        tx.also(Op::Put(key(STATE, ""), encode(state)));
        tx.also(holds::hold_since(state.held));
        for (entry, number) in batch
            .entries
            .iter()
            .zip(state.logged + 1 - batch.entries.len() as u64..)
        {
            tx.also(Op::Put(key(LOG, &position(number)), encode(entry)));
        }
        for paths in &batch.clashes {
            tx.also(super::clashes::record(paths));
        }
        if batch.trims {
            let (start, end) = (key(LOG, ""), key(LOG, &position(state.trimmed + 1)));
            tx.also(Op::DeleteRange(KeyRange { start, end }));
        }
        if batch.by.is_none() && state.format != 0 {
            // Removing files frees nothing until the other sites have been told.
            tx.makes_room();
        }
        for slot in batch.rows.values() {
            let Some(row) = &slot.new else { continue };
            let name = key(ROWS, &key_of(&row.path));
            tx.also(match row.heads.is_empty() && row.context.is_empty() {
                true => Op::Delete(name),
                false => Op::Put(name, encode(&**row)),
            });
            let (old, new) = (companions(&slot.old), companions(row));
            for (name, _) in old.difference(&new) {
                tx.also(Op::Delete(name.clone()));
            }
            for (name, value) in new.difference(&old) {
                tx.also(Op::Put(name.clone(), value.clone()));
            }
        }
        Ok(())
    }
}

/// Returns the records that list a row's conflicts, and that hold the contents which are not in the tree.
fn companions(row: &Row) -> BTreeSet<(bytes::Bytes, bytes::Bytes)> {
    let aside = row.heads.iter().flat_map(Version::asides).map(|it| it.1);
    let held = aside.map(|it| holds::state_row(it.inode, it.revision, &hash_of(&row.path)));
    let listed = (!row.losers().is_empty())
        .then(|| (key(CONFLICTS, &hash_of(&row.path)), row.path.clone().into()));
    let suspended = row
        .has_suspended_grants()
        .then(|| (key(SUSPENDED, &hash_of(&row.path)), row.path.clone().into()));
    held.chain(listed).chain(suspended).collect()
}

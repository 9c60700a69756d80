//! Service rows: named values with history that services, such as API keys, store in the zone.

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use nexus_kernel::{
    Durability, Entry, Error, Freshness, Guard, KeyRange, Metastore, Op, Result, Revision, Scan,
    Value,
};
use nexus_macros::compile_once;
use nexus_service_api::helpers::Scanner;
use nexus_service_api::{
    Context, Expect, ROW_CHANGES_MAX, ROW_NAME_BYTES_MAX, RowChange, RowFollower, Service,
    ServiceRows, Setting,
};
use nexus_tree::errors::collected;

use crate::caller::Caller;
use crate::keys;
use crate::path::shown;
use crate::records::{self, Ended};
use crate::steps::ATTEMPTS_MAX;
use crate::tree::{Tree, newest_format};
use crate::tx::Tx;
use crate::types::At;

pub(crate) struct ZoneRows {
    pub tree: Arc<Tree>,
    pub service: Service,
}

#[async_trait]
impl ServiceRows for ZoneRows {
    async fn get(&self, name: &str) -> Result<Option<Setting>> {
        Ok(self.live(name).await?.map(|row| Setting {
            name: name.to_owned(),
            value: row.bytes,
            revision: row.revision,
        }))
    }

    async fn get_at(&self, name: &str, at: Revision) -> Result<Option<Setting>> {
        let view = self.tree.view(At::Revision(at)).await?;
        let ended = keys::service_history_after(self.service, name, at);
        let past = view.state_at(at, self.live(name).await?, ended).await?;
        // Snapshots cover only files, so they do not protect service rows from retention.
        let floor = self.tree.oldest_readable();
        if at < floor {
            return Err(collected(floor));
        }
        Ok(past.map(|past| Setting {
            name: name.to_owned(),
            value: past.record,
            revision: past.since,
        }))
    }

    async fn list(&self, after: Option<&str>, limit: usize) -> Result<Vec<Setting>> {
        let prefix = keys::service_row(self.service, "");
        let mut range = KeyRange::prefix(prefix.clone());
        if let Some(after) = after {
            range.start = keys::next_key(&keys::service_row(self.service, after));
        }
        let page = self.tree.view(At::Latest).await?.scan(range, limit).await?;
        Ok(page
            .entries
            .into_iter()
            .map(|entry| named(entry, &prefix))
            .collect())
    }

    async fn commit(&self, who: &Context, changes: &[RowChange]) -> Result<Revision> {
        check(changes)?;
        let caller = Caller {
            tree: Arc::clone(&self.tree),
            context: who.clone(),
            distrusts_links: false,
        };
        for attempt in 0..ATTEMPTS_MAX {
            let mut tx = Tx::begin(&caller, attempt);
            self.stage(&mut tx, changes).await?;
            let committed = tx.commit(Durability::Sync).await;
            let count = &self.tree.counters.service_commits;
            count.fetch_add(1, Ordering::Release);
            if let Some(committed) = committed? {
                return Ok(committed.revision);
            }
        }
        Err(
            Error::conflict("too many concurrent changes to the same records; try again")
                .with("service", self.service.name),
        )
    }

    fn follow(&self, follower: Weak<dyn RowFollower>) {
        self.tree.follow_rows(self.service, follower);
    }

    async fn adopt_settings(&self, prefix: &str) -> Result<()> {
        let caller = Caller::system(Arc::clone(&self.tree));
        let prefix = keys::setting(prefix);
        let view = self.tree.view(At::Latest).await?;
        loop {
            let page = view
                .scan(KeyRange::prefix(prefix.clone()), ROW_CHANGES_MAX)
                .await?;
            if page.entries.is_empty() {
                return Ok(());
            }
            let mut tx = Tx::begin(&caller, 0);
            let mut changes = Vec::new();
            for entry in page.entries {
                tx.add_guard(Guard::RevisionIs(entry.key.clone(), entry.value.revision));
                tx.also(Op::Delete(entry.key.clone()));
                let Setting { name, value, .. } = named(entry, &prefix);
                changes.push(RowChange {
                    name,
                    value: Some(value),
                    expect: Expect::Any,
                });
            }
            self.stage(&mut tx, &changes).await?;
            tx.commit(Durability::Sync).await?;
        }
    }
}

impl ZoneRows {
    async fn live(&self, name: &str) -> Result<Option<Value>> {
        let view = self.tree.view(At::Latest).await?;
        view.get(&keys::service_row(self.service, name)).await
    }

    async fn stage(&self, tx: &mut Tx<'_>, changes: &[RowChange]) -> Result<()> {
        let mut changed = false;
        for RowChange {
            name,
            value,
            expect,
        } in changes
        {
            let key = keys::service_row(self.service, name);
            let before = self.live(name).await?;
            let (found, guard) = match &before {
                Some(row) => (
                    Expect::Revision(row.revision),
                    Guard::RevisionIs(key.clone(), row.revision),
                ),
                None => (Expect::Absent, Guard::Absent(key.clone())),
            };
            if ![Expect::Any, found].contains(expect) {
                return Err(Error::conflict(
                    "the record was changed by someone else; read it again",
                )
                .with("service", self.service.name)
                .with("name", shown(name)));
            }
            tx.add_guard(guard);
            match before {
                Some(before) => {
                    let ended = records::encode(&Ended::new(before.revision, before.bytes));
                    tx.also(Op::PutStamped(
                        keys::service_history(self.service, name),
                        ended,
                    ));
                }
                None if value.is_none() => continue,
                None => {}
            }
            tx.also(match value {
                Some(value) => Op::Put(key, value.clone()),
                None => Op::Delete(key),
            });
            tx.note_service_row(name, value.is_none());
            changed = true;
        }
        if changed {
            tx.also(newest_format(self.tree.content.algorithm()));
            tx.as_operation(self.service.name, Vec::new());
            tx.makes_room();
        }
        Ok(())
    }
}

/// Reads all rows of a service directly from a metastore. The zone does not need to be open.
///
/// # Errors
///
/// Any error from the metastore.
#[compile_once]
pub async fn stored_service_rows(store: &dyn Metastore, service: Service) -> Result<Vec<Setting>> {
    let prefix = keys::service_row(service, "");
    let scan = Scan::forward(KeyRange::prefix(prefix.clone()), 1_000);
    let rows = Scanner::new(store, scan, Freshness::Local).all().await?;
    Ok(rows.into_iter().map(|row| named(row, &prefix)).collect())
}

/// Converts a row to a `Setting` whose name is the row key without `prefix`.
pub(crate) fn named(entry: Entry, prefix: &[u8]) -> Setting {
    Setting {
        name: String::from_utf8_lossy(&entry.key[prefix.len()..]).into_owned(),
        value: entry.value.bytes,
        revision: entry.value.revision,
    }
}

fn check(changes: &[RowChange]) -> Result<()> {
    if changes.len() > ROW_CHANGES_MAX {
        return Err(Error::limit(
            "too many changes for one commit; split them into several commits",
        )
        .with("changes", changes.len())
        .with("changes_max", ROW_CHANGES_MAX));
    }
    let mut seen = HashSet::new();
    for RowChange { name, .. } in changes {
        if !(1..=ROW_NAME_BYTES_MAX).contains(&name.len()) || name.contains('\0') {
            return Err(
                Error::invalid("a row name must have 1 to 900 bytes and no NUL character")
                    .with("name", shown(name)),
            );
        }
        if !seen.insert(name) {
            return Err(Error::invalid(
                "the commit changes this row twice; name each row only once",
            )
            .with("name", shown(name)));
        }
    }
    Ok(())
}

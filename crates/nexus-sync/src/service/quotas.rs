//! Translates quotas between sites. A site keeps them by inode, and a rule names its directory by identity,
//! so that it follows renames.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use nexus_federation::mechanisms::RuleKind;
use nexus_kernel::{Error, Result, Revision};
use nexus_tree::records::unreadable;

use super::Site;
use crate::messages::{SharedRule, check_path};
use crate::records::Row;
use crate::store::Store;

/// The path of each directory by its identities, once a directory has had to be searched for.
#[derive(Default)]
pub(super) struct Directories(Option<(u64, HashMap<u64, String>)>);

/// The root needs none. Neither has a directory that only stands in for a missing one.
fn identities_of(row: &Row) -> Vec<u64> {
    let heads = row
        .heads
        .iter()
        .filter(|it| it.is_directory() && row.path != "/");
    heads.flat_map(|it| it.identities.clone()).collect()
}

fn names(rule: &SharedRule, row: &Row) -> bool {
    let own = identities_of(row);
    match rule.identities.is_empty() {
        true => row.is_directory() && rule.name == row.path,
        false => rule.identities.iter().any(|it| own.contains(it)),
    }
}

#[nexus_macros::declare_send]
impl Site {
    pub(super) async fn quotas(&self) -> Result<BTreeMap<String, Option<Bytes>>> {
        let rows = self.files().stored_quotas().await?;
        Ok(rows
            .into_iter()
            .map(|it| (it.name, Some(it.value)))
            .collect())
    }

    /// Replaces the inode number in a rule. Returns `None` if the directory is deleted, or stays at this site.
    pub(super) async fn name_directory(&self, rule: SharedRule) -> Result<Option<SharedRule>> {
        let ino: u64 = rule.name.parse().map_err(|_| unreadable("quota"))?;
        let engine = self.scan().await;
        // The directory may be among the changes that could not be recorded.
        let problem = self.problem.lock().clone();
        if let Some(problem) = problem {
            return Err(Error::unavailable(problem));
        }
        let view = self.store.view().as_of(Revision(engine.state.scanned));
        let Some((path, _)) = view.path_of(ino).await? else {
            return Ok(None);
        };
        let row = self.store.row(&path).await?;
        let directory = row.winner().filter(|it| it.is_directory());
        Ok(directory.map(|it| SharedRule {
            name: path,
            identities: identities_of(&row),
            change: Some(it.dot),
            ..rule
        }))
    }

    /// Returns `false` if the directory has not arrived yet.
    pub(super) async fn apply_quota(
        &self,
        rule: &SharedRule,
        applied: &mut BTreeMap<String, Option<Bytes>>,
        directories: &mut Directories,
    ) -> Result<bool> {
        check_path(&rule.name)?;
        let engine = self.scan().await;
        let (mut row, revision) = (self.store.row(&rule.name).await?, engine.state.scanned);
        if !names(rule, &row) {
            if rule
                .change
                .is_some_and(|it| !engine.state.vector.covers(it))
            {
                return Ok(false);
            }
            // The directory was here, so it has been renamed or deleted.
            if directories.0.as_ref().is_none_or(|it| it.0 != revision) {
                directories.0 = Some((revision, self.all_directories(revision).await?));
            }
            let known = directories.0.as_ref().map(|it| &it.1);
            let found = rule.identities.iter().find_map(|it| known?.get(it));
            let Some(path) = found else {
                return Ok(true);
            };
            row = self.store.row(path).await?;
        }
        // Sites that created the directory separately have given it different identities.
        let is_replaced = self.rules.read(|book| {
            let mut all = book.rules.values().map(|it| &it.rule);
            all.any(|it| it.is(RuleKind::Quota) && it.is_later_than(rule) && names(it, &row))
        });
        if !is_replaced {
            let ino = self.store.locate(&row.path, revision).await?.inode;
            drop(engine);
            self.files().adopt_quota(ino, rule.value.clone()).await?;
            applied.insert(ino.to_string(), rule.value.clone());
        }
        Ok(true)
    }

    async fn all_directories(&self, revision: u64) -> Result<HashMap<u64, String>> {
        let (mut all, mut pending) = (HashMap::new(), vec!["/".to_owned()]);
        while let Some(directory) = pending.pop() {
            for entry in self.store.list(&directory, revision).await? {
                let row = self.store.row(&entry.path).await?;
                if row.is_directory() {
                    for identity in identities_of(&row) {
                        all.insert(identity, entry.path.clone());
                    }
                    pending.push(entry.path);
                }
            }
        }
        Ok(all)
    }
}

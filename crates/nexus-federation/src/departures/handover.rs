//! Finds what a person owned in one zone, and passes it to their successor.

use std::collections::{BTreeSet, HashSet};

use nexus_fs::{Ino, ListOptions};
use nexus_kernel::{Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::report::Report;
use crate::site::Site;

#[compile_once]
impl Site {
    /// Without a successor, it only reports.
    pub(super) async fn hand_over_all(
        &self,
        who: &Context,
        actors: &BTreeSet<String>,
        successor: Option<&str>,
        report: &mut Report,
    ) -> Result<()> {
        let (shares, mut by_role) = (&self.state.shares, HashSet::new());
        for actor in actors {
            for (inode, path) in shares.owned_by(actor).await? {
                by_role.insert(inode);
                // The parent keeps the roles that its users have on the top directory of a subzone.
                if inode == Ino::ROOT.0 && self.state.parent().is_some() && actor.contains(":@") {
                    continue;
                }
                if let Some(successor) = successor {
                    shares.hand_over(who, inode, actor, successor).await?;
                }
                report.owned(path);
            }
        }
        if !by_role.contains(&Ino::ROOT.0) {
            self.hand_over_created(who, actors, &by_role, successor, report)
                .await?;
        }
        if successor.is_some() {
            self.hand_down_to_all().await;
            self.report_grants(false).await;
        }
        Ok(())
    }

    /// Where nothing is restricted, users own what they created. Only a walk of the tree finds that.
    async fn hand_over_created(
        &self,
        who: &Context,
        actors: &BTreeSet<String>,
        skipped: &HashSet<u64>,
        successor: Option<&str>,
        report: &mut Report,
    ) -> Result<()> {
        let (shares, files) = (&self.state.shares, self.state.files(who));
        let mut pending = vec![("/".to_owned(), None)];
        while let Some((directory, cursor)) = pending.pop() {
            let options = ListOptions {
                details: true,
                cursor,
                ..ListOptions::default()
            };
            let Some((page, _)) = unless_gone(files.list_reachable(&directory, options).await)?
            else {
                continue;
            };
            pending.extend(page.next.map(|next| (directory, Some(next))));
            for entry in page.entries {
                let inode = entry.ino.0;
                let Some(stat) = entry
                    .stat
                    .filter(|it| it.target.is_none() && !skipped.contains(&inode))
                else {
                    continue;
                };
                if actors.contains(&stat.owner)
                    && unless_gone(shares.is_owned_by_creator(who, &entry.path).await)?
                        == Some(true)
                {
                    if let Some(successor) = successor {
                        shares.hand_over(who, inode, &stat.owner, successor).await?;
                    }
                    report.owned(entry.path);
                } else if stat.is_dir() && !stat.external && !stat.mount {
                    pending.push((entry.path, None));
                }
            }
        }
        Ok(())
    }
}

fn unless_gone<T>(found: Result<T>) -> Result<Option<T>> {
    match found {
        Err(error) if error.kind() == Kind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

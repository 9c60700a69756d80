//! Lists a directory of a fork, whose names are partly stored and partly inherited.

use std::collections::{BTreeMap, BTreeSet};

use nexus_kernel::Result;

use super::{Child, PAST_ROWS_MIN, View, child, page_up_to};
use crate::keys;

#[nexus_macros::declare_send]
impl View<'_> {
    /// Works like [`children`](Self::children) in a fork. Rows take precedence, and other names are
    /// inherited from the origin. A view of the latest state skips empty pages.
    pub(super) async fn forked_children(
        &self,
        dir: u64,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Child>, Option<String>)> {
        if self.skips_rows(dir).await? {
            return self.shown_children(dir, after, limit).await;
        }
        let mut after = after.map(str::to_owned);
        loop {
            let (children, last) = self.forked_page(dir, after.as_deref(), limit).await?;
            if self.at.is_some() || !children.is_empty() || last.is_none() {
                return Ok((children, last));
            }
            after = last;
        }
    }

    async fn forked_page(
        &self,
        dir: u64,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Child>, Option<String>)> {
        let (shown, shown_to) = self.shown_children(dir, after, limit).await?;
        let page = self.scan(keys::dentries(dir, after), limit).await?;
        let mut written = BTreeSet::new();
        let mut of_rows = BTreeMap::new();
        let mut rows_to = None;
        for entry in page.entries {
            let holds = self.at.is_none_or(|at| entry.value.revision <= at);
            let Child { name, dentry } = child(&entry.key, entry.value.bytes)?;
            rows_to = Some(name.clone()).filter(|_| page.more);
            if holds && dentry.ino != 0 {
                of_rows.insert(name.clone(), dentry);
            }
            written.insert(name);
        }
        let rows = limit.max(PAST_ROWS_MIN);
        let ended_to = match self.at {
            Some(at) => self.merge_past(dir, after, rows, at, &mut of_rows).await?,
            None => None,
        };
        for Child { name, dentry } in shown {
            let has_row = written.contains(&name);
            let is_inherited = match self.at {
                None => !has_row,
                Some(_) if of_rows.contains_key(&name) => false,
                Some(_) => {
                    self.inherits(dir, &keys::dentry(dir, &name), has_row)
                        .await?
                }
            };
            if is_inherited {
                of_rows.insert(name, dentry);
            }
        }
        let last = [shown_to, rows_to, ended_to].into_iter().flatten().min();
        Ok(page_up_to(of_rows, last, limit))
    }
}

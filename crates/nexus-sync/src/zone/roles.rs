//! Changes roles ahead of the commit that applies their update.
//!
//! If that commit fails, a grant must not stay. This site would publish it as its own, and it would then
//! survive its revocation. A record therefore marks the grant as pending until the commit.

use nexus_kernel::{Durability, Op, Result};
use nexus_tree::records::{decode, encode};
use nexus_tree::tx::Tx;

use super::reading::inode_at;
use super::{ZoneStore, key};
use crate::records::Author;
use crate::rules::is_barrier;

const PENDING: &str = "grants/";

#[derive(Clone, PartialEq, prost::Message)]
struct Grants {
    #[prost(uint64, tag = "1")]
    inode: u64,
    #[prost(string, repeated, tag = "2")]
    texts: Vec<String>,
}

#[nexus_macros::declare_send]
impl ZoneStore {
    pub(super) async fn change_roles(
        &self,
        tx: &mut Tx<'_>,
        inode: u64,
        old: &[String],
        new: &[String],
    ) -> Result<()> {
        let mut texts = new.to_vec();
        texts.retain(|text| !is_barrier(text) && old.binary_search(text).is_err());
        let name = key(PENDING, &inode.to_string());
        let pending = Op::Put(name.clone(), encode(&Grants { inode, texts }));
        self.tree
            .commit_rows(Vec::new(), vec![pending], Durability::Relaxed)
            .await?;
        tx.also(Op::Delete(name));
        self.shares
            .change_role_texts(&tx.caller.context, inode, old, new)
            .await
    }

    /// Takes access away at a path, without a commit of the engine.
    pub(crate) async fn narrow_roles(
        &self,
        path: &str,
        old: &[String],
        new: &[String],
    ) -> Result<()> {
        let Some(inode) = inode_at(self.view(), path).await? else {
            return Ok(());
        };
        let who = self.caller(&Author::default()).context;
        self.shares.change_role_texts(&who, inode, old, new).await
    }

    pub(super) async fn withdraw_pending_grants(&self) -> Result<()> {
        let who = self.caller(&Author::default()).context;
        while let Some(row) = self.page(PENDING, "", "", 1).await?.entries.pop() {
            let Grants { inode, mut texts } = decode(row.value.bytes)?;
            let present = self.shares.role_texts(&who, inode).await?;
            texts.retain(|text| present.binary_search(text).is_ok());
            self.shares
                .change_role_texts(&who, inode, &texts, &[])
                .await?;
            self.tree
                .commit_rows(Vec::new(), vec![Op::Delete(row.key)], Durability::Relaxed)
                .await?;
        }
        Ok(())
    }
}

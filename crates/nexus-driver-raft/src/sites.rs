//! A zone that spans sites is the root zone of a cluster of its own, with one member at each site.
//! This module adds the ids of the sites, and a way to keep the data without the group.

use nexus_kernel::{Result, Timestamp};
use nexus_service_api::Entropy;

use crate::credentials::Credentials;
use crate::disk::{Disk, ROOT};
use crate::founding::{begin_as_first, id_of};
use crate::log::Log;
use crate::operator::Operator;
use crate::recovery::force_single_member;
use crate::wire::Member;

/// Works like [`found`](crate::found), for the member at `site`.
#[nexus_macros::compile_once]
pub async fn found(
    disk: &dyn Disk,
    address: &str,
    site: u64,
    entropy: &dyn Entropy,
) -> Result<Credentials> {
    let credentials = Credentials::first(id_of(&entropy.id().to_be_bytes()), address)?;
    let own = Member {
        site,
        ..credentials.as_member()?
    };
    begin_as_first(disk, own).await.map(|()| credentials)
}

/// Returns a token with which `site` may join. The site's id is part of the sealed nonce.
///
/// Call this at the leader, whose clock decides when the token has expired.
#[nexus_macros::compile_once]
pub async fn invite(
    operator: &Operator,
    site: u64,
    until: Timestamp,
    entropy: &dyn Entropy,
) -> Result<String> {
    let nonce = [&entropy.id().to_be_bytes()[..], &site.to_be_bytes()].concat();
    operator.invite_with(until, nonce).await
}

/// Returns the site for which an invitation was made, or 0.
pub(crate) fn invited_site(nonce: &[u8]) -> u64 {
    let site = nonce.get(size_of::<u128>()..).and_then(<[u8]>::first_chunk);
    site.copied().map_or(0, u64::from_be_bytes)
}

/// Applies the whole log of a stopped member, and skips [revisions](crate::REVISIONS_LEFT_OUT).
/// Returns the generation of the resulting metastore, or `None` if the member has no data. The member
/// must never be started again.
#[nexus_macros::compile_once]
pub async fn detach(disk: &dyn Disk) -> Result<Option<u64>> {
    let head = Log::head(&*disk.log(), ROOT).await?;
    if head.is_witness || head.compacted_index == 0 {
        return Ok(None);
    }
    force_single_member(disk, ROOT, |_| {}).await?;
    Ok(Some(Log::head(&*disk.log(), ROOT).await?.generation))
}

/// Returns the address on which a member listens.
#[must_use]
pub fn address_of(credentials: &Credentials) -> &str {
    &credentials.0.address
}

//! Takes a site out of a zone. The site always keeps its copy.

use futures::future::join_all;
use nexus_api::path::shown;
use nexus_api::{Consistency, ZoneStatus};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;

use super::group::Group;
use super::messages::{CONTROL, Control, ModeCall, to_json};
use super::roster::Roster;
use crate::sites::mechanisms::SiteId;
use crate::transport::sent::Proto;

/// Fails if only witnesses would remain without a site.
fn check_dispensable(group: &Group, site: SiteId) -> Result<()> {
    match group
        .current()
        .iter()
        .any(|(id, it)| *id != site && !it.is_witness)
    {
        true => Ok(()),
        false => Err(Error::conflict(
            "only a witness would remain in the zone; remove the witness first",
        )),
    }
}

impl Roster {
    /// Fails if other sites rely on this site's copy, or a change of mode does.
    pub(crate) fn check_unshared(&self) -> Result<()> {
        let sites = &self.root.state.sites;
        let kept_for = |zone: &String| Some(sites.group(zone)?.change.as_ref()?.kept_name(zone));
        if sites
            .zones()
            .iter()
            .filter_map(kept_for)
            .any(|kept| kept == self.zone)
        {
            return Err(self.is_busy());
        }
        match self.group().is_ok_and(|it| it.is_shared() || it.is_voting) {
            true => Err(
                Error::conflict("the zone has other sites; first run `nexus zones leave`")
                    .with("zone", &self.zone),
            ),
            false => Ok(()),
        }
    }

    #[compile_once]
    pub(super) async fn leave(&self, is_forced: bool) -> Result<()> {
        let (_turn, group) = (self.turn().await?, self.group()?);
        if group.has(group.own) && group.is_shared() {
            let advise =
                |error: Error| error.with("next", "try again, or leave anyway with --force");
            if !is_forced {
                self.hand_over(&group).await.map_err(advise)?;
            }
            match self.say_goodbye(&group).await {
                Err(error) if !is_forced => return Err(advise(error)),
                _ => self.update(|group| group.mark_removed(group.own)).await?,
            }
        }
        self.stop_voting().await?;
        if let Ok(consensus) = self.consensus() {
            consensus.release(&self.zone).await?;
        }
        if group.change.is_some() {
            self.update(|group| group.change = None).await?;
        }
        self.root.node.publish_freeze(&self.zone).await?;
        self.root.node.publish_removal(&self.zone, false).await?;
        self.forget().await?;
        self.announce_sites().await;
        Ok(())
    }

    /// Makes sure that the other sites can continue without this one, and lose nothing.
    async fn hand_over(&self, group: &Group) -> Result<()> {
        self.check_settled(group)?;
        check_dispensable(group, group.own)?;
        if !group.is_voting {
            self.ask::<()>(ModeCall::drain(2)).await?;
            return self.check_home_is_idle("leave with --force").await;
        }
        self.consensus()?.catch_up(&self.zone).await?;
        self.consensus()?.remove(&self.zone, group.own).await
    }

    /// Succeeds if at least one site has heard that this one leaves. That site tells the rest.
    async fn say_goodbye(&self, group: &Group) -> Result<()> {
        let mut after = group.clone();
        after.mark_removed(group.own);
        let message = to_json(&Control::Gossip(after.members));
        let sending: Vec<_> = group
            .others()
            .into_iter()
            .map(|id| self.send(id, CONTROL, message.clone()))
            .collect();
        let told = join_all(sending).await.into_iter().reduce(Result::or);
        told.transpose().map(drop)
    }

    /// Turns the local copy into an ordinary zone, if it is in a Raft group.
    #[compile_once]
    pub(super) async fn stop_voting(&self) -> Result<()> {
        if self.group()?.is_voting {
            self.consensus()?.detach(&self.zone).await?;
            self.update(|group| group.is_voting = false).await?;
            if let Err(error) = self.end_async_in_database().await {
                tracing::warn!(%error, zone = self.zone, "cannot check the zone's mode; see `nexus zones status`");
            }
        }
        Ok(())
    }

    /// A zone that has returned to a database has no copies of its own, and so no async mode.
    async fn end_async_in_database(&self) -> Result<()> {
        if !self.root.node.has_shared_stores() {
            return Ok(());
        }
        let status: Proto<ZoneStatus> = self.ask(ModeCall::Status).await?;
        match status.0.mode == Consistency::Async && status.0.copies.is_empty() {
            true => self.ask(ModeCall::Set(Consistency::Strong)).await,
            false => Ok(()),
        }
    }

    #[compile_once]
    pub(super) async fn remove(&self, name: &str) -> Result<()> {
        let (_turn, group) = (self.turn().await?, self.group()?);
        if group
            .invitations
            .get(name)
            .is_some_and(|it| it.used_by.is_none())
        {
            return self
                .update(|group| drop(group.invitations.remove(name)))
                .await;
        }
        // Removing a site a second time succeeds.
        let named = group
            .members
            .keys()
            .copied()
            .filter(|id| group.name(*id) == name)
            .max_by_key(|id| group.has(*id));
        let site = named.ok_or_else(|| {
            Error::not_found("the zone has no such site or invitation; see `nexus zones status`")
                .with("site", shown(name))
        })?;
        if site == group.own {
            return Err(Error::invalid(
                "that is the name of this site; use `nexus zones leave`",
            ));
        }
        if group
            .change
            .as_ref()
            .is_none_or(|it| it.coordinator != group.own)
        {
            self.check_settled(&group)?;
        }
        check_dispensable(&group, site)?;
        if group.is_voting {
            let removed = self.consensus()?.remove(&self.zone, site).await;
            removed.map_err(|error| {
                error.with(
                    "next",
                    format!(
                        "if a majority of the sites is lost for good, continue alone with `nexus \
                         zones leave --force {}`",
                        self.zone
                    ),
                )
            })?;
        }
        self.update(|group| group.mark_removed(site)).await?;
        self.announce_sites().await;
        self.gossip_with_all(self.group()?.others()).await;
        match self.group()?.is_shared() || group.change.is_some() {
            true => Ok(()),
            false => self.stop_voting().await,
        }
    }
}

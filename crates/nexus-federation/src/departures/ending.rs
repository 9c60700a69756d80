//! Finds out what a person has in one zone, and ends it.

use std::collections::BTreeSet;

use nexus_api::ROOT_ZONE;
use nexus_fs::LockQuery;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, PrincipalKind, Revocation, Settings, guest};
use nexus_services::identity::FIRST_ADMIN;
use nexus_services::register::Register;

use super::report::Report;
use crate::mounts::names;
use crate::records::{Reference, ReferenceKind};
use crate::site::{ROOT_ADMINISTRATOR_SUFFIX, Site};
use crate::transport::calls::Call;
use crate::transport::departure::{Departure, DepartureCall, Order, Reply};

#[compile_once]
impl Site {
    pub(super) async fn apply_order(&self, order: Order) -> Result<Reply> {
        let (state, departure, dry_run) = (&self.state, &order.departure, order.dry_run);
        let (is_home, is_from_root) = (departure.home == state.name, departure.home == ROOT_ZONE);
        let names_here = |actor: &str| self.names_of(actor, &departure.home, order.site.as_deref());
        let who = Context {
            on_behalf_of: Some(names_here(&order.by).remove(0).into()),
            ..Context::system()
        };
        let mut actors = BTreeSet::from_iter(order.actors.iter().flat_map(|it| names_here(it)));
        let mut report = Report::new(&state.name);
        if is_home && !dry_run {
            self.node
                .people()?
                .impose(&who, &departure.user, departure.standing)
                .await?;
        }
        if departure.standing.has_left {
            let accounts = self.accounts_of(departure, order.is_in_tree, &mut report)?;
            for name in &accounts {
                self.end_account(&who, name, dry_run, &mut report).await?;
                actors.extend(self.node.people()?.actors_of(name));
            }
            self.end_shares_of(&who, &actors, dry_run, &mut report)
                .await?;
            self.end_work_of(&who, &actors, dry_run, &mut report)
                .await?;
            if !dry_run {
                for name in &accounts {
                    self.record_account(name).await?;
                }
            }
        } else if departure.standing.is_locked_out() {
            self.interrupt_shares_of(&who, &actors).await?;
        }
        if !order.is_in_tree && !is_from_root {
            // The administrator of one tenant neither sees the paths of another, nor changes its roles.
            for it in &mut report.all.ended {
                "locks or tasks of theirs".clone_into(&mut it.description);
            }
            report.all.ended.dedup();
        } else if order.lists_owned {
            let successor = order.successor.as_ref().filter(|_| !dry_run);
            let successor = successor.map(|it| names_here(&format!("user:{it}")).remove(0));
            self.hand_over_all(&who, &actors, successor.as_deref(), &mut report)
                .await?;
            self.name_keys_created_by(&who, &actors, &mut report).await;
            if order.was_admin && order.is_in_tree && !is_home {
                self.name_keys_from_split(&mut report)?;
            }
            if state.mode(&self.node.mechanisms()) == nexus_api::Consistency::Eventual {
                report.undecided("each site of this eventual zone has its own users; offboard the person there too".into());
            }
        }
        Ok(Reply {
            report: report.all,
            subzones: state
                .subzones()
                .iter()
                .filter_map(|it| it.label())
                .collect(),
            neighbours: match is_home && is_from_root {
                true => self.node.zone_names(),
                false => Vec::from_iter(state.mounted_zones(true)),
            },
        })
    }

    /// A split prints an admin key of the subzone, which belongs to no person.
    fn name_keys_from_split(&self, report: &mut Report) -> Result<()> {
        let keys = format!("nexus --zone {} keys", self.state.name);
        for key in self.node.people()?.keys_of(FIRST_ADMIN) {
            report.undecided(format!(
                "they may have seen {key}; if so, run `{keys} create admin --rights admin` and `{keys} revoke ID`"
            ));
        }
        Ok(())
    }

    /// Returns the names that an actor of the zone `home` has here. The first is the one for roles.
    pub(super) fn names_of(&self, actor: &str, home: &str, site: Option<&str>) -> Vec<String> {
        if home == self.state.name {
            return vec![actor.to_owned()];
        }
        let label = site.map_or_else(|| home.to_owned(), |site| names::home_at_site(site, home));
        let mut all = vec![names::of_actor(actor, |id| guest::qualify(&label, id))];
        // The root administrators of all sites have the same suffix.
        all.extend((home == ROOT_ZONE).then(|| [actor, ROOT_ADMINISTRATOR_SUFFIX].concat()));
        all
    }

    /// Returns the users of this zone who are the person who has left another. A name alone counts only
    /// within one tree, and only the root zone has a say outside its tree.
    pub(super) fn accounts_of(
        &self,
        departure: &Departure,
        is_in_tree: bool,
        report: &mut Report,
    ) -> Result<Vec<String>> {
        let (people, zone, user) = (self.node.people()?, &self.state.name, &departure.user);
        let has_say = departure.home != *zone && (is_in_tree || departure.home == ROOT_ZONE);
        let Some(identity) = departure.identity.as_ref().filter(|_| has_say) else {
            return Ok(Vec::new());
        };
        let (mut accounts, mut doubtful) = (people.users_with(identity), Vec::new());
        if people.has_namesake(user, identity) {
            match is_in_tree {
                true => accounts.push(user.clone()),
                false => doubtful.push(user.clone()),
            }
        }
        if let Some(left) = identity.until {
            doubtful.extend(accounts.extract_if(.., |it| people.known_since(it) > Some(left)));
        }
        for user in doubtful {
            if !people.standing(&user)?.0.has_left {
                report.undecided(format!(
                    "user:{user} may be somebody else; if not, run `nexus --zone {zone} users offboard {user}`"
                ));
            }
        }
        Ok(accounts)
    }

    pub(super) async fn end_account(
        &self,
        who: &Context,
        name: &str,
        dry_run: bool,
        report: &mut Report,
    ) -> Result<()> {
        let people = self.node.people()?;
        report.ended(format!("account user:{name}"));
        for key in people.keys_of(name) {
            report.ended(key);
        }
        for advice in people.advice_on_leaving(name) {
            report.undecided(advice);
        }
        match dry_run {
            true => Ok(()),
            false => people.offboard(who, name).await,
        }
    }

    fn shares_of(&self, actors: &BTreeSet<String>) -> Vec<Reference> {
        let all = self.state.references.all();
        let theirs = all
            .values()
            .filter(|it| is_for_peer(it) && actors.contains(&it.created_by));
        theirs.map(|it| Reference::clone(it)).collect()
    }

    pub(super) async fn end_shares_of(
        &self,
        who: &Context,
        actors: &BTreeSet<String>,
        dry_run: bool,
        report: &mut Report,
    ) -> Result<()> {
        let _sharing = self.state.sharing.lock().await;
        for share in self.shares_of(actors) {
            if !dry_run {
                self.end_share(who, &share.id).await?;
            }
            let path = self.state.path_of(share.directory).await?;
            report.ended(format!(
                "{} of {}",
                describe(&share),
                path.as_deref().unwrap_or("a removed directory")
            ));
        }
        Ok(())
    }

    /// Refuses a share whose author is locked out of the zone that has their account.
    pub(crate) async fn check_author(&self, share: &Reference) -> Result<()> {
        let Some(id) = share.created_by.strip_prefix("user:") else {
            return Ok(());
        };
        let (home, user) = guest::split(id).unwrap_or((self.state.name.as_str(), id));
        let (home, user) = user
            .strip_suffix(ROOT_ADMINISTRATOR_SUFFIX)
            .map_or((home, user), |user| (ROOT_ZONE, user));
        let is_locked_out = if home == self.state.name {
            self.is_locked_out(user)
        } else if self.state.is_shared() || (home, user) == (ROOT_ZONE, FIRST_ADMIN) {
            false
        } else {
            let call = Call::Departure(Box::new(DepartureCall::IsLockedOut(user.to_owned())));
            match self.try_call::<bool>(home, call).await {
                // That zone's leader runs a release in which shares outlive their authors.
                Err(error) if error.kind() == Kind::Unsupported => false,
                reply => reply? == Some(true),
            }
        };
        match is_locked_out {
            true => Err(Error::denied(
                "the person who shared this directory is disabled or deleted; ask their administrator to share it again",
            )),
            false => Ok(()),
        }
    }

    pub(super) fn is_locked_out(&self, user: &str) -> bool {
        self.state
            .keys
            .rights_max(PrincipalKind::User, user)
            .is_none()
    }

    /// Cancels the running requests of the peers. New ones are refused while the author is disabled.
    async fn interrupt_shares_of(&self, who: &Context, actors: &BTreeSet<String>) -> Result<()> {
        let _sharing = self.state.sharing.lock().await;
        for share in self.shares_of(actors) {
            let renewed = Reference {
                revocation: Revocation::default(),
                ..share.clone()
            };
            self.state
                .references
                .put(who, &share.id, || Ok(renewed))
                .await?;
            share.revocation.revoke();
        }
        Ok(())
    }

    /// Ends links, sandboxes, automation, locks and tasks.
    pub(super) async fn end_work_of(
        &self,
        who: &Context,
        actors: &BTreeSet<String>,
        dry_run: bool,
        report: &mut Report,
    ) -> Result<()> {
        for ended in self.node.end_services_of(who, actors, dry_run).await? {
            report.ended(ended);
        }
        let (files, mut query) = (self.state.files(who), LockQuery::default());
        loop {
            let page = files.list_locks(query.clone()).await?;
            let mut leases = Vec::from_iter(page.locks.into_iter().flat_map(|it| it.leases));
            leases.retain(|it| actors.contains(&it.holder));
            for lease in leases {
                if !dry_run
                    && let Err(error) = files.force_unlock(&lease.resource, Some(lease.token)).await
                    && error.kind() != Kind::NotFound
                {
                    return Err(error);
                }
                report.ended(format!("lock on {}", lease.path.unwrap_or(lease.resource)));
            }
            query.cursor = page.next;
            if query.cursor.is_none() {
                break;
            }
        }
        match files.end_tasks_of(actors, dry_run).await? {
            0 => {}
            count => report.ended(format!("tasks that they submitted or took: {count}")),
        }
        Ok(())
    }
}

fn is_for_peer(reference: &Reference) -> bool {
    !matches!(reference.kind, ReferenceKind::Local)
}

fn describe(share: &Reference) -> String {
    match (&share.kind, &share.holder) {
        (ReferenceKind::Accepted { .. }, Some(peer)) => format!("share {} with {peer}", share.id),
        _ => format!("invitation to the share {}", share.id),
    }
}

/// Describes the shares with other nodes, and the invitations to them, of a zone that is not being served.
///
/// # Errors
///
/// Any error from the zone's storage.
#[compile_once]
pub async fn valid_shares(settings: &dyn Settings) -> Result<Vec<String>> {
    let all = Register::<Reference>::open(settings).await?.all();
    let shares = all.values().filter(|it| is_for_peer(it));
    Ok(shares
        .map(|it| format!("{} of {}", describe(it), it.created_by))
        .collect())
}

//! Ends a person's access in all zones.
//!
//! The zone that has the account, their *home*, locks them out first. It then records that in the root
//! zone's [`ledger`], and tells each zone that they could reach. Every step can be repeated.

use std::collections::{BTreeSet, HashSet};

use futures::{FutureExt, StreamExt, stream};
use nexus_api::{OffboardUser, Offboarding};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_services::task::run_to_completion;
use serde_json::Value;

use crate::mounts::router::merging::ZONES_AT_ONCE;
use crate::site::Site;
use crate::transport::calls::{Call, encode};
use crate::transport::departure::{DepartureCall, Order, Reply};
pub use ending::valid_shares;
use report::{Report, item};

mod ending;
mod handover;
mod keys;
mod ledger;
mod report;

/// What ends when a user has left.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// What the account has, in any zone.
    Account,
    /// Also the person's accounts in other zones.
    Person,
}

#[compile_once]
impl Site {
    /// Ends all access of a user of this zone.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller is a person who administers the zone, `NotFound` for an
    /// unknown user, and `Conflict` for the last administrator.
    pub async fn offboard(self, who: Context, request: OffboardUser) -> Result<Offboarding> {
        run_to_completion(async move {
            let (people, name) = (self.node.people()?, bare(&request.name));
            let successor = request.successor.as_deref().map(bare);
            people.check_offboarding(&who, name, successor).await?;
            let mut report = Report::new(&self.state.name);
            self.end_account(&who, name, request.dry_run, &mut report)
                .await?;
            self.name_invited_sites(name, &mut report);
            let mut order = Order {
                lists_owned: true,
                successor: successor.map(str::to_owned),
                dry_run: request.dry_run,
                ..self.order_for(&who, name)?
            };
            // A preview has left the account as it was.
            order.departure.standing.has_left = true;
            for (zone, error) in self.spread(order, &mut report).await {
                report.all.unreached.push(item(&zone, error.to_string()));
            }
            Ok(report.all)
        })
        .await
    }

    /// Does what follows from disabling, enabling, deleting or deactivating a user of this zone. It
    /// checks no permissions, and logs the access that a leaver may keep.
    ///
    /// # Errors
    ///
    /// `Unavailable` if a zone could not be reached.
    pub async fn follow_account(self, who: Context, name: String, extent: Extent) -> Result<()> {
        run_to_completion(async move {
            let mut order = self.order_for(&who, &name)?;
            order.departure.identity.take_if(|_| extent == Extent::Account);
            let has_left = order.departure.standing.has_left;
            let mut report = Report::new(&self.state.name);
            let mut failures = self.spread(order, &mut report).await;
            if has_left {
                self.warn_of_remaining_access(&name, report)?;
            }
            // These requests must keep working while a cluster is being upgraded.
            for (zone, error) in failures.extract_if(.., |(_, it)| it.kind() == Kind::Unsupported) {
                tracing::warn!(%error, zone, user = name, "a zone did not follow the change of an account; repeat it after the upgrade");
            }
            let Some((_, cause)) = failures.first() else {
                return Ok(());
            };
            let zones = Vec::from_iter(failures.iter().map(|(zone, _)| zone.as_str()));
            let message = "the account was changed, but some zones could not be told; repeat the request when they work";
            Err(Error::unavailable(message).with("zones", zones.join(", ")).with("cause", cause).outcome_unknown())
        })
        .await
    }

    /// A directory shows no response to a person, so the log says what `offboard` would have listed.
    fn warn_of_remaining_access(&self, user: &str, mut report: Report) -> Result<()> {
        self.name_invited_sites(user, &mut report);
        for advice in self.node.people()?.advice_on_leaving(user) {
            report.undecided(advice);
        }
        for it in &report.all.undecided {
            let (zone, what) = (it.zone.as_str(), &it.description);
            tracing::warn!(zone, user, "a user who has left may keep access: {what}");
        }
        Ok(())
    }

    fn order_for(&self, who: &Context, name: &str) -> Result<Order> {
        Ok(Order {
            departure: self.departure_of(name)?,
            by: who.principal.actor(),
            actors: self.node.people()?.actors_of(name),
            was_admin: self.node.people()?.is_admin(name),
            is_in_tree: true,
            site: None,
            lists_owned: false,
            successor: None,
            dry_run: false,
        })
    }

    /// Records a departure, and applies it in the home zone, its subzones and then all others within
    /// reach. Disabling goes no further than the subzones. Returns the zones that failed.
    async fn spread(&self, mut order: Order, report: &mut Report) -> Vec<(String, Error)> {
        let mut failures = Vec::new();
        if !order.dry_run
            && let Err(error) = self.record_departure(order.departure.clone()).await
        {
            failures.push((nexus_api::ROOT_ZONE.to_owned(), error));
        }
        // The home zone is called by name, because a restore may just have replaced this one.
        let mut subzones = BTreeSet::from([self.state.name.clone()]);
        let (mut others, mut told) = (BTreeSet::new(), HashSet::new());
        while !subzones.is_empty() || !others.is_empty() {
            order.is_in_tree = !subzones.is_empty();
            let mut calls = Vec::new();
            for zone in std::mem::take(if order.is_in_tree {
                &mut subzones
            } else {
                &mut others
            }) {
                if told.insert(zone.clone()) {
                    calls.push(self.send_order(zone, &order).boxed());
                }
            }
            let mut replies = stream::iter(calls).buffered(ZONES_AT_ONCE);
            while let Some((zone, reply)) = replies.next().await {
                match reply {
                    Ok(Some(reply)) if order.departure.standing.has_left => {
                        report.merge(reply.report);
                        if order.is_in_tree {
                            subzones.extend(reply.subzones);
                        }
                        others.extend(reply.neighbours);
                    }
                    Ok(Some(reply)) if order.departure.standing.is_locked_out() => {
                        subzones.extend(reply.subzones);
                    }
                    Ok(_) => {}
                    Err(error) => failures.push((zone, error)),
                }
            }
        }
        failures
    }

    async fn send_order(&self, zone: String, order: &Order) -> (String, Result<Option<Reply>>) {
        let call = Call::Departure(Box::new(DepartureCall::Apply(order.clone())));
        let reply = self.try_call(&zone, call).await;
        (zone, reply)
    }

    /// Removing a site can cost a zone its quorum, so a departure never does that.
    fn name_invited_sites(&self, user: &str, report: &mut Report) {
        let Some(groups) = &self.state.sites.groups else {
            return;
        };
        for (zone, group) in groups.all().iter() {
            let theirs = group.invitations.values().filter(|it| it.author.0 == user);
            let sites = theirs.filter_map(|it| group.members.get(&it.used_by?));
            for site in sites.filter(|it| !it.is_removed) {
                let text = format!(
                    "the site {}, which they invited, still has a copy of the zone",
                    site.name
                );
                report.all.undecided.push(item(zone, text));
            }
        }
    }

    pub(crate) async fn answer_departure_call(&self, call: DepartureCall) -> Result<Value> {
        match call {
            DepartureCall::Apply(order) => self.apply_order(order).await.map(encode),
            DepartureCall::Record(departure) => self.store_departure(departure).await.map(encode),
            DepartureCall::IsLockedOut(user) => Ok(encode(self.is_locked_out(&user))),
            DepartureCall::List { home, after } => {
                self.stored_departures(&home, after).await.map(encode)
            }
        }
    }
}

fn bare(name: &str) -> &str {
    name.strip_prefix("user:").unwrap_or(name)
}

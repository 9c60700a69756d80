//! The root zone's record of who is locked out of each zone, which outlives that zone's stores.
//!
//! A restored zone reads it after it has replaced the old one, and before it serves a request. A
//! departure is recorded before any zone is told. Each departure therefore reaches the restored zone in
//! one way or the other.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use nexus_api::ROOT_ZONE;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Expect, Setting};

use super::report::Report;
use crate::site::Site;
use crate::transport::calls::{Call, encode};
use crate::transport::departure::{Departure, DepartureCall};

/// The setting in which a zone keeps the time of the last restore that it has caught up with.
const CAUGHT_UP: &str = "departures-repeated";
const PAGE: usize = 500;

fn setting(home: &str, user: &str) -> String {
    format!("departures/{home}/{user}")
}

fn read(row: &Setting) -> Result<Departure> {
    serde_json::from_slice(&row.value).map_err(|_| {
        Error::corrupt("the record of a departure cannot be read; run the version that wrote it")
            .with("setting", &row.name)
    })
}

#[compile_once]
impl Site {
    pub(super) fn departure_of(&self, user: &str) -> Result<Departure> {
        let (standing, identity) = self.node.people()?.standing(user)?;
        Ok(Departure {
            home: self.state.name.clone(),
            user: user.to_owned(),
            time: self.state.clock.now().0,
            standing,
            identity: Some(identity),
        })
    }

    pub(super) async fn record_departure(&self, departure: Departure) -> Result<()> {
        // A zone with replicas at other sites can neither call the root zone nor be restored.
        if self.state.is_shared() {
            return Ok(());
        }
        let call = DepartureCall::Record(departure);
        self.call(ROOT_ZONE, Call::Departure(Box::new(call))).await
    }

    pub(super) async fn record_account(&self, user: &str) -> Result<()> {
        self.record_departure(Departure {
            identity: None,
            ..self.departure_of(user)?
        })
        .await
    }

    /// Before the zone is destroyed, records who left under an earlier release, or while it had replicas.
    pub(crate) async fn record_all_departures(&self) -> Result<()> {
        let Ok(people) = self.node.people() else {
            return Ok(());
        };
        for user in people.restricted_users() {
            match self.record_account(&user).await {
                // The root zone's leader runs a release without this record.
                Err(error) if error.kind() == Kind::Unsupported => break,
                recorded => recorded?,
            }
        }
        Ok(())
    }

    pub(super) async fn store_departure(&self, mut departure: Departure) -> Result<()> {
        let (settings, name) = (
            self.state.zone.settings(),
            setting(&departure.home, &departure.user),
        );
        if !departure.standing.has_left {
            departure.identity = None;
        } else if let Some(earlier) = settings.get(&name).await? {
            // A deleted account may no longer say who its user was.
            departure.identity = read(&earlier)?.identity.or(departure.identity);
        }
        let value = encode(departure).to_string().into();
        settings
            .put(&name, Some(value), Expect::Any)
            .await
            .map(drop)
    }

    pub(super) async fn stored_departures(
        &self,
        home: &str,
        after: Option<String>,
    ) -> Result<Vec<Departure>> {
        let (settings, after) = (
            self.state.zone.settings(),
            after.map(|user| setting(home, &user)),
        );
        let rows = settings
            .list(&setting(home, ""), after.as_deref(), PAGE)
            .await?;
        rows.iter().map(read).collect()
    }

    async fn departures_from(&self, home: &str) -> Result<Vec<Departure>> {
        let mut all = Vec::<Departure>::new();
        loop {
            let (home, after) = (home.to_owned(), all.last().map(|it| it.user.clone()));
            let call = Call::Departure(Box::new(DepartureCall::List { home, after }));
            let page: Vec<Departure> = self.call(ROOT_ZONE, call).await?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }

    /// Repeats the recorded departures in a zone that was restored at the time `restored`, once.
    ///
    /// # Errors
    ///
    /// Any error from this zone or the root zone. The zone must then not be served.
    pub async fn repeat_departures(&self, restored: i64) -> Result<()> {
        let (settings, mark) = (
            self.state.zone.settings(),
            Bytes::from(restored.to_string()),
        );
        if self.state.is_shared()
            || self.state.is_read_only
            || settings
                .get(CAUGHT_UP)
                .await?
                .is_some_and(|it| it.value == mark)
        {
            return Ok(());
        }
        let (who, mut report) = (Context::system(), Report::new(&self.state.name));
        let actors = self.lock_out_leavers(&who, &mut report).await?;
        if !actors.is_empty() {
            self.end_shares_of(&who, &actors, false, &mut report)
                .await?;
            // None of this gives access without a credential, so it must not keep the zone closed.
            if let Err(error) = self.end_work_of(&who, &actors, false, &mut report).await {
                tracing::warn!(%error, zone = self.state.name, "the restored zone still has locks or tasks of people who left");
            }
        }
        settings
            .put(CAUGHT_UP, Some(mark), Expect::Any)
            .await
            .map(drop)
    }

    /// Returns the actors of everybody who has left.
    async fn lock_out_leavers(
        &self,
        who: &Context,
        report: &mut Report,
    ) -> Result<BTreeSet<String>> {
        let (state, people) = (&self.state, self.node.people()?);
        let (mut actors, mut decided) = (BTreeSet::new(), HashMap::new());
        for Departure {
            user,
            time,
            standing,
            ..
        } in self.departures_from(&state.name).await?
        {
            // A later user is somebody else, in a later zone with the same name.
            if people.known_since(&user) <= Some(time) {
                people.impose(who, &user, standing).await?;
                if standing.has_left {
                    actors.extend(people.actors_of(&user));
                }
                decided.insert(user, time);
            }
        }
        let parent = state.parent().map(|it| it.zone);
        for home in BTreeSet::from([ROOT_ZONE, parent.as_deref().unwrap_or(ROOT_ZONE)]) {
            let mut departures = self.departures_from(home).await?;
            departures.retain(|it| it.standing.has_left);
            for departure in departures {
                let user = format!("user:{}", departure.user);
                actors.extend(self.names_of(&user, home, state.joined_as.as_deref()));
                for name in self.accounts_of(&departure, parent.as_deref() == Some(home), report)? {
                    // An account that was created or enabled since then is meant to work.
                    if people.known_since(&name).max(decided.get(&name).copied())
                        <= Some(departure.time)
                    {
                        people.offboard(who, &name).await?;
                        actors.extend(people.actors_of(&name));
                    }
                }
            }
        }
        Ok(actors)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_departure_keeps_its_stored_form() {
        let row = include_str!("../../../../tests/samples/departure-row.json");
        let departure: Departure = serde_json::from_str(row).unwrap();
        assert_eq!(
            setting(&departure.home, &departure.user),
            "departures/root/ann"
        );
        let stored: serde_json::Value = serde_json::from_str(row).unwrap();
        assert_eq!(encode(departure), stored);
    }
}

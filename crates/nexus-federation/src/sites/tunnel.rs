//! Reaches a site without an address, such as a laptop. That site fetches its messages from each
//! site that has an address, and posts the responses. Two such sites talk through a third.
//!
//! Each fetch lists the messages that the site is still serving. Any other that it was given has been
//! lost, as in a crash, and fails at once.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, Bytes};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::line::is_down;
use super::messages::{FETCH, RELAY, RESPOND, from_json, to_json, unreadable};
use super::roster::Roster;
use super::runtime::Parcel;
use crate::sites::mechanisms::SiteId;

const FETCH_WAITS: Duration = Duration::from_secs(5);
/// A site that has not asked for messages for this long is out of reach.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// A message is given up after this many such periods, because it may have been lost on its way.
const PERIODS_MAX: usize = 6;
const PARCELS_MAX: usize = 64;

fn frame<const N: usize>(numbers: [u64; N], body: &[u8]) -> Bytes {
    [numbers.map(u64::to_be_bytes).as_flattened(), body]
        .concat()
        .into()
}

fn unframe<const N: usize>(mut frame: Bytes) -> Result<([u64; N], Bytes)> {
    if frame.len() < 8 * N {
        return Err(unreadable());
    }
    Ok((std::array::from_fn(|_| frame.get_u64()), frame))
}

impl Roster {
    #[compile_once]
    pub(super) async fn send_through_tunnel(
        &self,
        to: SiteId,
        channel: u32,
        body: Bytes,
    ) -> Result<Bytes> {
        let group = self.group()?;
        if group.address(group.own).is_some() {
            return self.deposit(group.own, to, channel.into(), body).await;
        }
        let is_up =
            |id: &SiteId| group.address(*id).is_some() && self.problem_of(&group, *id).is_none();
        let relay = group.others().into_iter().find(is_up).ok_or_else(is_down)?;
        self.dial(relay, RELAY, frame([to, channel.into()], &body))
            .await
    }

    #[compile_once]
    pub(super) async fn relay(&self, from: SiteId, message: Bytes) -> Result<Bytes> {
        let ([to, channel], body) = unframe(message)?;
        match self.group()?.has(to) {
            true => self.deposit(from, to, channel, body).await,
            false => Err(is_down()),
        }
    }

    /// Keeps a message until its recipient fetches it, and waits for the response.
    async fn deposit(&self, from: SiteId, to: SiteId, channel: u64, body: Bytes) -> Result<Bytes> {
        let contact = self.root.state.sites.contact(&*self.group()?, to);
        let (ticket, (respond, mut response)) = (self.random(), oneshot::channel());
        {
            let mut parcels = contact.parcels.lock();
            parcels.retain(|it| !it.respond.is_closed());
            if parcels.len() >= PARCELS_MAX {
                return Err(is_down());
            }
            parcels.push(Parcel {
                ticket,
                frame: Some(frame([ticket, from, channel], &body)),
                respond,
            });
        }
        contact.has_parcels.notify_waiters();
        for _ in 0..PERIODS_MAX {
            let fetches = contact.fetches.load(Ordering::Relaxed);
            match timeout(SILENCE_MAX, &mut response).await {
                Ok(Ok(response)) => return response,
                Err(_) if contact.fetches.load(Ordering::Relaxed) > fetches => {}
                _ => break,
            }
        }
        Err(is_down().outcome_unknown())
    }

    /// Returns the next message for a site, or nothing after a while.
    #[compile_once]
    pub(super) async fn hand_out(&self, site: SiteId, fetch: Bytes) -> Result<Bytes> {
        let contact = self.root.state.sites.contact(&*self.group()?, site);
        // An earlier version sends no list.
        if !fetch.is_empty() {
            let served: Vec<u64> = from_json(&fetch)?;
            let is_alive = |it: &Parcel| it.frame.is_some() || served.contains(&it.ticket);
            contact.parcels.lock().retain(is_alive);
        }
        contact.fetches.fetch_add(1, Ordering::Relaxed);
        loop {
            let arrival = contact.has_parcels.notified();
            let next = contact
                .parcels
                .lock()
                .iter_mut()
                .find_map(|it| it.frame.take().filter(|_| !it.respond.is_closed()));
            if next.is_some() || timeout(FETCH_WAITS, arrival).await.is_err() {
                return Ok(next.unwrap_or_default());
            }
        }
    }

    pub(super) fn take_response(&self, site: SiteId, message: Bytes) -> Result<Bytes> {
        let ([ticket, has_failed], body) = unframe(message)?;
        let response = match has_failed {
            0 => Ok(body),
            _ => {
                let (kind, text): (String, String) = from_json(&body)?;
                Err(Error::new(
                    Kind::from_name(&kind).unwrap_or(Kind::Unavailable),
                    text,
                ))
            }
        };
        let contact = self.root.state.sites.contact(&*self.group()?, site);
        let mut parcels = contact.parcels.lock();
        if let Some(index) = parcels.iter().position(|it| it.ticket == ticket) {
            drop(parcels.remove(index).respond.send(response));
        }
        Ok(Bytes::new())
    }

    /// Fails a message that a node had fetched before it was refused, so that its sender can repeat it.
    pub(super) fn discard_response(&self, site: SiteId, message: Bytes) -> Result<()> {
        let ([ticket], _) = unframe(message)?;
        let contact = self.root.state.sites.contact(&*self.group()?, site);
        contact.parcels.lock().retain(|it| it.ticket != ticket);
        Ok(())
    }

    /// Fetches and serves this site's messages from another site, until the future is dropped.
    #[compile_once]
    pub(super) async fn keep_fetching(&self, site: SiteId) {
        let (mut serving, mut tasks) = (JoinSet::new(), HashMap::<u64, AbortHandle>::new());
        loop {
            while serving.try_join_next().is_some() {}
            if serving.len() >= PARCELS_MAX {
                serving.join_next().await;
            }
            tasks.retain(|_, task| !task.is_finished());
            let tickets: Vec<u64> = tasks.keys().copied().collect();
            match self.dial(site, FETCH, to_json(&tickets)).await {
                Ok(message) => {
                    if let Ok(([ticket], _)) = unframe::<1>(message.clone()) {
                        let task = serving.spawn(self.clone().serve_fetched(site, message));
                        tasks.insert(ticket, task);
                    }
                }
                Err(_) => sleep(Duration::from_secs(1)).await,
            }
        }
    }

    async fn serve_fetched(self, site: SiteId, message: Bytes) -> Result<()> {
        let (([ticket, from, channel], body), group) = (unframe(message)?, self.group()?);
        // A site may speak for another only if that one has no other way to reach this site.
        let served = match group.has(from) && (from == site || group.address(from).is_none()) {
            true => self.deliver(from, channel as u32, body).await,
            false => Err(Error::unavailable(
                "the receiving site does not know the sender yet",
            )),
        };
        let response = match served {
            Ok(body) => frame([ticket, 0], &body),
            Err(error) => frame(
                [ticket, 1],
                &to_json(&(error.kind().as_str(), error.message())),
            ),
        };
        self.dial(site, RESPOND, response).await.map(drop)
    }
}

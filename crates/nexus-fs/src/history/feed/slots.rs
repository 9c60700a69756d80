//! Limits the number of open change feeds, for the whole zone and for each API key.

use std::collections::HashMap;

use nexus_kernel::{Error, Result};
use nexus_service_api::{Principal, PrincipalKind};
use parking_lot::Mutex;

/// One API key may open the zone's maximum number of feeds divided by this number, but always at
/// least one feed. This stops one key from using up all feeds.
pub const FEEDS_SHARE: usize = 4;

/// The owner of a feed: an API key, identified by its public id, or the system. The system (the
/// node, or a program that embeds it) is not limited to a share.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Owner {
    Key(String),
    System,
}

impl Owner {
    pub(super) fn of(principal: &Principal) -> Self {
        match (principal.kind, &principal.key_id) {
            (PrincipalKind::System, _) => Self::System,
            (_, Some(key)) => Self::Key(key.clone()),
            (_, None) => Self::Key(principal.actor()),
        }
    }
}

/// Counts the open feeds.
#[derive(Default)]
pub(super) struct FeedSlots(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    all: usize,
    /// The count for each owner that has at least one open feed.
    of: HashMap<Owner, usize>,
}

impl FeedSlots {
    /// Takes one of the zone's `most` slots for `owner`.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if the zone or the owner has no free slot.
    pub(super) fn take(&self, owner: &Owner, most: usize) -> Result<()> {
        let mut taken = self.0.lock();
        if taken.all >= most {
            return Err(Error::limit(
                "too many change feeds are open; close one, or raise the setting feeds.max",
            )
            .with("feeds_max", most));
        }
        let share = (most / FEEDS_SHARE).max(1);
        let own = taken.of.get(owner).copied().unwrap_or(0);
        if own >= share && *owner != Owner::System {
            return Err(Error::limit(
                "this key has too many change feeds open; close one, use another key, or \
                 raise the setting feeds.max",
            )
            .with("feeds_max", most)
            .with("limit", share));
        }
        taken.all += 1;
        taken.of.insert(owner.clone(), own + 1);
        Ok(())
    }

    /// Releases a slot and returns the number of feeds that are still open.
    pub(super) fn release(&self, owner: &Owner) -> usize {
        let mut taken = self.0.lock();
        taken.all -= 1;
        if let Some(own) = taken.of.get_mut(owner) {
            *own -= 1;
            if *own == 0 {
                taken.of.remove(owner);
            }
        }
        taken.all
    }

    pub(super) fn taken(&self) -> usize {
        self.0.lock().all
    }
}

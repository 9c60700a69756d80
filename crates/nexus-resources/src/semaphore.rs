//! A weighted semaphore whose waiters take turns by zone, and within a zone by key.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::Tenant;

/// The units of a [`FairSemaphore`].
///
/// Units cannot be taken back from their holder. Some are therefore kept spare, so that a quiet
/// tenant does not wait for a busy one, however long that one holds its units.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    /// The units that any tenant may take.
    pub common: u64,
    /// Further units for quiet zones. The quiet keys of busy zones may take the first half.
    pub spare: u64,
    /// A zone or key that holds this many units is busy.
    pub busy_at: u64,
}

impl Capacity {
    /// Returns the capacity for work that takes one unit at a time.
    #[must_use]
    pub const fn slots(common: u64, spare: u64) -> Self {
        Self {
            common,
            spare,
            busy_at: 1,
        }
    }

    const fn for_quiet_keys(self) -> u64 {
        self.common + self.spare / 2
    }

    const fn available_to(self, zone: Standing, key: Standing) -> u64 {
        if zone.held < self.busy_at {
            self.common + self.spare
        } else if key.held < self.busy_at {
            self.for_quiet_keys()
        } else {
            self.common
        }
    }
}

/// How much of a resource is in use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// The units that are held.
    pub held: u64,
    /// The number of waiters.
    pub waiting: u64,
}

/// Gives free units to the zone that holds the fewest, and in that zone to the key that holds the
/// fewest. Equals take turns, and the waiters of one key are served in order.
#[derive(Clone)]
pub struct FairSemaphore(Arc<Mutex<State>>);

struct State {
    capacity: Capacity,
    load: Load,
    /// Counts arrivals and grants.
    clock: u64,
    /// The zones that hold or await units.
    zones: HashMap<usize, Zone>,
}

/// The lowest is served first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Standing {
    held: u64,
    /// The time of the last grant, or of the arrival.
    since: u64,
}

struct Zone {
    standing: Standing,
    keys: HashMap<u64, Key>,
}

struct Key {
    standing: Standing,
    /// The units that each waiter needs, by its time of arrival.
    waiting: BTreeMap<u64, (u64, OnGrant)>,
}

type OnGrant = Box<dyn FnOnce(Permit) + Send>;

/// Holds units until it is dropped.
pub struct Permit {
    semaphore: FairSemaphore,
    tenant: Tenant,
    units: u64,
    /// Whether the zone was already busy when it got the units.
    pub(crate) is_zone_busy: bool,
}

/// Keeps a waiter in its queue until it is dropped.
pub(crate) struct Ticket<'s> {
    semaphore: &'s FairSemaphore,
    tenant: Tenant,
    arrival: u64,
}

impl FairSemaphore {
    /// Creates a semaphore whose units are all free.
    #[must_use]
    pub fn new(capacity: Capacity) -> Self {
        Self(Arc::new(Mutex::new(State {
            capacity,
            load: Load::default(),
            clock: 0,
            zones: HashMap::new(),
        })))
    }

    /// Waits for units for the current tenant. A request for more than a quiet key may take gets that much.
    pub async fn acquire(&self, units: u64) -> Permit {
        let (send, granted) = oneshot::channel();
        let _ticket = self.enqueue(units, Box::new(|permit| drop(send.send(permit))));
        granted
            .await
            .expect("a waiter stays queued while its ticket exists")
    }

    /// Returns the load of all tenants together.
    #[must_use]
    pub fn load(&self) -> Load {
        self.0.lock().load
    }

    pub(crate) fn waiting_in_zone(&self) -> usize {
        let state = self.0.lock();
        let zone = state.zones.get(&Tenant::current().zone);
        zone.map_or(0, |zone| {
            zone.keys.values().map(|key| key.waiting.len()).sum()
        })
    }

    /// Calls `on_grant` when it is the current tenant's turn, on whichever thread frees the units.
    pub(crate) fn enqueue(&self, units: u64, on_grant: OnGrant) -> Ticket<'_> {
        let tenant = Tenant::current();
        let arrival = self.0.lock().add(tenant, units, on_grant);
        self.grant();
        Ticket {
            semaphore: self,
            tenant,
            arrival,
        }
    }

    fn grant(&self) {
        loop {
            let Some((on_grant, permit)) = self.0.lock().take_next(self) else {
                return;
            };
            on_grant(permit);
        }
    }
}

impl State {
    fn add(&mut self, tenant: Tenant, units: u64, on_grant: OnGrant) -> u64 {
        self.clock += 1;
        self.load.waiting += 1;
        let standing = Standing {
            held: 0,
            since: self.clock,
        };
        let zone = self.zones.entry(tenant.zone).or_insert_with(|| Zone {
            standing,
            keys: HashMap::new(),
        });
        let key = zone.keys.entry(tenant.key).or_insert_with(|| Key {
            standing,
            waiting: BTreeMap::new(),
        });
        let units = units.min(self.capacity.for_quiet_keys()).max(1);
        key.waiting.insert(self.clock, (units, on_grant));
        self.clock
    }

    /// Returns the tenant with the best standing among those whose first waiter fits.
    fn whose_turn(&self) -> Option<Tenant> {
        let fitting = self.zones.iter().flat_map(|(zone_id, zone)| {
            zone.keys.iter().filter_map(move |(key_id, key)| {
                let (units, _) = key.waiting.values().next()?;
                let fits = self.load.held + units
                    <= self.capacity.available_to(zone.standing, key.standing);
                fits.then_some((zone.standing, key.standing, *zone_id, *key_id))
            })
        });
        fitting.min().map(|(.., zone, key)| Tenant {
            zone,
            key,
            budget: 0,
        })
    }

    fn take_next(&mut self, semaphore: &FairSemaphore) -> Option<(OnGrant, Permit)> {
        if self.load.waiting == 0 {
            return None;
        }
        let tenant = self.whose_turn()?;
        let zone = self.zones.get_mut(&tenant.zone)?;
        let key = zone.keys.get_mut(&tenant.key)?;
        let (_, (units, on_grant)) = key.waiting.pop_first()?;
        let is_zone_busy = zone.standing.held >= self.capacity.busy_at;
        self.clock += 1;
        self.load.waiting -= 1;
        self.load.held += units;
        for standing in [&mut zone.standing, &mut key.standing] {
            standing.held += units;
            standing.since = self.clock;
        }
        Some((
            on_grant,
            Permit {
                semaphore: semaphore.clone(),
                tenant,
                units,
                is_zone_busy,
            },
        ))
    }

    fn withdraw(&mut self, tenant: Tenant, arrival: u64) -> Option<OnGrant> {
        let key = self
            .zones
            .get_mut(&tenant.zone)?
            .keys
            .get_mut(&tenant.key)?;
        let (_, on_grant) = key.waiting.remove(&arrival)?;
        self.load.waiting -= 1;
        self.release(tenant, 0);
        Some(on_grant)
    }

    /// Frees units, and forgets a tenant that then neither holds nor awaits any.
    fn release(&mut self, tenant: Tenant, units: u64) {
        let zone = self
            .zones
            .get_mut(&tenant.zone)
            .expect("the zone is active");
        let key = zone.keys.get_mut(&tenant.key).expect("the key is active");
        self.load.held -= units;
        zone.standing.held -= units;
        key.standing.held -= units;
        if key.standing.held == 0 && key.waiting.is_empty() {
            zone.keys.remove(&tenant.key);
        }
        if zone.keys.is_empty() {
            self.zones.remove(&tenant.zone);
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.semaphore.0.lock().release(self.tenant, self.units);
        self.semaphore.grant();
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        // The waiter is dropped outside the lock, because it may own tickets itself.
        let waiter = self.semaphore.0.lock().withdraw(self.tenant, self.arrival);
        if waiter.is_some() {
            self.semaphore.grant();
        }
    }
}

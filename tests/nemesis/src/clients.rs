//! The client workloads that run while faults are injected.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};

use crate::door::Door;
use crate::history::{COUNTER, Call, Outcome, Value};
use crate::shared::{LEASE_MS, Protocol, Shared, Zone};
use crate::shell::pause;

const ON_REGISTERS: u64 = 6;
const ON_THE_COUNTER: u64 = 3;
const IN_THE_BUSY_ZONE: u64 = ON_REGISTERS + ON_THE_COUNTER;
/// The number of additional clients that choose a random zone for each step.
const IN_ALL_ZONES: u64 = 3;

/// The number of registers in use at a time. It is small so that clients contend for them.
const REGISTERS: u64 = 3;
/// Clients move to a new set of registers after this many writes, so that each register's history
/// is short enough to search.
const WRITES_PER_SET: u64 = 300;

pub(crate) struct Client<'s> {
    shared: &'s Shared,
    door: Door<'s>,
    number: u64,
    nodes: usize,
    random: StdRng,
    /// The last value that this client saw in each register, by zone and key.
    known: HashMap<(&'s str, u64), Value>,
}

/// Returns the number of clients in a trial.
pub(crate) fn count(shared: &Shared) -> u64 {
    IN_THE_BUSY_ZONE + IN_ALL_ZONES * u64::from(shared.zones.len() > 1)
}

/// Returns one of the registers that are currently in use.
pub(crate) fn register(zone: &Zone, which: u64) -> u64 {
    1 + zone.values_made() / WRITES_PER_SET * REGISTERS + which % REGISTERS
}

impl<'s> Client<'s> {
    pub(crate) fn new(shared: &'s Shared, nodes: usize, seed: u64, number: u64) -> Self {
        // Timeouts vary, so that some clients move to a new leader quickly while others still wait
        // for the old one.
        let patience_ms = if number.is_multiple_of(3) { 8000 } else { 1200 };
        Self {
            shared,
            door: Door::new(
                shared,
                shared.busy_zone(),
                1 + number as usize % nodes,
                patience_ms,
            ),
            number,
            nodes,
            random: StdRng::seed_from_u64(seed.rotate_left(8) ^ (number + 1)),
            known: HashMap::new(),
        }
    }

    pub(crate) fn work(mut self, stop: &AtomicBool) {
        while !stop.load(Ordering::Relaxed) {
            let uses_a_register = if self.number < IN_THE_BUSY_ZONE {
                self.door.zone = self.shared.busy_zone();
                self.number < ON_REGISTERS
            } else {
                let zones = &self.shared.zones;
                self.door.zone = &zones[self.random.random_range(0..zones.len())];
                self.random.random_ratio(5, 6)
            };
            if uses_a_register {
                self.use_a_register();
            } else {
                self.add_one();
            }
            pause(self.random.random_range(0..20));
        }
    }

    fn call(&mut self, key: u64, call: Call) -> Outcome {
        let outcome = self.door.call(key, call);
        let has_failed = matches!(outcome, Outcome::Refused | Outcome::Unknown);
        if has_failed {
            pause(50);
        }
        if has_failed || self.random.random_ratio(1, 100) {
            self.reconnect();
        }
        outcome
    }

    /// Connects to a random node that listens, with a random protocol.
    fn reconnect(&mut self) {
        let protocol = [Protocol::Rest, Protocol::Grpc][self.random.random_range(0..2)];
        let mut nodes = Vec::from_iter(1..=self.nodes);
        nodes.shuffle(&mut self.random);
        for node in nodes {
            self.door.move_to(node, protocol);
            if self.door.is_reachable() {
                break;
            }
        }
    }

    fn use_a_register(&mut self) {
        let key = register(self.door.zone, self.random.random());
        let place = (self.door.zone.name.as_str(), key);
        // One client only reads: a write would hold it up at a leader that is cut off.
        let kinds = if self.number == 0 { 1 } else { 4 };
        let call = match self.random.random_range(0..kinds) {
            0 | 1 => Call::Read,
            2 => Call::Write(self.door.zone.new_value(0)),
            _ => Call::Swap {
                expected: self.known.get(&place).copied(),
                value: self.door.zone.new_value(0),
            },
        };
        let value = match self.call(key, call) {
            Outcome::Saw(version) => version.map(|version| version.value),
            Outcome::Committed(_) => call.written(),
            _ => None,
        };
        self.known.extend(value.map(|value| (place, value)));
    }

    fn add_one(&mut self) {
        let Outcome::Committed(token) = self.call(COUNTER, Call::Lock) else {
            return;
        };
        if let Outcome::Saw(version) = self.call(COUNTER, Call::Read) {
            // The lease ends meanwhile, and only the fence keeps this write from undoing others.
            if self.random.random_ratio(1, 12) {
                pause(2 * LEASE_MS);
            }
            let count = version.map_or(0, |version| version.value.count);
            let value = self.door.zone.new_value(count + 1);
            self.call(COUNTER, Call::Add { token, value });
        }
        self.call(COUNTER, Call::Unlock { token });
    }
}

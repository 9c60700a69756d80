//! Collects the effects of a departure in bounded memory.

use nexus_api::{Offboarding, OffboardingItem};

const LISTED_MAX: usize = 1_000;

pub(super) struct Report {
    zone: String,
    pub all: Offboarding,
}

pub(super) fn item(zone: &str, description: String) -> OffboardingItem {
    OffboardingItem {
        zone: zone.to_owned(),
        description,
    }
}

impl Report {
    pub(super) fn new(zone: &str) -> Self {
        Self {
            zone: zone.to_owned(),
            all: Offboarding::default(),
        }
    }

    pub(super) fn ended(&mut self, description: String) {
        self.all.ended.push(item(&self.zone, description));
        self.trim();
    }

    pub(super) fn owned(&mut self, path: String) {
        self.all.owned.push(item(&self.zone, path));
        self.trim();
    }

    pub(super) fn undecided(&mut self, description: String) {
        self.all.undecided.push(item(&self.zone, description));
    }

    pub(super) fn merge(&mut self, other: Offboarding) {
        self.all.ended.extend(other.ended);
        self.all.owned.extend(other.owned);
        self.all.undecided.extend(other.undecided);
        self.all.omitted = self.all.omitted.saturating_add(other.omitted);
        self.trim();
    }

    fn trim(&mut self) {
        for list in [&mut self.all.ended, &mut self.all.owned] {
            let excess = list.len().saturating_sub(LISTED_MAX) as u64;
            self.all.omitted = self.all.omitted.saturating_add(excess);
            list.truncate(LISTED_MAX);
        }
    }
}

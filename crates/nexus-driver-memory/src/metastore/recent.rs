//! The ids of recently applied transactions, which make a retried commit idempotent.

use std::collections::{HashMap, VecDeque};

use nexus_kernel::{Revision, TxnId};

/// The number of applied transactions whose ids are remembered.
const REMEMBERED_MAX: usize = 4096;

/// The ids and revisions of the most recently applied transactions that had an id.
#[derive(Default)]
pub(super) struct Recent {
    revisions: HashMap<TxnId, Revision>,
    oldest_first: VecDeque<TxnId>,
}

impl Recent {
    pub(super) fn revision_of(&self, id: TxnId) -> Option<Revision> {
        self.revisions.get(&id).copied()
    }

    pub(super) fn remember(&mut self, id: TxnId, revision: Revision) {
        if self.oldest_first.len() == REMEMBERED_MAX {
            let oldest = self.oldest_first.pop_front();
            self.revisions.remove(&oldest.expect("the table is full"));
        }
        self.oldest_first.push_back(id);
        self.revisions.insert(id, revision);
    }
}

//! Lets an inode keep the kernel's number when a rename gives it a new one in another zone.

use std::collections::HashSet;

use nexus_types::Ino;
use tokio::sync::watch::Sender;

use super::{Numbers, Table, ZoneId};

/// Stands for a mount point in the key of the part from which spare numbers are taken.
const SPARE: Ino = Ino(0);

/// Holds back the requests for some inodes until it is dropped. There is at most one, because the kernel
/// makes one rename between directories at a time (`lock_rename` in `fs/namei.c`).
pub(in crate::zones) struct InTransit<'a>(&'a Sender<HashSet<Ino>>);

impl InTransit<'_> {
    pub(in crate::zones) fn add(&self, ino: Ino) {
        self.0.send_modify(|inodes| inodes.extend([ino]));
    }
}

impl Drop for InTransit<'_> {
    fn drop(&mut self) {
        self.0.send_modify(HashSet::clear);
    }
}

impl Numbers {
    fn assign(&mut self, (zone, ino): (ZoneId, Ino), number: Option<Ino>) {
        self.renamed
            .insert((self.first_zone(zone, ino), ino), number);
        self.moved
            .extend(number.map(|number| (number, (zone, ino))));
    }

    /// Numbers an inode whose own number went to another zone, and which an undo has brought back.
    pub(super) fn allocate_spare(&mut self, zone: ZoneId, ino: Ino) -> Option<Ino> {
        self.spares += 1;
        let number = self.in_part_of(SPARE, Ino(self.spares))?;
        self.assign((zone, ino), Some(number));
        Some(number)
    }
}

impl Table {
    pub(in crate::zones) fn begin_transit(&self) -> InTransit<'_> {
        InTransit(&self.in_transit)
    }

    /// Returns once none of the inodes is on its way to another zone.
    pub(in crate::zones) async fn await_arrival(&self, inodes: &[Ino]) {
        let have_arrived = |moving: &HashSet<Ino>| !inodes.iter().any(|ino| moving.contains(ino));
        if !have_arrived(&self.in_transit.borrow()) {
            // The table has the sender, so the channel is open.
            drop(self.in_transit.subscribe().wait_for(have_arrived).await);
        }
    }

    /// Notes the new place of an inode that the kernel knows.
    pub(in crate::zones) fn note_arrival(&self, ino: Ino, place: (ZoneId, Ino)) {
        let mut numbers = self.numbers.write();
        let former = numbers.place(ino);
        numbers.assign(former, None);
        numbers.assign(place, Some(ino));
    }

    pub(in crate::zones) fn is_point(&self, ino: Ino) -> bool {
        self.numbers.read().points.contains_key(&ino)
    }
}

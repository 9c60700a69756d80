//! What the log is to say of a transaction.

use super::Tx;
use crate::records::{ChangeRecord, ServiceRowRecord};

impl Tx<'_> {
    /// Says in the log what the commit is as a whole, and which revisions it is about.
    pub fn as_operation(&mut self, name: &'static str, about: Vec<u64>) {
        self.operation = Some((name, about));
    }

    /// Says in the log that some of what the commit is about stays as it is.
    pub fn leaves_some(&mut self) {
        self.partly = true;
    }

    pub fn record(&mut self, change: ChangeRecord) -> &mut ChangeRecord {
        self.changes.push(change);
        self.changes.last_mut().expect("just pushed")
    }

    pub fn note_service_row(&mut self, name: &str, removed: bool) {
        let name = name.to_owned();
        self.service_rows.push(ServiceRowRecord { name, removed });
    }
}

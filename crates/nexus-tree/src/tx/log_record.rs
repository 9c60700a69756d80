//! Methods that fill in a transaction's record in the operation log.

use super::Tx;
use crate::records::{ChangeRecord, ServiceRowRecord};

impl Tx<'_> {
    /// Sets the name of the overall operation, and the revisions that it refers to.
    pub fn as_operation(&mut self, name: &'static str, about: Vec<u64>) {
        self.operation = Some((name, about));
    }

    /// Marks the operation as partial: it leaves some changes of those revisions in place.
    pub fn leaves_some(&mut self) {
        self.partly = true;
    }

    /// Names the principals other than the caller whose work the operation contains.
    pub fn credit(&mut self, authors: Vec<String>) {
        self.authors = authors;
    }

    pub fn has_no_changes(&self) -> bool {
        self.changes.is_empty()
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

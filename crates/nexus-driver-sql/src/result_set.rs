//! Collects the rows of a query result up to its row and byte limits.

use nexus_store_api::{Cell, QueryLimits, Rows};

/// The most bytes that a value takes on the wire in addition to its text.
const CELL_BYTES: usize = 13;

pub(crate) struct ResultSet {
    pub found: Rows,
    limits: QueryLimits,
    bytes: usize,
}

impl ResultSet {
    pub(crate) fn new(columns: Vec<String>, limits: QueryLimits) -> Self {
        Self {
            found: Rows {
                columns,
                ..Rows::default()
            },
            limits,
            bytes: 0,
        }
    }

    /// Adds a row if it fits within the limits, and returns whether it did.
    pub(crate) fn try_push(&mut self, row: Vec<Cell>) -> bool {
        let bytes = row.iter().map(|cell| match cell {
            Cell::Text(text) => CELL_BYTES + text.len(),
            _ => CELL_BYTES,
        });
        self.bytes += bytes.sum::<usize>();
        self.found.truncated =
            self.found.rows.len() == self.limits.rows || self.bytes > self.limits.bytes;
        if !self.found.truncated {
            self.found.rows.push(row);
        }
        !self.found.truncated
    }
}

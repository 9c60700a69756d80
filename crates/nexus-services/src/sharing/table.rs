//! Exposes the zone's relationships as an SQL table.

use nexus_kernel::Revision;
use nexus_store_api::{Cell, ServiceTable, tables};

use super::relation_store::{RELATIONS, tuple_of};

/// The definition from which the projector builds the SQL table `relationships`.
pub const TABLE: ServiceTable = ServiceTable {
    service: RELATIONS.name,
    table: tables::RELATIONSHIPS,
    cells,
};

/// Converts a stored row to SQL cells. Returns `None` for the row that holds the schema.
fn cells(name: &str, value: &[u8], revision: Revision) -> Option<Vec<Cell>> {
    let tuple = tuple_of(name, value).ok()?;
    let inode = tuple.object.inode();
    Some(vec![
        name.into(),
        tuple.object.kind.into(),
        tuple.object.id.into(),
        inode.into(),
        tuple.relation.into(),
        tuple.subject.object.to_string().into(),
        tuple.subject.relation.into(),
        tuple.condition.map(|condition| condition.caveat).into(),
        tuple.expires.into(),
        revision.0.into(),
    ])
}

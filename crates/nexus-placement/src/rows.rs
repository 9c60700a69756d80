//! Placement format 1: one row of JSON for each zone, in the root zone's metastore. The keys begin
//! with 0xFF, so archives and backups omit them, and a restored cluster places its zones anew.

use std::collections::HashMap;

use nexus_kernel::{Error, Freshness, KeyRange, Metastore, Op, Result, Scan};
use nexus_service_api::helpers::Scanner;

use crate::table::Assignment;

const PREFIX: &[u8] = b"\xffplacement/1/";

/// Returns the stored assignments by zone id.
pub(crate) async fn load(rows: &dyn Metastore) -> Result<HashMap<String, Assignment>> {
    let (scan, mut all) = (
        Scan::forward(KeyRange::prefix(PREFIX), 1_000),
        HashMap::new(),
    );
    for row in Scanner::new(rows, scan, Freshness::Local).all().await? {
        let id = String::from_utf8_lossy(&row.key[PREFIX.len()..]).into_owned();
        let assignment = serde_json::from_slice(&row.value.bytes).map_err(|why| {
            let message = "a zone's placement cannot be read; run the version that wrote it";
            Error::corrupt(message).with("zone", &id).because(why)
        })?;
        all.insert(id, assignment);
    }
    Ok(all)
}

/// Returns the operations that replace or remove an assignment. They always include a deletion,
/// because a nearly full store accepts nothing else, and zones must still be able to move then.
pub(crate) fn store(id: &str, assignment: Option<&Assignment>) -> Vec<Op> {
    let key = || [PREFIX, id.as_bytes()].concat().into();
    let json = assignment.map(|it| serde_json::to_vec(it).expect("it is plain data"));
    let put = json.map(|json| Op::Put(key(), json.into()));
    [Op::Delete(key())].into_iter().chain(put).collect()
}

//! The SQL statements for the steps of a restore. Each statement returns a row if the step
//! succeeded.

use nexus_kernel::{RestoreStep, Restoring};

use super::position::count_write;
use super::statement::{Statement, query};

/// Returns the statement for `step`. Before `Abandon`, the caller must delete the restored rows.
pub(super) fn statement(zone: i32, step: &RestoreStep) -> Statement {
    const BEGIN: &str = "UPDATE nexus_store_zones SET restoring = $2, note = $3 WHERE zone = $1 AND revision = 0 RETURNING 1";
    const ROWS: &str = "WITH new AS (INSERT INTO nexus_store_rows SELECT $1, * FROM unnest($3::bytea[], $4::bytea[], $5::bigint[])) \
        UPDATE nexus_store_zones SET note = $2 WHERE zone = $1 RETURNING 1";
    const FINISH: &str = concat!(
        "WITH done AS (UPDATE nexus_store_zones SET revision = restoring, restoring = NULL, note = NULL WHERE zone = $1 RETURNING 1) ",
        count_write!(),
        " AND EXISTS (TABLE done) RETURNING writes"
    );
    const ABANDON: &str =
        "UPDATE nexus_store_zones SET restoring = NULL, note = NULL WHERE zone = $1 RETURNING 1";
    match step {
        RestoreStep::Begin { revision, note } => query(BEGIN)
            .bind(zone)
            .bind(revision.0.cast_signed())
            .bind(&**note),
        RestoreStep::Rows { rows, note } => {
            let columns = rows.iter().map(|row| {
                (
                    &*row.key,
                    &*row.value.bytes,
                    row.value.revision.0.cast_signed(),
                )
            });
            let (keys, values, revisions): (Vec<_>, Vec<_>, Vec<_>) = columns.collect();
            query(ROWS)
                .bind(zone)
                .bind(&**note)
                .bind_array(&keys, |key| key.len())
                .bind_array(&values, |value| value.len())
                .bind_array(&revisions, size_of_val)
        }
        RestoreStep::Finish => query(FINISH).bind(zone),
        RestoreStep::Abandon => query(ABANDON).bind(zone),
    }
}

/// Returns the progress of a restore after a valid step.
pub(super) fn after(step: RestoreStep, begun: Option<Restoring>) -> Option<Restoring> {
    match step {
        RestoreStep::Begin { revision, note } => Some(Restoring {
            revision,
            last_key: None,
            note,
        }),
        RestoreStep::Rows { mut rows, note } => begun.map(|begun| Restoring {
            last_key: rows.pop().map(|row| row.key).or(begun.last_key),
            note,
            ..begun
        }),
        RestoreStep::Finish | RestoreStep::Abandon => None,
    }
}

//! Keeps revisions, and so fencing tokens, from repeating after the database has gone back in time.
//!
//! A restored database cannot know how far its zones had come. Whenever it may have been restored,
//! the first node therefore raises their revisions to a clock that runs faster than a zone can commit.
//! That also puts a second restore of the same backup beyond the first.

use sqlx::{Executor, PgConnection, query_scalar};

/// Raises the revisions, and appends the skipped range to the row that `nexus-tree` reads, which keeps
/// the last 256 ranges. Only a zone that was just imported can be ahead of the clock.
const SKIP: &str = r"WITH skipped AS (
        UPDATE nexus_store_zones z
        SET revision = CASE WHEN z.revision < clock THEN clock ELSE z.revision + 1000000000 END
        FROM nexus_store_zones kept, int8(extract(epoch FROM now() - '2025-01-01Z'::timestamptz) * 100000) clock
        WHERE kept.zone = z.zone AND z.revision > 0
        RETURNING z.zone, int8send(kept.revision + 1) || int8send(z.revision - 1) AS bounds, z.revision
    )
    INSERT INTO nexus_store_rows AS stored SELECT zone, E'\\377raft/skipped'::bytea, bounds, revision FROM skipped
    ON CONFLICT (zone, key) DO UPDATE SET revision = excluded.revision,
        value = substr(stored.value, length(stored.value) - 255 * 16 + 1) || excluded.value";

/// What a node that begins a term knows of the database's past.
#[derive(Clone, Copy)]
pub(super) enum Evidence {
    /// Nothing: the node is new, or its position was deleted.
    None,
    /// The database has reached the node's position. It may lack the commits of other nodes.
    Position,
    /// Another node is serving, and has decided already.
    LiveMember,
}

/// Skips revisions unless the database is known to have all its commits. The session must hold a lock
/// that stops others from beginning a term.
pub(super) async fn skip_if_in_doubt(
    session: &mut PgConnection,
    evidence: Evidence,
) -> sqlx::Result<()> {
    const IS_NEW: &str = "SELECT to_regclass('nexus_store_continuity') IS NULL";
    const IS_MARKED: &str = "SELECT EXISTS (SELECT FROM nexus_store_continuity c, pg_database d \
        WHERE datname = current_database() AND (c.database, c.relation) = (d.oid, c.tableoid))";
    const MARK: &str = "DELETE FROM nexus_store_continuity; INSERT INTO nexus_store_continuity \
        SELECT oid, 'nexus_store_continuity'::regclass FROM pg_database WHERE datname = current_database()";
    let is_new: bool = query_scalar(IS_NEW).fetch_one(&mut *session).await?;
    if is_new {
        session
            .execute(include_str!("../migrations/zones-continuity.sql"))
            .await?;
    }
    let is_marked: bool = query_scalar(IS_MARKED).fetch_one(&mut *session).await?;
    let is_in_doubt = match evidence {
        Evidence::None => true,
        Evidence::Position => !is_new && !is_marked,
        Evidence::LiveMember => false,
    };
    if is_in_doubt && let zones @ 1.. = session.execute(SKIP).await?.rows_affected() {
        tracing::warn!(
            zones,
            "the database may have been restored or failed over, so revisions skip ahead"
        );
    }
    if !is_marked {
        session.execute(MARK).await?;
    }
    Ok(())
}

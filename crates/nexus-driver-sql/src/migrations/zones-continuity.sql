-- One row, which shows that the database has not gone back in time. Releases that do not know this table ignore it.
-- An unlogged table is empty in a base backup, on a promoted replica and after a crash. A dump has other OIDs.
CREATE UNLOGGED TABLE nexus_store_continuity (database oid NOT NULL, relation oid NOT NULL);

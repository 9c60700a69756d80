-- One row: the version of the tables, who may write them until when, and how far they have come.
CREATE TABLE nexus_progress (
    schema_version BIGINT NOT NULL, fence BIGINT NOT NULL, leased_until_ms BIGINT NOT NULL,
    zone BIGINT, revision BIGINT, witness BIGINT, witness_time BIGINT
);
INSERT INTO nexus_progress (schema_version, fence, leased_until_ms) VALUES (0, 0, 0);

CREATE INDEX nexus_files_name ON nexus_files (name);
CREATE INDEX nexus_files_size ON nexus_files (size);
CREATE INDEX nexus_files_owner ON nexus_files (owner, size);
CREATE INDEX nexus_files_modified ON nexus_files (modified);
CREATE INDEX nexus_metadata_key ON nexus_metadata (key);
CREATE INDEX nexus_tags_tag ON nexus_tags (tag);
CREATE INDEX nexus_operations_inode ON nexus_operations (inode);
CREATE INDEX nexus_operations_session ON nexus_operations (session) WHERE session IS NOT NULL;

CREATE VIEW files AS SELECT * FROM nexus_files;
CREATE VIEW metadata AS SELECT * FROM nexus_metadata;
CREATE VIEW tags AS SELECT * FROM nexus_tags;
CREATE VIEW operations AS SELECT * FROM nexus_operations;
CREATE VIEW snapshots AS SELECT * FROM nexus_snapshots;
-- Most programs save by a rename.
CREATE VIEW versions AS
    SELECT path, inode, version, size, etag, actor AS author, session, time, revision, kind
    FROM nexus_operations WHERE kind IN ('file_write', 'file_copy', 'file_rename');

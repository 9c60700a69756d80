-- Paths sort by their bytes. They are longer than an entry of a B-tree may be (a third of a page), so
-- their indexes are radix trees.
CREATE TABLE nexus_files (
    path text COLLATE "C" NOT NULL, directory text COLLATE "C", name text COLLATE "C", extension text,
    kind text NOT NULL, size bigint NOT NULL, etag text, version bigint NOT NULL,
    owner text COLLATE "C" NOT NULL, author text NOT NULL, mode text NOT NULL, created timestamptz NOT NULL,
    modified timestamptz, inode bigint NOT NULL, target text
);
CREATE INDEX nexus_files_path ON nexus_files USING spgist (path);

CREATE TABLE nexus_metadata (path text COLLATE "C" NOT NULL, key text NOT NULL, value text, value_hex text);
CREATE INDEX nexus_metadata_path ON nexus_metadata USING spgist (path);

CREATE TABLE nexus_tags (path text COLLATE "C" NOT NULL, tag text NOT NULL);
CREATE INDEX nexus_tags_path ON nexus_tags USING spgist (path);

CREATE TABLE nexus_operations (
    revision bigint NOT NULL, sequence bigint NOT NULL, time timestamptz NOT NULL, actor text NOT NULL,
    on_behalf_of text, key_id text, session text, program text, operation text, kind text NOT NULL,
    path text COLLATE "C", old_path text COLLATE "C", inode bigint, version bigint, size bigint, etag text,
    subject text,
    PRIMARY KEY (revision, sequence)
);
CREATE INDEX nexus_operations_time ON nexus_operations USING brin (time) WITH (autosummarize = on);
CREATE INDEX nexus_operations_path ON nexus_operations USING spgist (path);

CREATE TABLE nexus_snapshots (
    name text PRIMARY KEY, path text COLLATE "C" NOT NULL, number bigint NOT NULL, revision bigint NOT NULL,
    description text NOT NULL, tags text NOT NULL, actor text NOT NULL, time timestamptz NOT NULL,
    pinned bigint NOT NULL, expires timestamptz
);

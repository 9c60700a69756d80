CREATE TABLE nexus_files (
    path TEXT PRIMARY KEY, directory TEXT, name TEXT, extension TEXT, kind TEXT NOT NULL,
    size INTEGER NOT NULL, etag TEXT, version INTEGER NOT NULL, owner TEXT NOT NULL, author TEXT NOT NULL,
    mode TEXT NOT NULL, created TEXT NOT NULL, modified TEXT, inode INTEGER NOT NULL, target TEXT
);

CREATE TABLE nexus_metadata (
    path TEXT NOT NULL, key TEXT NOT NULL, value TEXT, value_hex TEXT, PRIMARY KEY (path, key)
);

CREATE TABLE nexus_tags (path TEXT NOT NULL, tag TEXT NOT NULL, PRIMARY KEY (path, tag));

CREATE TABLE nexus_operations (
    revision INTEGER NOT NULL, sequence INTEGER NOT NULL, time TEXT NOT NULL, actor TEXT NOT NULL,
    on_behalf_of TEXT, key_id TEXT, session TEXT, program TEXT, operation TEXT, kind TEXT NOT NULL,
    path TEXT, old_path TEXT, inode INTEGER, version INTEGER, size INTEGER, etag TEXT, subject TEXT,
    PRIMARY KEY (revision, sequence)
);
CREATE INDEX nexus_operations_time ON nexus_operations (time);
CREATE INDEX nexus_operations_path ON nexus_operations (path);

CREATE TABLE nexus_snapshots (
    name TEXT PRIMARY KEY, path TEXT NOT NULL, number INTEGER NOT NULL, revision INTEGER NOT NULL,
    description TEXT NOT NULL, tags TEXT NOT NULL, actor TEXT NOT NULL, time TEXT NOT NULL,
    pinned INTEGER NOT NULL, expires TEXT
);

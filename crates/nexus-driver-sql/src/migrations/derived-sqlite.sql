CREATE TABLE IF NOT EXISTS derived (content TEXT, kind TEXT, value BLOB NOT NULL, PRIMARY KEY (content, kind));
-- Each model also has the sqlite-vec table signs_ID, whose row ids are those of its passages.
CREATE TABLE IF NOT EXISTS models (id INTEGER PRIMARY KEY, name TEXT NOT NULL, bits INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS passages (
    id INTEGER PRIMARY KEY, model INTEGER NOT NULL, signs BLOB NOT NULL, content TEXT NOT NULL, kind TEXT NOT NULL
);
CREATE INDEX IF NOT EXISTS passages_by_content ON passages (content);

-- The driver replaces ENTRIES and PASSAGES with the names of one zone's tables. Neither table needs pgvector.
DO $create$ DECLARE other text; BEGIN
    CREATE TABLE ENTRIES (content text COLLATE "C", kind text COLLATE "C", value bytea NOT NULL, PRIMARY KEY (content, kind));
    CREATE TABLE PASSAGES (
        -- A hash of the model's name and number of dimensions.
        model bigint NOT NULL,
        passage integer,
        signs varbit NOT NULL,
        content text COLLATE "C",
        kind text COLLATE "C",
        PRIMARY KEY (content, kind, passage),
        FOREIGN KEY (content, kind) REFERENCES ENTRIES ON DELETE CASCADE
    );
    -- The tables hold the texts of files, so default privileges must not open them to other roles.
    FOR other IN SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
        FROM pg_class, aclexplode(relacl) WHERE oid = $name$ENTRIES$name$::regclass AND grantee <> relowner
    LOOP
        EXECUTE $revoke$REVOKE ALL ON ENTRIES, PASSAGES FROM $revoke$ || other;
    END LOOP;
EXCEPTION WHEN duplicate_table OR duplicate_object OR unique_violation THEN
    -- Another connection created the tables first.
END $create$;

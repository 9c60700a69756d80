-- The nodes that work on the database together. Releases that do not know these tables ignore them.
CREATE TABLE nexus_store_nodes (
    id bigint PRIMARY KEY,
    address text NOT NULL,
    certificate bytea NOT NULL,
    -- The term of the node's newest writer connection.
    term bigint NOT NULL,
    seen timestamptz NOT NULL DEFAULT now()
);

-- A lease ends with its holder's connection, so it need not survive a crash of the server.
CREATE UNLOGGED TABLE nexus_store_leases (
    zone text PRIMARY KEY,
    term bigint NOT NULL
);

-- The advisory lock that a member's writer connection holds for its whole term. The table's OID separates schemas.
CREATE FUNCTION nexus_store_term_lock(term bigint) RETURNS bigint LANGUAGE sql STABLE
AS $$ SELECT ('nexus_store_nodes'::regclass::oid::bigint << 32) | term $$;

-- Whether a term belongs to a live connection other than the caller's.
CREATE FUNCTION nexus_store_is_live(term bigint) RETURNS boolean LANGUAGE sql
AS $$ SELECT NOT pg_try_advisory_xact_lock_shared(nexus_store_term_lock(term)) $$;

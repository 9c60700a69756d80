DO $$ BEGIN
    CREATE SCHEMA nexus_zones;
    -- One row, which is locked while a zone's schema is created or dropped.
    CREATE TABLE nexus_zones.format (format integer PRIMARY KEY);
    INSERT INTO nexus_zones.format VALUES (1);
    CREATE TABLE nexus_zones.zones (
        id text PRIMARY KEY,
        -- The name of the zone's schema and of its role. It is random, because every role can list both.
        name text NOT NULL DEFAULT 'nexus_zone_' || replace(gen_random_uuid()::text, '-', '') CHECK (name ~ '^nexus_zone_[0-9a-f]{32}$'),
        password text NOT NULL DEFAULT 'Nx-' || gen_random_uuid()
    );
    -- The names of dropped schemas, which a node that still has the zone open must not create again.
    CREATE TABLE nexus_zones.dropped (name text PRIMARY KEY);
EXCEPTION WHEN duplicate_schema OR unique_violation THEN
    -- Another connection created the registry first.
END $$;

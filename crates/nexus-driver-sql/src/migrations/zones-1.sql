CREATE TABLE nexus_store (format integer NOT NULL);
INSERT INTO nexus_store VALUES (1);

CREATE TABLE nexus_store_zones (
    zone integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    name text NOT NULL UNIQUE,
    revision bigint NOT NULL DEFAULT 0,
    -- How many transactions had an id.
    ids bigint NOT NULL DEFAULT 0,
    -- While a restore has begun and not ended: the revision that it ends at, and its note.
    restoring bigint,
    note bytea
);

CREATE TABLE nexus_store_rows (
    zone integer NOT NULL,
    key bytea NOT NULL,
    value bytea NOT NULL,
    revision bigint NOT NULL,
    PRIMARY KEY (zone, key)
);

-- A ring of the last 4,096 ids of each zone.
CREATE TABLE nexus_store_ids (
    zone integer NOT NULL,
    slot integer NOT NULL,
    id bytea NOT NULL,
    revision bigint NOT NULL,
    PRIMARY KEY (zone, slot),
    UNIQUE (zone, id)
);

CREATE TABLE nexus_store_blobs (
    zone integer NOT NULL,
    key text COLLATE "C" NOT NULL,
    content bytea NOT NULL,
    modified timestamptz NOT NULL DEFAULT clock_timestamp(),
    PRIMARY KEY (zone, key)
);
-- Uncompressed, a range of a value is read without the rest.
ALTER TABLE nexus_store_blobs ALTER content SET STORAGE EXTERNAL;

-- One transaction of a zone. Its guards, and then its operations, are rows of the four arrays. `result` is the revision, or the
-- place from 0 of the item that stood in the way.
CREATE FUNCTION nexus_store_commit(
    z integer, named bytea, kinds text[], keys bytea[], others bytea[], numbers bigint[], OUT outcome text, OUT result bigint
) LANGUAGE plpgsql AS $$
DECLARE
    item record;
    state nexus_store_zones;
    stamp bigint;
    counter bytea;
    holds boolean;
BEGIN
    SELECT * INTO STRICT state FROM nexus_store_zones WHERE zone = z;
    IF state.restoring IS NOT NULL THEN
        outcome := 'restoring';
        RETURN;
    END IF;
    outcome := 'applied';
    IF named IS NOT NULL THEN
        SELECT revision INTO result FROM nexus_store_ids WHERE zone = z AND id = named;
        IF FOUND THEN
            RETURN;
        END IF;
    END IF;
    stamp := state.revision + 1;
    FOR item IN SELECT * FROM unnest(kinds, keys, others, numbers) WITH ORDINALITY AS items (kind, key, other, number, place) LOOP
        result := item.place - 1;
        holds := true;
        CASE item.kind
        WHEN 'absent' THEN
            holds := NOT EXISTS (SELECT FROM nexus_store_rows WHERE zone = z AND key = item.key);
        WHEN 'present' THEN
            holds := EXISTS (SELECT FROM nexus_store_rows WHERE zone = z AND key = item.key);
        WHEN 'revision is' THEN
            holds := EXISTS (SELECT FROM nexus_store_rows WHERE zone = z AND key = item.key AND revision = item.number);
        WHEN 'range empty' THEN
            holds := NOT EXISTS (SELECT FROM nexus_store_rows WHERE zone = z AND key >= item.key AND key < item.other);
        WHEN 'delete' THEN
            DELETE FROM nexus_store_rows WHERE zone = z AND key = item.key;
        WHEN 'delete range' THEN
            DELETE FROM nexus_store_rows WHERE zone = z AND key >= item.key AND key < item.other;
        WHEN 'put', 'put stamped', 'max', 'add' THEN
            IF item.kind = 'put stamped' THEN
                item.key := item.key || int8send(stamp);
            ELSIF item.kind = 'add' THEN
                SELECT value INTO counter FROM nexus_store_rows WHERE zone = z AND key = item.key;
                IF octet_length(counter) <> 8 THEN
                    RAISE invalid_binary_representation;
                END IF;
                item.other := int8send(coalesce(('x' || encode(counter, 'hex'))::bit(64)::bigint, 0) + item.number);
            END IF;
            INSERT INTO nexus_store_rows AS stored VALUES (z, item.key, item.other, stamp)
            ON CONFLICT (zone, key) DO UPDATE SET value = excluded.value, revision = stamp
            WHERE item.kind <> 'max' OR stored.value < excluded.value;
        END CASE;
        IF NOT holds THEN
            outcome := 'conflict';
            RETURN;
        END IF;
    END LOOP;
    IF named IS NOT NULL THEN
        INSERT INTO nexus_store_ids VALUES (z, state.ids % 4096, named, stamp)
        ON CONFLICT (zone, slot) DO UPDATE SET id = named, revision = stamp;
    END IF;
    UPDATE nexus_store_zones SET revision = stamp, ids = ids + (named IS NOT NULL)::integer WHERE zone = z;
    result := stamp;
EXCEPTION
    WHEN invalid_binary_representation THEN outcome := 'no counter';
    WHEN numeric_value_out_of_range THEN outcome := 'overflow';
END
$$;

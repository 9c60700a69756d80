SET check_function_bodies = false;
CREATE FUNCTION public.nexus_store_commit(z integer, named bytea, kinds text[], keys bytea[], others bytea[], numbers bigint[], OUT outcome text, OUT result bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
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
CREATE TABLE public.nexus_store (
    format integer NOT NULL
);
CREATE TABLE public.nexus_store_blobs (
    zone integer NOT NULL,
    key text NOT NULL COLLATE pg_catalog."C",
    content bytea NOT NULL,
    modified timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);
ALTER TABLE ONLY public.nexus_store_blobs ALTER COLUMN content SET STORAGE EXTERNAL;
CREATE TABLE public.nexus_store_ids (
    zone integer NOT NULL,
    slot integer NOT NULL,
    id bytea NOT NULL,
    revision bigint NOT NULL
);
CREATE TABLE public.nexus_store_rows (
    zone integer NOT NULL,
    key bytea NOT NULL,
    value bytea NOT NULL,
    revision bigint NOT NULL
);
CREATE TABLE public.nexus_store_zones (
    zone integer NOT NULL,
    name text NOT NULL,
    revision bigint DEFAULT 0 NOT NULL,
    ids bigint DEFAULT 0 NOT NULL,
    restoring bigint,
    note bytea
);
ALTER TABLE public.nexus_store_zones ALTER COLUMN zone ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.nexus_store_zones_zone_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
INSERT INTO public.nexus_store VALUES (1);
INSERT INTO public.nexus_store_blobs VALUES (2, 'b/8f/b3-8f91bb7b2e6cd3352e72da5b3266c2ea839171b7558df370fca3d0eda5de2c1b', '\x74686973206973206120626c6f62', '2026-12-26 06:22:49.290537+00');
INSERT INTO public.nexus_store_rows VALUES (1, '\x76746f706f6c6f6779', '\x', 1);
INSERT INTO public.nexus_store_rows VALUES (1, '\x690000000000000001', '\x080138ed03520d73797374656d3a73797374656d580161f1f3ef358cb9f41869f1f3ef358cb9f41871f1f3ef358cb9f4187801', 1);
INSERT INTO public.nexus_store_rows VALUES (1, '\x72016b65797300643832643266663563616233', '\x0801122092d0f0639bbe3b20feb032e5256bec5f813ce139d365b557ed51f1fbd1312c3b1a0f66697273742061646d696e206b65792204757365722a0561646d696e3204726f6f743a0561646d696e49cc34533f8cb9f418', 2);
INSERT INTO public.nexus_store_rows VALUES (1, '\x6c0000000000000002', '\x09b27f9b3f8cb9f418120d73797374656d3a73797374656d4a046b6579737a0e0a0c643832643266663563616233', 2);
INSERT INTO public.nexus_store_rows VALUES (1, '\x766e6578742d696e6f', '\x0000000000001002', 3);
INSERT INTO public.nexus_store_rows VALUES (1, '\x690000000000000003', '\x10051a2101b0f55908f814f26164dc4b644ff892b4e0e000fa087d66497e7b06d27cf4a66920013205736d616c6c38a403520a757365723a61646d696e5801616ee66e908db9f418696ee66e908db9f418716ee66e908db9f4187801820109736d616c6c2e747874', 4);
INSERT INTO public.nexus_store_rows VALUES (1, '\x640000000000000001736d616c6c2e747874', '\x0803', 4);
INSERT INTO public.nexus_store_rows VALUES (1, '\x740000000000000001', '\x18f4b98d906ee66e', 4);
INSERT INTO public.nexus_store_rows VALUES (1, '\x7372656365697074732f303030313939383037332f613366613635336135643138313034372f37306466666232636432646434313535306661306136333736663862643366642d30', '\xd04715866729f9a94e17a32db4a186090000000000000003', 4);
INSERT INTO public.nexus_store_rows VALUES (1, '\x6c0000000000000004', '\x096ee66e908db9f418120a757365723a61646d696e220c643832643266663563616233322030316236353938646364646430626564616535623561633466656538326435633a390801120a2f736d616c6c2e747874200330013a2101b0f55908f814f26164dc4b644ff892b4e0e000fa087d66497e7b06d27cf4a66940054801', 4);
INSERT INTO public.nexus_store_rows VALUES (1, '\x6c0000000000000005', '\x0949faff968db9f418120a757365723a61646d696e220c643832643266663563616233322063313633613730616436396632303062313538306633626232303662656137384a057a6f6e65737a060a047465616d', 5);
INSERT INTO public.nexus_store_rows VALUES (2, '\x76746f706f6c6f6779', '\x', 1);
INSERT INTO public.nexus_store_rows VALUES (2, '\x690000000000000001', '\x080138ed03520d73797374656d3a73797374656d580161000190988db9f41869000190988db9f41871000190988db9f4187801', 1);
INSERT INTO public.nexus_store_rows VALUES (2, '\x72016b65797300653266333836396338333739', '\x080112207a7b51d1fe1714224d6b88c7224847d52da43690eb76db3458bf135110ff7f601a0f66697273742061646d696e206b65792204757365722a0561646d696e32047465616d3a0561646d696e4970a8739d8db9f418', 2);
INSERT INTO public.nexus_store_rows VALUES (2, '\x76666f726d6174', '\x08061001', 2);
INSERT INTO public.nexus_store_rows VALUES (2, '\x6c0000000000000002', '\x09b9a9779d8db9f418120d73797374656d3a73797374656d4a046b6579737a0e0a0c653266333836396338333739', 2);
INSERT INTO public.nexus_store_rows VALUES (1, '\x52017a6f6e6573007465616d000000000000000006', '\x08051294017b226e616d65223a227465616d222c226964223a227465616d2d623337643934613336323732222c226275636b6574223a6e756c6c2c226465736372697074696f6e223a22222c2271756f7461223a7b7d2c2263726561746564223a313739383236363136393030323134363732382c2264657374726f796564223a66616c73652c22756e66696e6973686564223a747275657d', 6);
INSERT INTO public.nexus_store_rows VALUES (1, '\x72017a6f6e6573007465616d', '\x7b226e616d65223a227465616d222c226964223a227465616d2d623337643934613336323732222c226275636b6574223a6e756c6c2c226465736372697074696f6e223a22222c2271756f7461223a7b7d2c2263726561746564223a313739383236363136393030323134363732382c2264657374726f796564223a66616c73657d', 6);
INSERT INTO public.nexus_store_rows VALUES (1, '\x76666f726d6174', '\x08061001', 6);
INSERT INTO public.nexus_store_rows VALUES (1, '\x6c0000000000000006', '\x094b77479e8db9f418120d73797374656d3a73797374656d4a057a6f6e65737a060a047465616d', 6);
INSERT INTO public.nexus_store_rows VALUES (2, '\x766e6578742d696e6f', '\x0000000000001002', 3);
INSERT INTO public.nexus_store_rows VALUES (2, '\x690000000000000003', '\x100e1a21018f91bb7b2e6cd3352e72da5b3266c2ea839171b7558df370fca3d0eda5de2c1b2001280138a403520f757365723a61646d696e40726f6f74580161426876a88db9f41869426876a88db9f41871426876a88db9f4187801820108626c6f622e747874', 4);
INSERT INTO public.nexus_store_rows VALUES (2, '\x640000000000000001626c6f622e747874', '\x0803', 4);
INSERT INTO public.nexus_store_rows VALUES (2, '\x740000000000000001', '\x18f4b98da8766842', 4);
INSERT INTO public.nexus_store_rows VALUES (2, '\x63018f91bb7b2e6cd3352e72da5b3266c2ea839171b7558df370fca3d0eda5de2c1b', '\x0000000000000001', 4);
INSERT INTO public.nexus_store_rows VALUES (2, '\x7372656365697074732f303030313939383037332f643035383365386535303563366232612f33333764323134343034396533646532373561616632376630613434366230352d30', '\xd04715866729f9a939103e37aa60e0ad0000000000000003', 4);
INSERT INTO public.nexus_store_rows VALUES (2, '\x6c0000000000000004', '\x09426876a88db9f418120f757365723a61646d696e40726f6f74220c643832643266663563616233322037656361336263633666356539636161373963376665663239353661626432353a38080112092f626c6f622e747874200330013a21018f91bb7b2e6cd3352e72da5b3266c2ea839171b7558df370fca3d0eda5de2c1b400e4801', 4);
INSERT INTO public.nexus_store_zones OVERRIDING SYSTEM VALUE VALUES (1, '', 6, 0, NULL, NULL);
INSERT INTO public.nexus_store_zones OVERRIDING SYSTEM VALUE VALUES (2, 'team-b37d94a36272', 4, 0, NULL, NULL);
SELECT pg_catalog.setval('public.nexus_store_zones_zone_seq', 2, true);
ALTER TABLE ONLY public.nexus_store_blobs
    ADD CONSTRAINT nexus_store_blobs_pkey PRIMARY KEY (zone, key);
ALTER TABLE ONLY public.nexus_store_ids
    ADD CONSTRAINT nexus_store_ids_pkey PRIMARY KEY (zone, slot);
ALTER TABLE ONLY public.nexus_store_ids
    ADD CONSTRAINT nexus_store_ids_zone_id_key UNIQUE (zone, id);
ALTER TABLE ONLY public.nexus_store_rows
    ADD CONSTRAINT nexus_store_rows_pkey PRIMARY KEY (zone, key);
ALTER TABLE ONLY public.nexus_store_zones
    ADD CONSTRAINT nexus_store_zones_name_key UNIQUE (name);
ALTER TABLE ONLY public.nexus_store_zones
    ADD CONSTRAINT nexus_store_zones_pkey PRIMARY KEY (zone);

-- One row for each time that a node acquired the database. Releases that do not know this table ignore it.
CREATE TABLE nexus_store_terms (
    term bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    -- A replica that never received a term may reuse its number, but not its id.
    id uuid NOT NULL UNIQUE DEFAULT gen_random_uuid(),
    began timestamptz NOT NULL DEFAULT now(),
    -- How many statements of this term applied commits.
    writes bigint NOT NULL DEFAULT 0
);

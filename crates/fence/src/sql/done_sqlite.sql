-- The work that has committed through the db option of Leasehold. Create this table in the database that the work changes.
CREATE TABLE IF NOT EXISTS leasehold_done (
    name       TEXT    NOT NULL,
    slot       TEXT    NOT NULL,
    run        TEXT    NOT NULL,
    result     TEXT,
    expires_ms INTEGER NOT NULL,
    PRIMARY KEY (name, slot),
    UNIQUE (expires_ms, name, slot)
);

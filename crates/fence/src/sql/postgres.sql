-- The highest fencing token seen for each lock. Create this table in the database that the lock protects.
CREATE TABLE IF NOT EXISTS leasehold_fence (
    resource text   COLLATE "C" PRIMARY KEY,
    token    bigint NOT NULL CHECK (token BETWEEN 1 AND 9007199254740991)
);

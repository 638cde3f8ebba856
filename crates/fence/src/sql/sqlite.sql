-- The highest fencing token seen for each lock. Create this table in the database that the lock protects.
CREATE TABLE IF NOT EXISTS leasehold_fence (
    resource TEXT    NOT NULL PRIMARY KEY CHECK (typeof(resource) = 'text'),
    token    INTEGER NOT NULL CHECK (typeof(token) = 'integer' AND token BETWEEN 1 AND 9007199254740991)
) WITHOUT ROWID;

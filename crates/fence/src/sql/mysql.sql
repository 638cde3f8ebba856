-- The highest fencing token seen for each lock. Create this table in the database that the lock protects.
-- Names are stored as bytes, because a collation could treat two different names as equal.
CREATE TABLE IF NOT EXISTS leasehold_fence (
    resource VARBINARY(512) NOT NULL PRIMARY KEY,
    token    BIGINT         NOT NULL CHECK (token BETWEEN 1 AND 9007199254740991)
) ENGINE = InnoDB;

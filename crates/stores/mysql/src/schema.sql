-- The Leasehold tables, schema version 1. Times are microseconds since 1970 in UTC, by the server clock. The view
-- leasehold_locks shows them as timestamps. Names are bytes, so no collation can make two of them equal.
-- Every statement names its columns, so a later schema can add columns with defaults while older clients keep running.

-- One row per lock in use. Locking this row gives exclusive access to the queue.
CREATE TABLE IF NOT EXISTS {t}name (
    name         VARBINARY(512) NOT NULL,
    version      BIGINT NOT NULL, -- incremented by each change that can affect a waiter
    last_token   BIGINT NOT NULL, -- the last fencing token issued
    used         BIGINT NOT NULL, -- when the queue last changed
    shut_made    BIGINT, -- the shut_ columns are set during a cooldown
    shut_until   BIGINT,
    shut_host    TEXT,
    shut_login   TEXT,
    shut_pid     BIGINT,
    shut_program TEXT,
    shut_tag     TEXT,
    shut_note    TEXT,
    PRIMARY KEY (name),
    KEY used (used),
    KEY shut (shut_until)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;

-- Holders and waiters.
CREATE TABLE IF NOT EXISTS {t}claim (
    name        VARBINARY(512) NOT NULL,
    place       BIGINT NOT NULL, -- position in the queue
    id          BINARY(16) NOT NULL, -- secret: it is enough to release the claim
    ear         VARBINARY(32), -- unused: waiters poll
    host        TEXT NOT NULL,
    login       TEXT NOT NULL,
    pid         BIGINT NOT NULL,
    program     TEXT NOT NULL,
    tag         TEXT NOT NULL,
    take        BIGINT NOT NULL, -- permits taken
    whole       BIGINT NOT NULL, -- total permits
    wants       BIGINT, -- permits requested by a pending upgrade
    reshape     BIGINT NOT NULL,
    turn        VARBINARY(16) NOT NULL,
    ttl         BIGINT NOT NULL,
    delay       BIGINT NOT NULL, -- lock delay: the cooldown if the lease ends without a release
    at_least    BIGINT NOT NULL, -- like delay, but counted from the grant
    note        TEXT NOT NULL,
    since       BIGINT NOT NULL,
    until_at    BIGINT NOT NULL,
    renewed     BIGINT NOT NULL,
    token       BIGINT, -- this column and the next five are set only for a holder
    first_token BIGINT,
    run         BIGINT,
    held_since  BIGINT,
    renewals    BIGINT,
    tenure      BIGINT,
    PRIMARY KEY (name, place)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;

-- Tombstones: ended claim ids, so that a late request is not granted.
CREATE TABLE IF NOT EXISTS {t}ended (
    id       BINARY(16) NOT NULL,
    name     VARBINARY(512) NOT NULL,
    until_at BIGINT NOT NULL,
    PRIMARY KEY (id, name),
    KEY until_at (until_at)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;

-- Markers: completed once-only jobs, overdue warnings and pauses.
CREATE TABLE IF NOT EXISTS {t}mark (
    kind     VARBINARY(16) NOT NULL,
    name     VARBINARY(512) NOT NULL,
    mark_key VARBINARY(2000) NOT NULL,
    made_by  TEXT NOT NULL,
    body     MEDIUMTEXT NOT NULL,
    made     BIGINT NOT NULL,
    until_at BIGINT NOT NULL,
    PRIMARY KEY (kind, name, mark_key),
    KEY until_at (until_at)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;

-- The history of each lock.
CREATE TABLE IF NOT EXISTS {t}record (
    id      BIGINT NOT NULL AUTO_INCREMENT,
    kind    VARBINARY(16) NOT NULL,
    name    VARBINARY(512) NOT NULL,
    made_by TEXT NOT NULL,
    body    MEDIUMTEXT NOT NULL,
    made    BIGINT NOT NULL,
    PRIMARY KEY (id),
    KEY name (name, id)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;

-- A readable view of holders, waiters and cooldowns.
CREATE OR REPLACE SQL SECURITY INVOKER VIEW {t}locks AS
SELECT CONVERT(c.name USING utf8mb4) AS name,
       CONVERT(CASE WHEN c.token IS NULL THEN 'waits' ELSE 'holds' END USING utf8mb4) AS state,
       c.host, c.login, c.pid, c.program, c.note, c.take, c.whole, c.token,
       TIMESTAMP('1970-01-01') + INTERVAL COALESCE(c.held_since, c.since) MICROSECOND AS since_utc,
       TIMESTAMP('1970-01-01') + INTERVAL c.until_at MICROSECOND AS until_utc
FROM {t}claim c
WHERE c.until_at > TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))
UNION ALL
SELECT CONVERT(n.name USING utf8mb4), 'shut', n.shut_host, n.shut_login, n.shut_pid, n.shut_program, n.shut_note, NULL, NULL, NULL,
       TIMESTAMP('1970-01-01') + INTERVAL n.shut_made MICROSECOND,
       TIMESTAMP('1970-01-01') + INTERVAL n.shut_until MICROSECOND
FROM {t}name n
WHERE n.shut_until > TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6));

-- The schema version. Its row is inserted last.
CREATE TABLE IF NOT EXISTS {t}layout (
    version    BIGINT NOT NULL,
    compatible BIGINT NOT NULL, -- the oldest schema version whose clients may use the tables
    PRIMARY KEY (version)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;

-- Locks of Leasehold. Times are microseconds since 1970 in UTC, by the clock of this server; leasehold_locks shows them to
-- people. Names are bytes: no collation makes two of them one.
-- Every statement of the program names its columns, so that a later layout can add some with defaults while programs of
-- this one go on using the tables.

-- A row for each name in use: whoever has it locked has the whole line of the name to itself.
CREATE TABLE IF NOT EXISTS {t}name (
    name         VARBINARY(512) NOT NULL,
    version      BIGINT NOT NULL, -- rises with each change that somebody may wait for
    last_token   BIGINT NOT NULL, -- the last fencing token given
    used         BIGINT NOT NULL, -- when it changed last
    shut_made    BIGINT, -- set while it is kept shut, as are those after it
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

-- Who holds and who waits.
CREATE TABLE IF NOT EXISTS {t}claim (
    name        VARBINARY(512) NOT NULL,
    place       BIGINT NOT NULL, -- in the line of the name
    id          BINARY(16) NOT NULL, -- whoever knows it can release it
    ear         VARBINARY(32), -- by what its client is told of changes
    host        TEXT NOT NULL,
    login       TEXT NOT NULL,
    pid         BIGINT NOT NULL,
    program     TEXT NOT NULL,
    tag         TEXT NOT NULL,
    take        BIGINT NOT NULL, -- so much of
    whole       BIGINT NOT NULL, -- the whole
    wants       BIGINT, -- how much it wants instead, while it holds and waits for more
    reshape     BIGINT NOT NULL,
    turn        VARBINARY(16) NOT NULL,
    ttl         BIGINT NOT NULL,
    delay       BIGINT NOT NULL, -- for how long the name stays shut should it end uncleanly
    at_least    BIGINT NOT NULL, -- the same, from the grant
    note        TEXT NOT NULL,
    since       BIGINT NOT NULL,
    until_at    BIGINT NOT NULL,
    renewed     BIGINT NOT NULL,
    token       BIGINT, -- set for a holder, as are those after it
    first_token BIGINT,
    run         BIGINT,
    held_since  BIGINT,
    renewals    BIGINT,
    tenure      BIGINT,
    PRIMARY KEY (name, place)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;

-- Claims that have ended: what of theirs comes late is not done.
CREATE TABLE IF NOT EXISTS {t}ended (
    id       BINARY(16) NOT NULL,
    name     VARBINARY(512) NOT NULL,
    until_at BIGINT NOT NULL,
    PRIMARY KEY (id, name),
    KEY until_at (until_at)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;

-- What was done once, who was told, what is paused.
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

-- What happened to a name.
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

-- What clients say to each other: a word lies here until the client whose ear it is for has read it.
CREATE TABLE IF NOT EXISTS {t}mail (
    ear  VARBINARY(32) NOT NULL,
    id   BIGINT NOT NULL AUTO_INCREMENT,
    word VARBINARY(64) NOT NULL,
    made BIGINT NOT NULL,
    PRIMARY KEY (ear, id),
    KEY id (id)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;

-- For people: who holds what, and who waits for it.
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

-- Which version these tables have. Its row comes last.
CREATE TABLE IF NOT EXISTS {t}layout (
    version    BIGINT NOT NULL,
    compatible BIGINT NOT NULL, -- the lowest version whose programs may use the tables
    PRIMARY KEY (version)
) ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;

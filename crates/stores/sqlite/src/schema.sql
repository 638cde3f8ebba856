-- Schema version 1. Deadlines are nanoseconds on the boot clock of this kernel. Rows that must survive a reboot
-- also have a wall-clock deadline in microseconds.
-- Every statement names its columns, so a later schema can add columns with defaults while older clients keep running.

CREATE TABLE state (
    one        INTEGER PRIMARY KEY CHECK (one = 1),
    id         TEXT    NOT NULL, -- random: distinguishes this database from others at the same path
    compatible INTEGER NOT NULL, -- the oldest schema version whose clients may use the file
    machine    TEXT    NOT NULL,
    boot       TEXT    NOT NULL,
    device     INTEGER NOT NULL,
    inode      INTEGER NOT NULL,
    last       INTEGER NOT NULL, -- the last fencing token issued
    high_water INTEGER NOT NULL  -- synced to disk: no higher token was ever issued
) STRICT;

-- Holders and waiters. The version of a queue is the highest `version` among its rows.
CREATE TABLE member (
    name       TEXT    NOT NULL,
    place      INTEGER NOT NULL,
    version    INTEGER NOT NULL,
    id         BLOB    NOT NULL,
    life       TEXT,
    host       TEXT    NOT NULL,
    user       TEXT    NOT NULL,
    pid        INTEGER NOT NULL,
    program    TEXT    NOT NULL,
    tag        TEXT    NOT NULL,
    take       INTEGER NOT NULL,
    limits     INTEGER NOT NULL,
    turn       INTEGER NOT NULL,
    ttl        INTEGER NOT NULL,
    note       TEXT    NOT NULL,
    since      INTEGER NOT NULL,
    until      INTEGER NOT NULL,
    renewed    INTEGER NOT NULL,
    token      INTEGER, -- this column and the next five are set only for a holder
    first      INTEGER,
    run        INTEGER,
    held_since INTEGER,
    renewals   INTEGER,
    tenure     INTEGER,
    anchored   INTEGER NOT NULL, -- 1: held past its expiry while its client is known to be alive
    wants      INTEGER, -- permits requested by a pending upgrade
    reshape    INTEGER NOT NULL, -- sequence number of the last lock mode conversion
    delay      INTEGER NOT NULL, -- lock delay: the cooldown if the lease ends without a release
    at_least   INTEGER NOT NULL, -- like delay, but counted from the grant
    wall       INTEGER NOT NULL, -- the wall clock at `renewed`, used to compute the cooldown after a reboot
    PRIMARY KEY (name, place)
) STRICT, WITHOUT ROWID;

CREATE TABLE tombstone (
    id    BLOB    NOT NULL,
    name  TEXT    NOT NULL,
    until INTEGER NOT NULL,
    PRIMARY KEY (id, name)
) STRICT, WITHOUT ROWID;

CREATE TABLE closure (
    name       TEXT    PRIMARY KEY,
    version    INTEGER NOT NULL,
    until      INTEGER NOT NULL,
    until_wall INTEGER NOT NULL,
    lasting    INTEGER NOT NULL,
    host       TEXT    NOT NULL,
    user       TEXT    NOT NULL,
    pid        INTEGER NOT NULL,
    program    TEXT    NOT NULL,
    tag        TEXT    NOT NULL,
    note       TEXT    NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE mark (
    kind       TEXT    NOT NULL,
    name       TEXT    NOT NULL,
    key        TEXT    NOT NULL,
    made_by    TEXT    NOT NULL,
    text       TEXT    NOT NULL,
    made       INTEGER NOT NULL,
    made_wall  INTEGER NOT NULL,
    until      INTEGER NOT NULL,
    until_wall INTEGER NOT NULL,
    lasting    INTEGER NOT NULL,
    PRIMARY KEY (kind, name, key)
) STRICT, WITHOUT ROWID;

CREATE TABLE record (
    id        INTEGER PRIMARY KEY AUTOINCREMENT,
    kind      TEXT    NOT NULL,
    name      TEXT    NOT NULL,
    made_by   TEXT    NOT NULL,
    text      TEXT    NOT NULL,
    made      INTEGER NOT NULL,
    made_wall INTEGER NOT NULL
) STRICT;
CREATE INDEX record_by_name ON record (name, id);

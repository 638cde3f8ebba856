//! Opens and creates the database file, and checks its location, permissions and contents.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use leasehold_core::{Code, StoreErrorKind};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::{Connection, OpenFlags};

use crate::config::Settings;
use crate::conn::metadata::{Metadata, initialize};
use crate::conn::run_dir::RunDir;
use crate::conn::{retry, second_path};
use crate::error::{Failure, Result};
use crate::schema::time::{HostTime, boot_id};
use crate::schema::{APPLICATION_ID, Schema, random_id};
use crate::sys::vfs::{self, LocationLock};
use crate::sys::{self, FileId, Sharing, Stat, with_suffix};

/// Files below this size get an integrity check on every open, which takes 1 to 2 ms. Larger files are
/// checked only after a reboot, a copy or a schema upgrade.
const ALWAYS_CHECKED_SIZE: u64 = 512 << 10;

/// Returns the identity of the file at `path`, or `None` if there is none.
pub(crate) fn id_of(path: &Path) -> Result<Option<FileId>> {
    Ok(lstat(path)?.map(|stat| stat.id))
}

/// The identities of the database, its `-wal` and its `-shm`. Mutual exclusion holds only among clients that
/// share all three.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Files([Option<FileId>; 3]);

impl Files {
    /// Returns the identities of the files currently at `path`.
    pub(crate) fn at(path: &Path) -> Result<Self> {
        let companion = |suffix| id_of(&with_suffix(path, suffix));
        Ok(Self([id_of(path)?, companion("-wal")?, companion("-shm")?]))
    }

    /// Like [`at`](Self::at), for a connection that has the files `open`. Where those cannot move, this spares each
    /// operation three opens, which slow down all processes that use the files.
    pub(crate) fn current(path: &Path, open: Option<Self>) -> Result<Self> {
        open.filter(|_| !sys::OPEN_FILES_MAY_MOVE).map_or_else(|| Self::at(path), Ok)
    }
}

/// The WAL size, in pages, that triggers a checkpoint. Tombstones are in random order, so each checkpoint
/// rewrites and syncs most of their pages. At SQLite's default of 1000, a busy client spends most of its time
/// on that.
const WAL_CHECKPOINT_PAGES: i64 = 4000;

/// SQLite refuses to load a longer value. It leaves room for the row of the longest marker.
const MAX_VALUE_BYTES: i32 = 2 << 20;

/// An open, validated database.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) connection: Connection,
    pub(crate) location: LocationLock,
    pub(crate) files: Files,
    pub(crate) id: String,
    pub(crate) boot: String,
    pub(crate) run_dir: Arc<RunDir>,
    pub(crate) created: bool,
}

/// Opens the database, creating it if it does not exist.
pub(crate) fn open(settings: &Settings, time: &HostTime, schema: Schema) -> Result<Opened> {
    let path = resolve(settings)?;
    let mut created = false;
    // The file may be replaced or removed between steps. Retry a bounded number of times.
    for _ in 0..16 {
        let Some(stat) = lstat(&path)? else {
            created |= create(&path, settings, time, schema)?;
            continue;
        };
        let sharing = check_permissions(&path, settings, &stat)?;
        let file_id = stat.id;
        check_contents(&path, stat.size)?;
        let location = second_path::exclude(&path)?;
        let run_dir = Arc::new(RunDir::open(&path, sharing)?);
        let connection = connect(&path)?;
        let boot = boot_id()?;
        let id = retry::while_busy(&|| false, || {
            prepare(&connection, schema, time, file_id, &boot, &run_dir, stat.size)
        })?;
        share_companions(&path, sharing)?;
        let files = Files::at(&path)?;
        if files.0[0] == Some(file_id) {
            return Ok(Opened { connection, location, files, id, boot, run_dir, created });
        }
    }
    Err(Failure::new(StoreErrorKind::Unavailable, "the file keeps being replaced while it is being opened")
        .code(Code::REPLACED))
}

/// Resolves symbolic links in the parent directories. A link as the last component is kept, and rejected
/// later.
fn resolve(settings: &Settings) -> Result<PathBuf> {
    let Settings { path, is_default, group: _ } = settings;
    let parent = path.parent().unwrap_or(Path::new("/"));
    if *is_default {
        sys::create_directories(parent).map_err(|error| cannot_create(parent, error))?;
    }
    let resolved = std::fs::canonicalize(parent).map_err(|error| {
        let is_missing = error.kind() == ErrorKind::NotFound;
        let failure = Failure::io(format_args!("cannot use the directory {}", parent.display()), error);
        if is_missing {
            return failure.help(format!("create it first: {} {}", sys::MAKE_DIRECTORY, parent.display()));
        }
        failure
    })?;
    check_file_system(&resolved)?;
    Ok(resolved.join(path.file_name().unwrap_or_default()))
}

fn cannot_create(path: &Path, error: std::io::Error) -> Failure {
    Failure::io(format_args!("cannot create {}", path.display()), error)
}

/// Turns the error for a missing file into `None`.
fn if_present<T>(result: std::io::Result<T>, verb: &str, path: &Path) -> Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::io(format_args!("cannot {verb} {}", path.display()), error)),
    }
}

fn lstat(path: &Path) -> Result<Option<Stat>> {
    if_present(sys::stat(path), "stat", path)
}

fn check_file_system(directory: &Path) -> Result<()> {
    let shared = sys::shared_file_system(directory)
        .map_err(|error| Failure::io(format_args!("cannot stat {}", directory.display()), error))?;
    let Some(name) = shared else { return Ok(()) };
    Err(Failure::protocol(
        Code::NETWORK_FILE,
        format!("the file is on {name}; file locks are not reliable there"),
    )
    .help("use a file on a local disk, or a store designed for multiple hosts, such as redis:"))
}

/// Checks that the file's type and permissions are safe, and returns the group that shares it.
fn check_permissions(path: &Path, settings: &Settings, stat: &Stat) -> Result<Sharing> {
    let denied = |text: String| Failure::new(StoreErrorKind::Denied, text);
    if stat.is_symlink {
        return Err(denied("the file is a symbolic link".to_owned()).help(
            "use the file's real path: a link could be redirected to another file while locks are held",
        ));
    }
    if !stat.is_file {
        return Err(Failure::foreign("this is not a regular file"));
    }
    if stat.is_world_writable {
        return Err(denied("the file is world-writable, so any user could remove locks".to_owned())
            .help(format!("chmod o-w {}", path.display())));
    }
    match &settings.group {
        Some(wanted) if stat.sharing != Some(wanted.gid) => {
            Err(denied(format!("the file is not shared with the group {}", wanted.name)).help(format!(
                "chgrp {0} {1}* && chmod g+rw {1}*, while no process is using the file",
                wanted.name,
                path.display()
            )))
        }
        _ => Ok(stat.sharing),
    }
}

/// Checks that the file is a Leasehold database. Opens it as immutable, so a foreign file is not touched.
fn check_contents(path: &Path, size: u64) -> Result<()> {
    if size == 0 {
        return Err(Failure::foreign("the file is empty, so it was not created by Leasehold"));
    }
    let uri = format!("file:{}?immutable=1", escaped(path));
    let flags =
        OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let reader = Connection::open_with_flags_and_vfs(uri, flags, vfs::name())?;
    let found: rusqlite::Result<i32> = reader.query_row("PRAGMA application_id", [], |row| row.get(0));
    match found {
        Ok(APPLICATION_ID) => Ok(()),
        Ok(_) => Err(Failure::foreign("the file is a database of another program")),
        // An immutable read ignores the WAL, so the file looks corrupt during a checkpoint, and after an
        // interrupted one until the next. The real connection reads the WAL and checks again.
        Err(error) if error.sqlite_error_code() == Some(rusqlite::ErrorCode::DatabaseCorrupt) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Percent-encodes a path for a SQLite URI.
fn escaped(path: &Path) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_');
    percent_encode(path.as_os_str().as_encoded_bytes(), ESCAPED).to_string()
}

fn connect(path: &Path) -> Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
        | OpenFlags::SQLITE_OPEN_NO_MUTEX
        | OpenFlags::SQLITE_OPEN_NOFOLLOW
        | OpenFlags::SQLITE_OPEN_EXRESCODE;
    let connection = Connection::open_with_flags_and_vfs(path, flags, vfs::name())?;
    connection.busy_timeout(std::time::Duration::ZERO)?;
    // Only an invalid argument fails, and rusqlite 0.32 returns no `Result`.
    let _ = connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, MAX_VALUE_BYTES);
    connection.set_prepared_statement_cache_capacity(64);
    connection.pragma_update(None, "wal_autocheckpoint", WAL_CHECKPOINT_PAGES)?;
    if sys::NEEDS_FULL_FSYNC {
        connection.pragma_update(None, "fullfsync", true)?;
    }
    // Skip the checkpoint on close, which would cost every short `run` two fsyncs.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false)?;
    // Without this, SQLite may re-plan a prepared statement for each bound value.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    Ok(connection)
}

/// Validates an open database, updates it for this boot and returns its id. The caller retries if the
/// database is busy.
fn prepare(
    connection: &Connection,
    schema: Schema,
    time: &HostTime,
    file_id: FileId,
    boot: &str,
    run_dir: &RunDir,
    size: u64,
) -> Result<String> {
    let metadata = Metadata::read(connection)?;
    if connection.is_readonly(rusqlite::MAIN_DB)? {
        return Err(Failure::new(StoreErrorKind::Denied, "the file or its file system is read-only")
            .help("the file, its -wal and -shm and their directory must be writable by this user"));
    }
    // This writes to the file, so it comes after the checks.
    let mode: String = connection.query_row("PRAGMA journal_mode = WAL", [], |row| row.get(0))?;
    if mode != "wal" {
        return Err(Failure::new(
            StoreErrorKind::Unavailable,
            format!("cannot enable WAL: the journal mode is still {mode}"),
        ));
    }
    connection.pragma_update(None, "synchronous", "NORMAL")?;
    let current = metadata.is_current(schema, boot, file_id)?;
    if !current || size < ALWAYS_CHECKED_SIZE {
        check_integrity(connection)?;
    }
    if current {
        return Ok(metadata.id);
    }
    connection.pragma_update(None, "synchronous", "FULL")?;
    let transaction =
        rusqlite::Transaction::new_unchecked(connection, rusqlite::TransactionBehavior::Immediate)?;
    let metadata = Metadata::read(connection)?;
    let id = metadata.id.clone();
    metadata.migrate_and_recover(connection, schema, time, file_id, run_dir)?;
    transaction.commit()?;
    connection.pragma_update(None, "synchronous", "NORMAL")?;
    Ok(id)
}

fn check_integrity(connection: &Connection) -> Result<()> {
    let found: String = connection.query_row("PRAGMA quick_check(1)", [], |row| row.get(0))?;
    if found == "ok" {
        return Ok(());
    }
    Err(Failure::damaged(format!("the file is damaged ({found})")))
}

/// Creates the database atomically, so no process sees a partial file. Returns `false` if another process
/// created it first.
fn create(path: &Path, settings: &Settings, time: &HostTime, schema: Schema) -> Result<bool> {
    let sharing = settings.group.as_ref().map(|group| group.gid);
    let run_dir = RunDir::open(path, sharing)?;
    let _lock = run_dir.lock()?;
    if lstat(path)?.is_some() {
        return Ok(false);
    }
    // A stale WAL from a deleted database would be replayed into the new one.
    for suffix in ["-wal", "-shm"] {
        remove(&with_suffix(path, suffix))?;
    }
    let temporary = with_suffix(path, &format!("-{}.new", random_id()?));
    let result = create_database(&temporary, sharing, time, schema).and_then(|()| {
        // Create these first, so they never exist with the wrong group.
        create_empty(&with_suffix(path, "-wal"), sharing)?;
        create_empty(&with_suffix(path, "-shm"), sharing)?;
        run_dir.reserve_space();
        let renamed = std::fs::rename(&temporary, path).and_then(|()| sys::sync_name(path));
        renamed.map_err(|error| cannot_create(path, error))
    });
    if result.is_err() {
        for suffix in ["", "-journal"] {
            let _ = remove(&with_suffix(&temporary, suffix));
        }
    }
    result.map(|()| true)
}

fn create_database(temporary: &Path, sharing: Sharing, time: &HostTime, schema: Schema) -> Result<()> {
    create_empty(temporary, sharing)?;
    let file_id = sys::stat(temporary).map_err(|error| cannot_create(temporary, error))?.id;
    let connection = connect(temporary)?;
    connection.pragma_update(None, "synchronous", "FULL")?;
    let transaction =
        rusqlite::Transaction::new_unchecked(&connection, rusqlite::TransactionBehavior::Exclusive)?;
    initialize(&connection, schema, time, file_id)?;
    transaction.commit()?;
    // Switch to WAL last, so the main file is complete when it is renamed into place.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, false)?;
    connection.query_row("PRAGMA journal_mode = WAL", [], |_| Ok(()))?;
    connection.close().map_err(|(_, error)| error)?;
    Ok(())
}

fn create_empty(path: &Path, sharing: Sharing) -> Result<()> {
    sys::create_empty(path, sharing).map_err(|error| cannot_create(path, error))
}

fn remove(path: &Path) -> Result<()> {
    if_present(std::fs::remove_file(path), "remove", path).map(drop)
}

/// Sets the group of the `-wal` and `-shm` files. SQLite creates them with the group of the current process,
/// which would lock out other members of the sharing group.
fn share_companions(path: &Path, sharing: Sharing) -> Result<()> {
    let Some(group) = sharing else { return Ok(()) };
    for suffix in ["-wal", "-shm"] {
        let companion = with_suffix(path, suffix);
        if_present(sys::share(&companion, group), "set the group of", &companion)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_percent_encoded() {
        assert_eq!(escaped(Path::new("/a b/c?d#e%f")), "/a%20b/c%3Fd%23e%25f");
    }
}

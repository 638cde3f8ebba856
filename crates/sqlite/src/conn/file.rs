//! Opens and creates the database file, and checks its location, permissions and contents.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use leasehold_core::{Code, StoreErrorKind};
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::{Connection, OpenFlags};
use rustix::fs::{AtFlags, CWD, FileType, Gid, Mode, OFlags, Stat};
use rustix::io::Errno;

use crate::config::{Settings, with_suffix};
use crate::conn::liveness::{RunDir, Sharing};
use crate::conn::metadata::{Metadata, initialize};
use crate::conn::vfs::LocationLock;
use crate::conn::{retry, second_path, vfs};
use crate::error::{Failure, Result};
use crate::schema::time::{HostTime, boot_id};
use crate::schema::{APPLICATION_ID, Schema, random_id};

/// Files below this size get an integrity check on every open, which takes 1 to 2 ms. Larger files are
/// checked only after a reboot, a copy or a schema upgrade.
const ALWAYS_CHECKED_SIZE: i64 = 512 << 10;

/// The device and inode of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileId {
    pub(crate) device: i64,
    pub(crate) inode: i64,
}

impl FileId {
    /// Returns the identity of the file at `path`, or `None` if there is none.
    pub(crate) fn of(path: &Path) -> Result<Option<Self>> {
        Ok(lstat(path)?.as_ref().map(Self::from))
    }
}

/// The identities of the database, its `-wal` and its `-shm`. Mutual exclusion holds only among clients that
/// share all three.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Files([Option<FileId>; 3]);

impl Files {
    /// Returns the identities of the files currently at `path`.
    pub(crate) fn at(path: &Path) -> Result<Self> {
        let companion = |suffix| FileId::of(&with_suffix(path, suffix));
        Ok(Self([FileId::of(path)?, companion("-wal")?, companion("-shm")?]))
    }
}

impl From<&Stat> for FileId {
    fn from(stat: &Stat) -> Self {
        // The types differ between platforms. The values are only compared, so a bit cast is enough.
        Self { device: stat.st_dev as i64, inode: stat.st_ino as i64 }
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
        let file_id = FileId::from(&stat);
        check_contents(&path, stat.st_size)?;
        let location = second_path::exclude(&path)?;
        let run_dir = Arc::new(RunDir::open(&path, sharing)?);
        let connection = connect(&path)?;
        let boot = boot_id()?;
        let id = retry::while_busy(&|| false, || {
            prepare(&connection, schema, time, file_id, &boot, &run_dir, stat.st_size)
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
        let result = DirBuilder::new().recursive(true).mode(0o700).create(parent);
        result.map_err(|error| io(format!("cannot create {}", parent.display()), &error))?;
    }
    let resolved = std::fs::canonicalize(parent).map_err(|error| {
        let failure = io(format!("cannot use the directory {}", parent.display()), &error);
        match error.kind() {
            std::io::ErrorKind::NotFound => {
                failure.help(format!("create it first: mkdir -p {}", parent.display()))
            }
            _ => failure,
        }
    })?;
    check_file_system(&resolved)?;
    Ok(resolved.join(RunDir::file_name(path)))
}

fn io(doing: String, error: &std::io::Error) -> Failure {
    Failure::io(doing, Errno::from_io_error(error).unwrap_or(Errno::IO))
}

/// Stats a file without opening it. Closing any descriptor for the file would drop the POSIX locks that
/// this process holds on it.
fn lstat(path: &Path) -> Result<Option<Stat>> {
    match rustix::fs::lstat(path) {
        Ok(stat) => Ok(Some(stat)),
        Err(Errno::NOENT) => Ok(None),
        Err(error) => Err(Failure::io(format_args!("cannot stat {}", path.display()), error)),
    }
}

#[cfg(target_os = "linux")]
fn check_file_system(directory: &Path) -> Result<()> {
    let found = rustix::fs::statfs(directory)
        .map_err(|error| Failure::io(format_args!("cannot stat {}", directory.display()), error))?;
    let magic = found.f_type as u64 & 0xffff_ffff;
    let Some(name) = shared_file_system(magic) else { return Ok(()) };
    Err(Failure::protocol(
        Code::NETWORK_FILE,
        format!("the file is on {name}; file locks are not reliable there"),
    )
    .help("use a file on a local disk, or a store designed for multiple hosts, such as redis:"))
}

#[cfg(not(target_os = "linux"))]
fn check_file_system(_directory: &Path) -> Result<()> {
    Ok(())
}

/// Returns the name of the file system if other kernels may share it, or if its shared memory or file locks
/// are unreliable.
#[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "the magic numbers are Linux-specific"))]
fn shared_file_system(magic: u64) -> Option<&'static str> {
    Some(match magic {
        0x6969 => "NFS",
        0x517b => "SMB",
        0xff53_4d42 | 0xfe53_4d42 => "CIFS",
        0x0102_1997 => "9p",
        // virtiofs also reports this value.
        0x6573_5546 => "FUSE",
        0x5346_414f | 0x6b41_4653 => "AFS",
        0x7375_7245 => "Coda",
        0x00c3_6400 => "Ceph",
        0x0bd0_0bd0 => "Lustre",
        0x0116_1970 => "GFS2",
        0x7461_636f => "OCFS2",
        0x4750_4653 => "GPFS",
        0x1983_0326 => "BeeGFS",
        0x2003_0528 => "OrangeFS",
        0xaad7_aaea => "PanFS",
        0x564c => "NCP",
        0x786f_4256 => "a VirtualBox shared folder",
        0xbacb_acbc => "a VMware shared folder",
        0x7c7c_6673 => "a Parallels shared folder",
        _ => return None,
    })
}

/// Checks that the file's type and permissions are safe, and returns the group that shares it.
fn check_permissions(path: &Path, settings: &Settings, stat: &Stat) -> Result<Sharing> {
    let denied = |text: String| Failure::new(StoreErrorKind::Denied, text);
    match FileType::from_raw_mode(stat.st_mode) {
        FileType::RegularFile => {}
        FileType::Symlink => {
            return Err(denied("the file is a symbolic link".to_owned()).help(
                "use the file's real path: a link could be redirected to another file while locks are held",
            ));
        }
        _ => return Err(Failure::foreign("this is not a regular file")),
    }
    let mode = Mode::from_raw_mode(stat.st_mode);
    if mode.contains(Mode::WOTH) {
        return Err(denied("the file is world-writable, so any user could remove locks".to_owned())
            .help(format!("chmod o-w {}", path.display())));
    }
    let shared = mode.contains(Mode::RGRP | Mode::WGRP);
    let group = Gid::from_raw(stat.st_gid);
    match &settings.group {
        Some(wanted) if !shared || wanted.gid != group => {
            Err(denied(format!("the file is not shared with the group {}", wanted.name)).help(format!(
                "chgrp {0} {1}* && chmod g+rw {1}*, while no process is using the file",
                wanted.name,
                path.display()
            )))
        }
        _ => Ok(shared.then_some(group)),
    }
}

/// Checks that the file is a Leasehold database. Opens it as immutable, so a foreign file is not touched.
fn check_contents(path: &Path, size: i64) -> Result<()> {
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
    let bytes = path.as_os_str().as_encoded_bytes().iter();
    bytes.fold(String::new(), |text, byte| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'/' | b'-' | b'.' | b'_' => {
            text + &char::from(*byte).to_string()
        }
        _ => text + &format!("%{byte:02x}"),
    })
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
    size: i64,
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
        let failure = |error| Failure::io(format_args!("cannot create {}", path.display()), error);
        // Create these first, so they never exist with the wrong group.
        create_empty(&with_suffix(path, "-wal"), sharing)?;
        create_empty(&with_suffix(path, "-shm"), sharing)?;
        run_dir.reserve_space();
        rustix::fs::rename(&temporary, path).map_err(failure)?;
        let parent = path.parent().unwrap_or(Path::new("/"));
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let parent = rustix::fs::open(parent, flags, Mode::empty()).map_err(failure)?;
        rustix::fs::fsync(&parent).map_err(failure)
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
    let Some(file_id) = FileId::of(temporary)? else {
        return Err(Failure::io(format_args!("cannot create {}", temporary.display()), Errno::NOENT));
    };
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

/// Creates an empty file with mode 0600, or 0660 if a group shares it.
fn create_empty(path: &Path, sharing: Sharing) -> Result<()> {
    let failure = |error| Failure::io(format_args!("cannot create {}", path.display()), error);
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let fd = rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR).map_err(failure)?;
    if let Some(group) = sharing {
        rustix::fs::fchown(&fd, None, Some(group)).map_err(failure)?;
        rustix::fs::fchmod(&fd, Mode::RUSR | Mode::WUSR | Mode::RGRP | Mode::WGRP).map_err(failure)?;
    }
    Ok(())
}

fn remove(path: &Path) -> Result<()> {
    match rustix::fs::unlink(path) {
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(error) => Err(Failure::io(format_args!("cannot remove {}", path.display()), error)),
    }
}

/// Sets the group of the `-wal` and `-shm` files. SQLite creates them with the group of the current process,
/// which would lock out other members of the sharing group.
fn share_companions(path: &Path, sharing: Sharing) -> Result<()> {
    let Some(group) = sharing else { return Ok(()) };
    for suffix in ["-wal", "-shm"] {
        let companion = with_suffix(path, suffix);
        let Some(stat) = lstat(&companion)? else { continue };
        let ours = stat.st_uid == rustix::process::geteuid().as_raw();
        if ours && stat.st_gid != group.as_raw() {
            rustix::fs::chownat(CWD, &companion, None, Some(group), AtFlags::SYMLINK_NOFOLLOW).map_err(
                |error| Failure::io(format_args!("cannot set the group of {}", companion.display()), error),
            )?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_file_systems_are_detected() {
        for (magic, name) in
            [(0x6969, "NFS"), (0xfe53_4d42, "CIFS"), (0x6573_5546, "FUSE"), (0x0102_1997, "9p")]
        {
            assert_eq!(shared_file_system(magic), Some(name));
        }
        // ext4, xfs, btrfs, tmpfs, overlayfs, zfs, f2fs
        for magic in [0xef53, 0x5846_5342, 0x9123_683e, 0x0102_1994, 0x794c_7630, 0x2fc1_2fc1, 0xf2f5_2010] {
            assert_eq!(shared_file_system(magic), None, "{magic:x}");
        }
    }

    #[test]
    fn paths_are_percent_encoded() {
        assert_eq!(escaped(Path::new("/a b/c?d#e%f")), "/a%20b/c%3fd%23e%25f");
    }
}

//! Opening the database: which files are rejected, which are created, and by which process.

#[cfg(unix)]
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use leasehold_core::{ClaimKind, Code, Error, QueuePolicy, ReleaseMode, Store, StoreErrorKind};
use leasehold_sqlite::SqliteStore;

use crate::support::{ChildProcess, acquire, claim, granted, open, sql, url};

/// A test case: what is at the path, and the expected error.
struct BadFile {
    description: &'static str,
    make: fn(&Path),
    code: Code,
    kind: StoreErrorKind,
}

const BAD_FILES: &[BadFile] = &[
    BadFile {
        description: "a text file",
        make: |path| std::fs::write(path, "remember the milk\n".repeat(100)).unwrap(),
        code: Code::FOREIGN,
        kind: StoreErrorKind::Protocol,
    },
    BadFile {
        description: "an empty file",
        make: |path| std::fs::write(path, "").unwrap(),
        code: Code::FOREIGN,
        kind: StoreErrorKind::Protocol,
    },
    BadFile {
        description: "a database of another program",
        make: |path| sql(path, "CREATE TABLE member (id); INSERT INTO member VALUES (1)"),
        code: Code::FOREIGN,
        kind: StoreErrorKind::Protocol,
    },
    BadFile {
        description: "a foreign database with our application id",
        make: |path| sql(path, "PRAGMA application_id = 0x4c484c44; CREATE TABLE cat (id)"),
        code: Code::FOREIGN,
        kind: StoreErrorKind::Protocol,
    },
    BadFile {
        description: "a corrupt database",
        make: |path| {
            make(path);
            sql(path, "PRAGMA wal_checkpoint(TRUNCATE)");
            let mut bytes = std::fs::read(path).unwrap();
            bytes[4096..8192].fill(0xa5);
            std::fs::write(path, bytes).unwrap();
        },
        code: Code::CORRUPT,
        kind: StoreErrorKind::Protocol,
    },
    BadFile {
        description: "a database of another machine",
        make: |path| {
            make(path);
            sql(path, "UPDATE state SET boot = 'elsewhere', machine = 'another'");
        },
        code: Code::OTHER_MACHINE,
        kind: StoreErrorKind::Protocol,
    },
    BadFile {
        description: "a database of a newer version",
        make: |path| {
            make(path);
            sql(path, "UPDATE state SET compatible = 99; PRAGMA user_version = 99");
        },
        code: Code::NEWER_SCHEMA,
        kind: StoreErrorKind::Protocol,
    },
    #[cfg(unix)]
    BadFile {
        description: "a symbolic link",
        make: |path| {
            make(&path.with_extension("real"));
            symlink(path.with_extension("real"), path).unwrap();
        },
        code: Code::DENIED,
        kind: StoreErrorKind::Denied,
    },
    #[cfg(unix)]
    BadFile {
        description: "a world-writable file",
        make: |path| {
            make(path);
            std::fs::set_permissions(path, PermissionsExt::from_mode(0o666)).unwrap();
        },
        code: Code::DENIED,
        kind: StoreErrorKind::Denied,
    },
    BadFile {
        description: "a directory",
        make: |path| std::fs::create_dir(path).unwrap(),
        code: Code::FOREIGN,
        kind: StoreErrorKind::Protocol,
    },
];

/// Creates a Leasehold database and closes it.
fn make(path: &Path) {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(open(path).close()).unwrap();
}

fn contents(path: &Path) -> Option<Vec<u8>> {
    std::fs::read(path).ok()
}

#[test]
fn unusable_files_are_rejected_and_left_unchanged() {
    for BadFile { description, make, code, kind } in BAD_FILES {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("locks.db");
        make(&path);
        let before = contents(&path);
        let error = SqliteStore::open(&url(&path)).expect_err(description);
        let Error::Store(shown) = &error else { panic!("{description}: {error:?}") };
        assert_eq!((error.code(), shown.kind), (*code, *kind), "{description}: {error}");
        assert!(error.to_string().contains(path.to_str().unwrap()), "{description}: {error}");
        if path.is_file() {
            assert!(error.help().is_some(), "{description}: {error}");
        }
        assert_eq!(contents(&path), before, "{description} was altered");
        println!("{description}: {error}\n  hint: {}", error.help().unwrap_or_default());
    }
}

#[test]
fn a_missing_directory_is_an_error_with_a_hint() {
    let dir = tempfile::tempdir().unwrap();
    let error = SqliteStore::open(&url(&dir.path().join("no/such/locks.db"))).unwrap_err();
    assert!(error.is_retryable(), "it may be mounted later: {error}");
    assert!(error.help().unwrap().contains(if cfg!(windows) { "mkdir " } else { "mkdir -p" }), "{error}");
}

#[test]
fn file_is_created_once_and_private() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(if cfg!(windows) { "a b#d%20é.db" } else { "a b?c#d%20é.db" });
    let text = path.to_str().unwrap().replace('%', "%25").replace('?', "%3f");
    let url = format!("sqlite:{text}").parse().unwrap();
    let store = SqliteStore::open(&url).unwrap();
    assert!(store.created());
    assert_eq!(store.path(), path);
    assert!(!SqliteStore::open(&url).unwrap().created());
    for entry in std::fs::read_dir(dir.path()).unwrap() {
        let entry = entry.unwrap();
        #[cfg(unix)]
        assert_eq!(entry.metadata().unwrap().mode() & 0o077, 0, "{entry:?}");
        assert!(!entry.file_name().to_str().unwrap().ends_with(".new"), "{entry:?} was left behind");
    }
    assert_eq!(store.to_string(), format!("sqlite:{}", path.display()));
}

#[cfg(unix)]
#[tokio::test]
async fn group_option_applies_to_all_files() {
    let gid = 54_321;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let shared = format!("sqlite:{}?group={gid}", path.display()).parse().unwrap();
    let store = match SqliteStore::open(&shared) {
        Ok(store) => store,
        Err(error) => {
            println!("{error}\nskipped: only root can change a file to any group");
            return;
        }
    };
    granted(&store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap());
    let mut pending = vec![dir.path().to_owned()];
    let mut seen = 0;
    while let Some(directory) = pending.pop() {
        for entry in std::fs::read_dir(&directory).unwrap() {
            let entry = entry.unwrap();
            let found = entry.metadata().unwrap();
            assert_eq!((found.gid(), found.mode() & 0o066), (gid, 0o060), "{entry:?}");
            seen += 1;
            if found.is_dir() {
                pending.push(entry.path());
            }
        }
    }
    // The database, -wal, -shm and the -run directory, which holds the reserve file and one client's liveness file
    // and socket.
    assert_eq!(seen, 7);
    // A client without the option can share the file. One that names a different group is denied.
    SqliteStore::open(&url(&path)).unwrap();
    let other = format!("sqlite:{}?group=54322", path.display()).parse().unwrap();
    assert_eq!(SqliteStore::open(&other).unwrap_err().code(), Code::DENIED);
}

#[test]
fn one_of_fifty_processes_creates_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let mut racers: Vec<_> =
        (0..50).map(|_| ChildProcess::start("race", &[path.to_str().unwrap()])).collect();
    for racer in &mut racers {
        assert_eq!(racer.recv(), "ready");
    }
    for racer in &mut racers {
        racer.send("go");
    }
    let mut made = 0;
    let mut tokens = Vec::new();
    for racer in &mut racers {
        let reply = racer.recv();
        let (created, token) = reply.split_once(' ').unwrap();
        made += usize::from(created == "true");
        tokens.push(token.to_owned());
    }
    assert_eq!(made, 1);
    tokens.sort();
    tokens.dedup();
    assert_eq!(tokens.len(), 50, "each process must get its own token");
    racers.into_iter().for_each(ChildProcess::expect_success);
    let permanent: &[&str] = if cfg!(windows) { &["lock", "reserve"] } else { &["reserve"] };
    let mut left: Vec<_> = std::fs::read_dir(dir.path().join("locks.db-run")).unwrap().flatten().collect();
    left.sort_by_key(std::fs::DirEntry::file_name);
    assert!(
        left.iter().map(std::fs::DirEntry::file_name).eq(permanent.iter().copied()),
        "exited clients must leave no files: {left:?}"
    );
}

#[tokio::test]
async fn stale_wal_is_not_replayed_into_a_new_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    granted(&store.claim(&claim("old", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap());
    store.close().await.unwrap();
    std::fs::remove_file(&path).unwrap();
    assert!(std::fs::metadata(dir.path().join("locks.db-wal")).unwrap().len() > 0);
    let store = open(&path);
    assert!(store.created());
    assert!(store.list("", None).await.unwrap().is_empty());
}

#[tokio::test]
async fn short_lived_clients_keep_the_wal_small() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let mut longest = 0;
    for _ in 0..200 {
        let store = open(&path);
        let mine = claim("x", QueuePolicy::Now);
        granted(&store.claim(&mine, ClaimKind::Ordinary).await.unwrap());
        store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
        store.close().await.unwrap();
        longest = longest.max(std::fs::metadata(dir.path().join("locks.db-wal")).unwrap().len());
    }
    assert!(longest < 1 << 20, "the WAL grew to {longest} bytes");
}

#[tokio::test]
async fn read_only_directory_gives_a_clear_error() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ro/locks.db");
    std::fs::create_dir(path.parent().unwrap()).unwrap();
    open(&path).close().await.unwrap();
    let Some(_mount) = Mount::read_only(path.parent().unwrap()) else {
        println!("skipped: only root can mount a directory read-only");
        return;
    };
    let error = SqliteStore::open(&url(&path)).unwrap_err();
    assert_eq!(error.code(), Code::DENIED, "{error}");
    assert!(!error.to_string().contains("SQLITE"), "{error}");
    let error = SqliteStore::open(&url(&path.with_file_name("new.db"))).unwrap_err();
    assert_eq!(error.code(), Code::DENIED, "{error}");
}

/// A mount that is unmounted on drop.
pub(crate) struct Mount(PathBuf);

impl Mount {
    pub(crate) fn run(arguments: &[&str], at: &Path) -> Option<Self> {
        let done = std::process::Command::new("mount").args(arguments).arg(at).output().ok()?;
        done.status.success().then(|| Self(at.to_owned()))
    }

    fn read_only(at: &Path) -> Option<Self> {
        let mount = Self::run(&["--bind", at.to_str()?], at)?;
        let again =
            std::process::Command::new("mount").args(["-o", "remount,bind,ro"]).arg(at).output().ok()?;
        again.status.success().then_some(mount)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = std::process::Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[tokio::test]
async fn slow_writer_is_waited_for() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let mut hog = ChildProcess::start("hog", &[path.to_str().unwrap()]);
    assert_eq!(hog.recv(), "writing");
    let mine = claim("a", QueuePolicy::Now);
    hog.send("two seconds");
    granted(&store.claim(&mine, ClaimKind::Ordinary).await.unwrap());
    // A writer that never finishes causes a clear error, and the request is not executed.
    hog.send("for ever");
    assert_eq!(hog.recv(), "ended");
    assert_eq!(hog.recv(), "writing");
    let error = store.claim(&claim("b", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.is_retryable() && !error.outcome_unknown(), "{error}");
    assert!(!error.to_string().contains("database is locked"), "{error}");
    hog.kill();
    acquire(&store, &claim("b", QueuePolicy::Any)).await;
}

//! Other users: their files, and their `LEASE_SOCK` requests and responses, which are not trusted. Reports a
//! skip if the test cannot switch users.

use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::Path;

use leasehold_testbed::wait;
use rustix::process::{Uid, geteuid};
use rustix::thread::set_thread_res_uid;

use crate::fixture::{Finish as _, Fixture, binary};

const REQUEST: &[u8] = b"GET /lease HTTP/1.1\r\n\r\n";

fn is_root() -> bool {
    if !geteuid().is_root() {
        eprintln!("skipped: only root may become another user; run as root");
    }
    geteuid().is_root()
}

/// Runs `action` as the user `nobody`. Linux tracks user ids per thread, so other threads are unaffected.
fn as_other_user<T: Send>(action: impl FnOnce() -> T + Send) -> T {
    let nobody = Uid::from_raw(65534);
    let work = || {
        set_thread_res_uid(nobody, nobody, nobody).unwrap();
        action()
    };
    std::thread::scope(|scope| scope.spawn(work).join().unwrap())
}

fn open_to_all(path: &Path) {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o777)).unwrap();
}

#[test]
fn requests_from_another_user_are_refused() {
    if !is_root() {
        return;
    }
    let env = Fixture::sqlite().initialized();
    let holder = env.hold(&[], "echo $LEASE_SOCK > sock; until [ -e done ]; do sleep 0.02; done");
    wait::until("the socket path is written", || env.read("sock").ends_with('\n'));
    let path = env.path(env.read("sock").trim_end());
    let request_lease = || {
        let mut stream = UnixStream::connect(&path)?;
        // The server may have closed the connection already.
        let _ = stream.write_all(REQUEST);
        let mut response = Vec::new();
        let _ = stream.read_to_end(&mut response);
        Ok::<_, std::io::Error>(response)
    };
    open_to_all(&env.path(""));
    let refused = as_other_user(request_lease).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::PermissionDenied, "the directory must be private");
    // Even with open permissions on the directory and the socket, the peer's user id is checked.
    open_to_all(path.parent().unwrap());
    open_to_all(&path);
    assert_eq!(as_other_user(request_lease).unwrap(), b"", "another user got a response");
    assert!(request_lease().unwrap().starts_with(b"HTTP/1.1 200 OK\r\n"));
    env.write("done", "");
    assert_eq!(holder.wait().exit_code(), 0);
}

#[test]
fn responses_from_another_user_are_ignored() {
    if !is_root() {
        return;
    }
    let env = Fixture::sqlite().initialized();
    let dir = env.path("theirs");
    std::fs::create_dir(&dir).unwrap();
    open_to_all(&env.path(""));
    open_to_all(&dir);
    let check = |path: &Path| {
        let mut check = env.leasehold(&["check"]);
        check.env("LEASE_NAME", "demo").env("LEASE_TOKEN", "7").env("LEASE_SOCK", path);
        check.finish().exit_code()
    };
    let body = r#"{"v":1,"name":"demo","token":7,"state":"held","left_ms":60000,"problem":null}"#;
    let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let bind = |name: &str| {
        let path = dir.join(name);
        (UnixListener::bind(&path).unwrap(), path)
    };
    for (user, (listener, path), expected) in [
        // Both responses are valid. Only the user who sends them differs.
        ("us", bind("ours"), 0),
        ("another user", as_other_user(|| bind("stranger")), 79),
    ] {
        let server = std::thread::spawn({
            let response = response.clone();
            move || {
                let (mut stream, _) = listener.accept().unwrap();
                let mut request = [0; 1024];
                // The client sends no request to another user's socket.
                if stream.read(&mut request).is_ok_and(|read| read > 0) {
                    stream.write_all(response.as_bytes()).unwrap();
                }
            }
        });
        assert_eq!(check(&path), expected, "answered by {user}");
        server.join().unwrap();
    }
}

#[test]
fn inaccessible_home_of_another_user_is_skipped() {
    if !is_root() {
        return;
    }
    let env = Fixture::sqlite();
    env.write_config("");
    let status = || {
        // The other user may be unable to reach the binary by its path.
        let mut command = env.command("/proc/self/fd/0");
        command.stdin(std::fs::File::open(binary()).unwrap()).current_dir("/").uid(65534).gid(65534);
        command.args(["status", "a", "--store", "memory:"]).finish()
    };
    std::fs::set_permissions(env.path(""), std::fs::Permissions::from_mode(0o700)).unwrap();
    let output = status();
    assert_eq!(output.exit_code(), 1, "{output:?}");
    // In the user's own home, an unreadable file is still an error.
    std::os::unix::fs::chown(env.path(""), Some(65534), None).unwrap();
    let output = status();
    assert_eq!(output.exit_code(), 78, "{output:?}");
}

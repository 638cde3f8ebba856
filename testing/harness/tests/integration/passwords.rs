//! A holder keeps its lease while the password is rotated, with a `password_file` or a callback.
#![cfg_attr(xtask, tier(default))]

use std::time::Duration;

use leasehold::{Code, Error, Leasehold};
use leasehold_harness::servers::{etcd, mysql, or_skip, postgres, redis};
use leasehold_testbed::wait;

const TIMEOUT: Duration = Duration::from_secs(20);
const TTL: Duration = Duration::from_secs(600);

/// Waits for the `expected` error. Requests on connections that were just closed may fail first.
async fn fails(client: &Leasehold, expected: impl Fn(&Error) -> bool) {
    wait::until_async("a request fails as expected", async || {
        // Unlike `inspect`, this request is not retried until the timeout.
        let error = client.end_cooldown("job", client.owner()).await.err();
        println!("{error:?}");
        assert!(!format!("{error:?}").contains("hunter"), "{error:?}");
        error.as_ref().is_some_and(&expected)
    })
    .await;
}

/// `url` has the user `locks` and no options. `rotate` sets that user's password and ends its sessions.
async fn survives_rotation(url: &str, rotate: impl Fn(&str)) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("password");
    let url = format!("{url}?timeout=20s");
    rotate("hunter1");
    std::fs::write(&file, "hunter1\n").unwrap();
    let builder = || Leasehold::builder().timeout(TIMEOUT);
    let by_file = builder().connect(&format!("{url}&password_file={}", file.display())).await.unwrap();
    let source = file.clone();
    let by_callback = builder().password_callback(move || Ok(std::fs::read_to_string(&source)?));
    let by_callback = by_callback.connect(&url).await.unwrap();
    let first = by_file.lock("first").ttl(TTL).acquire().await.unwrap();
    let second = by_callback.lock("second").ttl(TTL).acquire().await.unwrap();

    // While the new password cannot be read, the refusal of the old one is an outage.
    std::fs::remove_file(&file).unwrap();
    rotate("hunter2");
    for (client, source) in [(&by_file, "password_file="), (&by_callback, "password callback")] {
        fails(client, |error| error.is_retryable() && error.to_string().contains(source)).await;
    }
    std::fs::write(&file, "hunter-wrong\n").unwrap();
    fails(&by_file, |error| error.code() == Code::DENIED).await;
    std::fs::write(&file, "hunter2\n").unwrap();
    for (client, lease) in [(&by_file, first), (&by_callback, second)] {
        // A connection attempt that began before the file was written may still be refused.
        wait::until_async("the new password is used", async || {
            let Err(error) = client.inspect("job").await else { return true };
            assert_eq!(error.code(), Code::DENIED, "{error:?}");
            false
        })
        .await;
        assert!(lease.check().is_ok());
        lease.release().await.unwrap();
    }

    // The file follows the server late, and a job and a lease end in between.
    let lease = by_file.lock("first").ttl(TTL).acquire().await.unwrap();
    let (ended, has_ended) = tokio::sync::oneshot::channel();
    let job = by_file.job("keyed").key("k").ttl(TTL);
    let run = job.run(async |_| {
        rotate("hunter3");
        fails(&by_file, |error| error.code() == Code::DENIED).await;
        ended.send(()).unwrap();
        Ok::<_, Error>(())
    });
    let follow = async {
        has_ended.await.unwrap();
        let write = async {
            tokio::time::sleep(Duration::from_secs(2)).await;
            std::fs::write(&file, "hunter3\n").unwrap();
        };
        tokio::join!(lease.release(), write).0.unwrap();
    };
    assert!(matches!(tokio::join!(run, follow).0.unwrap(), leasehold::JobOutcome::Ran(Ok(()))));
    assert!(by_file.inspect("first").await.unwrap().holders.is_empty());
    let again = job.run(async |_| -> Result<(), Error> { panic!("the job has run again") }).await.unwrap();
    assert!(matches!(again, leasehold::JobOutcome::Skipped(_)));
}

fn rotate_redis(server: &leasehold_harness::servers::Server, password: &str) {
    let rules = ["ACL", "SETUSER", "locks", "on", "resetpass", &format!(">{password}"), "~*", "&*", "+@all"];
    assert_eq!(redis::query(server, &rules).unwrap(), "+OK\r\n");
    redis::query(server, &["CLIENT", "KILL", "USER", "locks"]).unwrap();
}

#[tokio::test]
async fn redis() {
    let Some(server) = or_skip(redis::Redis::default().start()) else { return };
    survives_rotation(&format!("redis://locks@{}", server.address()), |password| {
        rotate_redis(&server, password)
    })
    .await;
}

#[tokio::test]
async fn postgres() {
    let Some(server) = or_skip(postgres::Postgres::default().start()) else { return };
    let rotate = |password: &str| {
        postgres::query(&server, &format!("ALTER ROLE locks PASSWORD '{password}'")).unwrap();
        postgres::terminate_backends(&server).unwrap();
    };
    survives_rotation(&format!("postgres://locks@{}/locks", server.address()), rotate).await;
}

async fn on_mysqld(config: mysql::Mysqld) {
    let Some(server) = or_skip(config.start()) else { return };
    let rotate = |password: &str| {
        let alter = |host| format!("ALTER USER locks@'{host}' IDENTIFIED BY '{password}';");
        mysql::query(&server, &["localhost", "127.0.0.1", "%"].map(alter).concat()).unwrap();
        mysql::kill_connections(&server).unwrap();
    };
    survives_rotation(&format!("mysql://locks@{}/locks", server.address()), rotate).await;
}

#[tokio::test]
async fn mariadb() {
    on_mysqld(mysql::Mysqld::mariadb()).await;
}

#[tokio::test]
async fn mysql() {
    on_mysqld(mysql::Mysqld::mysql()).await;
}

#[tokio::test]
async fn etcd() {
    let Some(server) = or_skip(etcd::Etcd::default().without_login().start()) else { return };
    for (path, body) in [
        ("user/add", r#"{"name":"root","password":"admin"}"#),
        ("user/add", r#"{"name":"locks","password":"unset"}"#),
        ("role/add", r#"{"name":"root"}"#),
        ("user/grant", r#"{"user":"root","role":"root"}"#),
        ("user/grant", r#"{"user":"locks","role":"root"}"#),
        ("enable", "{}"),
    ] {
        etcd::query(&server, &format!("/v3/auth/{path}"), body).unwrap();
    }
    let Some(etcdctl) = or_skip(leasehold_harness::servers::require("etcdctl")) else { return };
    // A new password invalidates the user's tokens.
    let rotate = |password: &str| {
        let input = server.folder().join("input");
        std::fs::write(&input, format!("{password}\n")).unwrap();
        let mut command = std::process::Command::new(&etcdctl);
        command.arg(format!("--endpoints={}", server.address()));
        command.args(["--dial-timeout=60s", "--command-timeout=60s", "--user=root:admin"]);
        command.args(["user", "passwd", "locks", "--interactive=false"]);
        let output = command.stdin(std::fs::File::open(input).unwrap()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    survives_rotation(&format!("etcd://locks@{}", server.address()), rotate).await;
}

#[test]
fn redlock_with_client_certificates_and_a_blocking_callback() {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use leasehold_harness::servers::certificates::{CertificateKind, Certificates, HOST};
    use leasehold_harness::servers::nodes::Nodes;

    let folder = tempfile::tempdir().unwrap();
    let files = Certificates::of(folder.path());
    CertificateKind::Issued.make(&files).unwrap();
    let config =
        redis::Redis { tls: true, certificates: Some(folder.path().to_owned()), ..Default::default() };
    let config = config.without_login().line("tls-auth-clients yes").line("requirepass hunter2");
    let Some(nodes) = or_skip(Nodes::start(3, &config)) else { return };
    let options = format!(
        "?restart_delay=0s&node_timeout=5s&server_name={HOST}&ca={}&{}",
        files.ca.display(),
        files.identity()
    );
    let url = nodes.url(&options).replace("+redis:", "+rediss:");
    let is_ready = Arc::new(AtomicBool::new(false));
    let connect = |url: &str| {
        let is_ready = is_ready.clone();
        let callback = move || {
            if is_ready.load(Ordering::SeqCst) { Ok("hunter2".to_owned()) } else { Err("no token".into()) }
        };
        leasehold::blocking::Leasehold::builder().timeout(TIMEOUT).password_callback(callback).connect(url)
    };
    let error = connect(&url).unwrap_err();
    assert!(!error.is_retryable() && error.to_string().contains("no token"), "{error}");
    is_ready.store(true, Ordering::SeqCst);
    assert!(connect(&url.replace("://", "://:other@")).unwrap_err().to_string().contains("twice"));
    let client = connect(&url).unwrap();
    client.lock("job").ttl(TIMEOUT * 3).acquire().unwrap().release().unwrap();
}

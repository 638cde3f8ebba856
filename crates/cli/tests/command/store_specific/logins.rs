//! A wrong configuration is refused with exit 77, also under a fail-open policy.

use leasehold_testbed::servers::certificates::HOST;
use leasehold_testbed::servers::mysql::{self, Mysqld};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::pgbouncer::PgBouncer;
use leasehold_testbed::servers::postgres::{self, Postgres};

use crate::fixture::Fixture;

/// Asserts that `url` is refused with a message that contains `hint`, and that the command does not run.
fn assert_refused(url: &str, hint: &str) {
    let run = Fixture::sqlite().run(&["-s", url, "run", "job", "--store-down", "run", "--", "echo", "ran"]);
    assert_eq!((run.code, run.stdout.as_str()), (Some(77), ""), "{url}: {run:?}");
    assert!(run.stderr.contains(hint), "{url}: {run:?}");
}

#[test]
fn postgres_refuses_a_missing_password_and_missing_tls() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    assert_refused(&format!("postgres://locks@{}/locks", server.address()), "password_file=");
    assert_refused(&format!("{}?sslmode=require", postgres::url(&server)), "sslmode=");
    // A later host that is down does not turn the refusal into an outage.
    let Some(mut down) = or_skip(PgBouncer::start_for(&server)) else { return };
    assert_refused(&format!("postgres://{}{}/nowhere", down.login(), down.address()), "pooler");
    down.kill();
    assert_refused(&format!("postgres://locks@{},{}/locks", server.address(), down.address()), "password");
}

#[test]
fn postgres_refuses_an_untrusted_certificate() {
    let mut settings = Postgres::default();
    settings.tls = true;
    let Some(server) = or_skip(settings.start()) else { return };
    let url = format!("postgres://locks@{HOST}:{}/locks?sslmode=verify-full", server.address().port());
    assert_refused(&url, "sslrootcert=");
}

#[test]
fn mysql_needs_tls_for_the_first_login_with_caching_sha2_password() {
    let Some(server) = or_skip(Mysqld::mysql().start()) else { return };
    let url = mysql::url(&server);
    assert_refused(&format!("{url}?ssl-mode=disabled"), "ssl-mode=required");
    assert_refused(&format!("{url}?ssl-mode=verify_identity"), "ca=");
    let run = Fixture::sqlite().run(&["-s", &url, "run", "job", "--", "echo", "ran"]);
    assert_eq!((run.code, run.stdout.as_str()), (Some(0), "ran\n"), "{run:?}");
}

#[test]
fn mariadb_refuses_a_locked_account() {
    let Some(server) = or_skip(Mysqld::mariadb().start()) else { return };
    mysql::query(&server, "CREATE USER closed@'127.0.0.1' ACCOUNT LOCK").unwrap();
    assert_refused(&format!("mysql://closed@{}/locks", server.address()), "account");
}

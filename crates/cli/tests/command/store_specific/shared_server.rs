//! A SQL store that shares its server with the application: schemas, table locks and poolers.

use leasehold_testbed::servers::mysql::{self, Flavor, Mysqld};
use leasehold_testbed::servers::pgbouncer::{self, PgBouncer};
use leasehold_testbed::servers::{or_skip, postgres};
use leasehold_testbed::wait;

use crate::fixture::{Fixture, Kind, Process};

#[test]
fn only_init_creates_a_postgres_schema() {
    let Some(fixture) = Fixture::start(Kind::Postgres) else { return };
    let url = |schema: &str| format!("{}?schema={schema}&timeout=30s", fixture.direct_url());
    let run = |schema: &str| fixture.run(&["-s", &url(schema), "run", "job", "--", "true"]);
    let refused = run("Our$$Locks");
    assert!(refused.code == Some(76) && refused.stderr.contains("with `leasehold init`"), "{refused:?}");
    let inits: Vec<_> = (0..4).map(|_| fixture.spawn(&["-s", &url("Our$$Locks"), "init"])).collect();
    for init in inits {
        let init = init.wait();
        assert_eq!(init.code, Some(0), "{init:?}");
    }
    assert_eq!(run("Our$$Locks").code, Some(0));
    let query = |sql: &str| postgres::query(fixture.server(), sql).unwrap();
    assert_eq!(query("SELECT count(*) FROM pg_tables WHERE schemaname = 'public'"), "0");

    // The printed SQL also works for an owner of the schema who may not create one.
    query("CREATE SCHEMA given AUTHORIZATION locks; REVOKE CREATE ON DATABASE locks FROM locks");
    let printed = |schema: &str| fixture.run(&["-s", &url(schema), "init", "--print", "schema.sql"]).stdout;
    query(&format!("SET ROLE locks; {}", printed("given")));
    let denied = fixture.run(&["-s", &url("other"), "init"]);
    assert!(denied.code == Some(77) && denied.stderr.contains("--print schema.sql"), "{denied:?}");
    query(&printed("other"));
    assert_eq!(query("SELECT count(*) FROM other.leasehold_layout, given.leasehold_layout"), "1");
}

fn table_lock_is_named(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let fixture = Fixture::with_server(Kind::Mysql, server);
    let query = |sql: &str| mysql::query(fixture.server(), sql);
    let sleeper =
        || query("SELECT id FROM information_schema.processlist WHERE state = 'User sleep'").unwrap();
    let holder =
        fixture.spawn(&["run", "backup", "--ttl", "15s", "--", "sh", "-c", "touch held; exec sleep 60"]);
    wait::until("the job runs", || fixture.path("held").exists());
    let (stopped, refused) = std::thread::scope(|scope| {
        // What mariadb-dump and mysqldump do by default.
        scope.spawn(|| {
            drop(query("LOCK TABLES leasehold_claim READ LOCAL, leasehold_name READ LOCAL; SELECT SLEEP(60)"))
        });
        wait::until("the tables are locked", || !sleeper().is_empty());
        let refused = fixture.run(&["run", "other", "--", "true"]);
        let stopped = holder.wait();
        query(&format!("KILL {}", sleeper())).unwrap();
        (stopped, refused)
    });
    assert!(
        stopped.code == Some(79) && stopped.stderr.contains("a table lock blocked its renewal"),
        "{stopped:?}"
    );
    assert!(refused.code == Some(69) && refused.stderr.contains("a table lock"), "{refused:?}");
}

#[test]
fn a_table_lock_is_named_on_mariadb() {
    table_lock_is_named(Flavor::MariaDb);
}

#[test]
fn a_table_lock_is_named_on_mysql() {
    table_lock_is_named(Flavor::MySql);
}

#[test]
fn doctor_advises_a_ttl_behind_pgbouncer() {
    let Some(fixture) = Fixture::start(Kind::Postgres) else { return };
    let Some(pooler) = or_skip(PgBouncer::start_for(fixture.server())) else { return };
    let finding = |url: &str, ttl: &str| {
        std::fs::write(fixture.path("ttl.toml"), format!("[run]\nttl = '{ttl}'\n")).unwrap();
        let doctor = fixture.run(&["-s", url, "--config", "ttl.toml", "doctor"]);
        doctor
            .stdout
            .lines()
            .find(|line| line.contains(" pooler "))
            .map(|line| (line[..4].to_owned(), doctor.stdout.contains("--ttl 60s")))
    };
    assert_eq!(finding(&pgbouncer::url(&pooler), "30s"), Some(("warn".to_owned(), true)));
    assert_eq!(finding(&pgbouncer::url(&pooler), "60s"), Some(("ok  ".to_owned(), false)));
    assert_eq!(finding(&fixture.direct_url(), "30s"), None);
}

#[test]
fn the_advised_ttl_outlasts_a_restart_behind_pgbouncer() {
    let Some(mut server) = or_skip(postgres::Postgres::default().start()) else { return };
    let Some(pooler) = or_skip(PgBouncer::start_for(&server)) else { return };
    let fixture = Fixture::sqlite();
    let url = pgbouncer::url(&pooler);
    let hold = "touch held; until [ -e done ]; do sleep 0.1; done";
    let mut holder =
        fixture.leasehold(&["-s", &url, "run", "job", "--ttl", "60s", "-vv", "--", "sh", "-c", hold]);
    let mut holder = Process::spawn(holder.stderr(std::fs::File::create(fixture.path("log")).unwrap()));
    wait::until("the job runs", || fixture.path("held").exists());
    // The worst moment: the lease is due for renewal, and the pooler's pause has just begun.
    server.kill();
    wait::until("a renewal fails", || fixture.read("log").contains("renewal failed"));
    server.restart().unwrap();
    wait::until("a renewal succeeds", || {
        fixture.read("log").contains("job: renewed") || !holder.is_running()
    });
    fixture.write("done", "");
    assert_eq!(holder.wait().code, Some(0), "{}", fixture.read("log"));
}

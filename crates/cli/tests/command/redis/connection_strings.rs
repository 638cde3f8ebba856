//! Other clients' connection strings reach the same locks, and their passwords are never printed.

use std::os::unix::fs::PermissionsExt;

use leasehold_testbed::servers::cluster::{Cluster, ClusterConfig};
use leasehold_testbed::servers::mysql::{Flavor, Mysqld};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::postgres::{PASSWORD, Postgres};
use leasehold_testbed::servers::redis::{Redis, query, socket};
use leasehold_testbed::servers::sentinel::{NAME, SentinelConfig, SentinelDeployment};

use crate::fixture::Fixture;

#[test]
fn every_spelling_reaches_the_same_lock() {
    let redis = Redis::default().without_login().line("user locks on >hunter2 ~* &* +@all");
    let Some(env) = super::start(redis) else { return };
    let server = env.server();
    let address = server.address();
    let socket = socket(server);
    let socket = socket.display();
    let _holder = env.hold(&["-s", &format!("redis://{address}/3")], "sleep 600");
    let status = |store: &str| {
        let output = env.run(&["status", "demo", "-vv", "-s", store]);
        assert!(!format!("{output:?}").contains("hunter2"), "{output:?}");
        output.exit_code()
    };
    for store in [
        format!(" \"REDIS://:@{address}/3\" "),
        format!("redis://{address}?db=3&username=locks&password=hunter2&socket_timeout=30&family=0"),
        format!("unix://locks:hunter2@{socket}?db=3"),
        format!("redis-socket://{socket}?database=3&clientName=app"),
    ] {
        assert_eq!(status(&store), 0, "{store}");
    }
    assert_eq!(status(&format!("unix://{socket}")), 1, "database 0 has no such lock");
    assert_eq!(status(&format!("unix://locks:wrong@{socket}?db=3")), 77);
}

/// Returns the exit code of `status` for a lock that nobody holds.
fn status_of_free_lock(store: &str) -> i32 {
    let env = Fixture::sqlite();
    env.run(&["status", "demo", "--timeout", "60s", "-s", store]).exit_code()
}

#[test]
fn lettuce_url_logs_in_to_the_sentinels() {
    let redis = Redis::default().without_login();
    let config = SentinelConfig { redis, replicas: 0, sentinels: 1, ..SentinelConfig::default() };
    let Some(deployment) = or_skip(SentinelDeployment::start(&config)) else { return };
    let sentinel = &deployment.sentinels[0];
    let reply = query(sentinel, &["ACL", "SETUSER", "app", "on", ">hunter2", "&*", "+@all"]).unwrap();
    assert_eq!(reply, "+OK\r\n");
    let login = format!("redis-sentinel://{}/1?sentinel_username=app&sentinel_password", sentinel.address());
    assert_eq!(status_of_free_lock(&format!("{login}=hunter2#{NAME}")), 1);
    assert_eq!(status_of_free_lock(&format!("{login}=wrong#{NAME}")), 77);
}

#[test]
fn libpq_jdbc_and_sqlalchemy_strings_log_in_to_postgres() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let address = server.address();
    let escaped = PASSWORD.replace('%', "%25").replace('/', "%2F");
    for store in [
        format!(
            "host={} port={} user=locks password='{PASSWORD}' dbname=locks",
            address.ip(),
            address.port()
        ),
        format!("jdbc:postgresql://{address}/locks?user=locks&password={escaped}"),
        format!("postgresql+psycopg://locks:{escaped}@{address}/locks"),
    ] {
        assert_eq!(status_of_free_lock(&store), 1, "{store}");
    }
}

#[test]
fn jdbc_rails_and_sqlalchemy_strings_log_in_to_mysql() {
    let Some(server) = or_skip(Mysqld::new(Flavor::MariaDb).start()) else { return };
    let login = server.login();
    let address = server.address();
    let escaped = PASSWORD.replace('%', "%25").replace('/', "%2F");
    for store in [
        format!(
            "jdbc:mysql://{address}/locks?user=locks&password={escaped}&useSSL=false&useLegacyDatetimeCode=false"
        ),
        format!("mysql2://{login}{address}/locks?encoding=utf8mb4&pool=5&timeout=5000"),
        format!("mysql+pymysql://{login}{address}/locks?charset=utf8mb4"),
    ] {
        assert_eq!(status_of_free_lock(&store), 1, "{store}");
    }
}

#[test]
fn valkey_and_tair_spellings_reach_a_cluster() {
    let config = ClusterConfig { replicas: 0, ..ClusterConfig::default() };
    let Some(cluster) = or_skip(Cluster::start(&config)) else { return };
    for scheme in ["valkey+cluster", "tair+cluster"] {
        assert_eq!(status_of_free_lock(&cluster.url("").replacen("redis+cluster", scheme, 1)), 1, "{scheme}");
    }
}

#[test]
fn passwords_of_any_spelling_are_not_printed() {
    let env = Fixture::sqlite();
    let socket = env.path("none.sock");
    for store in [
        &format!("redis+unix://:hunter2@{}", socket.display()),
        "redis://hunter2@127.0.0.1:1",
        "hunter2@127.0.0.1",
        "host=127.0.0.1 port=1 user=me password=hunter2",
        "host=127.0.0.1 port=1 password=a hunter2",
        "redis+sentinel://127.0.0.1:1/main?sentinel_password=hunter2",
    ] {
        let output = env.run(&["config", "show", "--origin", "-s", store]);
        let printed = format!("{output:?}");
        assert!(!printed.contains("hunter2"), "{printed}");
        assert!(printed.contains("***") || printed.contains("LH0102"), "{printed}");
    }
    for store in ["redis://hunter2@127.0.0.1:1", "host=127.0.0.1 port=1 password=hunter2"] {
        for args in [&["status", "demo", "--timeout", store][..], &["run", "demo", "-s", store, "true"]] {
            let output = env.run(args);
            assert_eq!(output.exit_code(), 64, "{output:?}");
            assert!(!format!("{output:?}").contains("hunter2"), "{output:?}");
        }
    }
}

#[test]
fn world_readable_password_of_any_spelling_is_refused() {
    let env = Fixture::sqlite();
    for store in ["host=127.0.0.1 user=me password=a", "redis+sentinel://127.0.0.1/main?sentinel_password=a"]
    {
        let path = env.write_config(&format!("store = '{store}'\n"));
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
        let output = env.run(&["config", "show"]);
        assert!(output.stderr.contains("LH0081"), "{output:?}");
    }
}

#[test]
fn store_name_wins_over_a_connection_string() {
    let env = Fixture::sqlite();
    for name in ["main", "REDIS", "zk", "host=a", "me@work"] {
        let text = format!("[stores.'{name}']\nurl = 'sqlite:{}'\n", env.path("named.db").display());
        env.write_config(&text);
        let output = env.run(&["config", "show", "--store", name]);
        assert!(output.stdout.contains("named.db"), "{name}: {output:?}");
    }
}

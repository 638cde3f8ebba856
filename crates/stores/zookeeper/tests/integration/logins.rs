//! SASL, and several logins under one root.

use leasehold_conformance::direct::{claim, granted, waits};
use leasehold_core::StoreErrorKind::Denied;
use leasehold_core::{Doctor as _, Ledger as _, MarkerOutcome, Store as _};
use leasehold_testbed::servers::zookeeper::{ZooKeeper, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_zookeeper::ZooKeeperStore;
use zookeeper_client::{Acl, Acls, AuthId, Client, CreateMode, Error, Permission};

use crate::support::{assert_error, marker, name, open, record, server_config, use_lock};

/// These tests choose the logins, and look at the nodes as an outsider.
fn open_config() -> ZooKeeper {
    server_config().without_login()
}

fn start() -> Option<Server> {
    or_skip(open_config().sasl_user("ann", "ann-pw").sasl_user("bob", "bob-pw").start())
}

fn as_user(server: &Server, user: &str, options: &str) -> ZooKeeperStore {
    open(&format!("zookeeper://{user}:{user}-pw@{}", server.address()), options)
}

/// Creates the root, and returns a client without a login.
async fn create_root(server: &Server, acls: Acls<'_>) -> Client {
    let client = Client::connect(&server.address().to_string()).await.unwrap();
    client.create("/leasehold", b"", &CreateMode::Persistent.with_acls(acls)).await.unwrap();
    client
}

fn both_users() -> [Acl; 2] {
    ["ann", "bob"].map(|user| Acl::new(Permission::ALL, AuthId::new("sasl", user)))
}

#[tokio::test]
async fn sasl_login_is_checked_and_its_password_file_is_read_for_each_session() {
    let config = open_config().sasl_user("ann", "hunter2").line("sessionRequireClientSASLAuth=true");
    let Some(server) = or_skip(config.start()) else { return };
    assert_error(&open(&url(&server), "").inspect(&name("a")).await.unwrap_err(), Denied, "password_file=");
    let file = server.folder().join("password");
    std::fs::write(&file, "outdated\n").unwrap();
    let options = format!("sasl=DIGEST-MD5&password_file={}", file.display());
    let store = open(&format!("zookeeper://ann@{}", server.address()), &options);
    assert_error(&store.inspect(&name("a")).await.unwrap_err(), Denied, "the login was refused");
    std::fs::write(&file, "hunter2\n").unwrap();
    // Longer than the store remembers a failed connection.
    tokio::time::sleep(std::time::Duration::from_millis(60)).await;
    use_lock(&store, "a").await;
    let greeting = store.describe().await.unwrap();
    assert!(greeting.contains(r#"SASL user "ann""#), "{greeting}");
    assert!(!format!("{store} {store:?} {:?}", store.checkup().await).contains("hunter2"));
}

#[tokio::test]
async fn sasl_passwords_need_not_be_ascii() {
    let logins = [("latin", "pässword"), ("other", "päss€word")];
    let config =
        logins.iter().fold(open_config(), |config, (user, password)| config.sasl_user(user, password));
    let Some(server) = or_skip(config.line("sessionRequireClientSASLAuth=true").start()) else { return };
    for (user, password) in logins {
        let file = server.folder().join(user);
        std::fs::write(&file, password).unwrap();
        let url = format!("zookeeper://{user}@{}", server.address());
        open(&url, &format!("password_file={}", file.display())).inspect(&name("a")).await.unwrap();
    }
}

#[tokio::test]
async fn logins_that_the_root_names_each_keep_their_own_locks() {
    let Some(server) = start() else { return };
    create_root(&server, Acls::new(&both_users())).await;
    let [ann, bob] = ["ann", "bob"].map(|user| as_user(&server, user, ""));
    for (store, lock) in [(&ann, "a"), (&bob, "b")] {
        use_lock(store, lock).await;
        assert_eq!(record(store, lock).await.unwrap(), 1);
        assert_eq!(store.mark(&marker(lock)).await.unwrap(), MarkerOutcome::Made);
    }
    assert_error(&record(&bob, "a").await.unwrap_err(), Denied, "acl=root");
}

#[tokio::test]
async fn logins_share_a_lock_and_its_history_with_the_acl_of_the_root() {
    let Some(server) = start() else { return };
    let outsider = create_root(&server, Acls::new(&both_users())).await;
    let [ann, bob] = ["ann", "bob"].map(|user| as_user(&server, user, "acl=root"));
    granted(&ann, &claim("job")).await;
    waits(&bob, &claim("job")).await;
    assert_eq!((record(&ann, "job").await.unwrap(), record(&bob, "job").await.unwrap()), (1, 2));
    assert_eq!(ann.mark(&marker("job")).await.unwrap(), MarkerOutcome::Made);
    assert!(matches!(bob.mark(&marker("job")).await.unwrap(), MarkerOutcome::Already(_)));
    assert_eq!(outsider.list_children("/leasehold/job").await, Err(Error::NoAuth));
}

#[tokio::test]
async fn open_root_gives_each_login_a_history_and_keeps_it_private() {
    let Some(server) = or_skip(open_config().start()) else { return };
    let outsider = create_root(&server, Acls::anyone_all()).await;
    for user in ["ann", "bob"] {
        let file = server.folder().join(user);
        std::fs::write(&file, format!("{user}:pw")).unwrap();
        let store = open(&url(&server), &format!("auth_file={}", file.display()));
        assert_eq!(record(&store, user).await.unwrap(), 1);
    }
    assert_eq!(outsider.list_children("/leasehold/%lh/record/ann").await, Err(Error::NoAuth));
    assert_eq!(outsider.delete("/leasehold/%lh/clock", None).await, Err(Error::NoAuth));
    let persistent = CreateMode::Persistent.with_acls(Acls::anyone_all());
    assert_eq!(outsider.mkdir("/leasehold/%lh/mark", &persistent).await, Err(Error::NoAuth));
}

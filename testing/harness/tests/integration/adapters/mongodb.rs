//! MongoDB through the real command, with a login.

use leasehold::Leasehold;
use leasehold_harness::servers::mongodb::{Config, DATABASE, MongoDb, doc};
use leasehold_harness::servers::or_skip;

use super::Host;

#[test]
fn crontab_line_runs_once() {
    let Some(set) = or_skip(MongoDb::one_member()) else { return };
    super::crontab_line_runs_once(set.url());
}

#[test]
fn a_standalone_server_works_with_tls_and_errors_name_their_fix() {
    let Some(server) = or_skip(MongoDb::start(Config { has_tls: true, ..Config::default() })) else { return };
    let (address, run) = (server.servers[0].address(), "leasehold run a -- true");
    let by_name = server.url_at(format!("localhost:{}", address.port()));
    super::crontab_line_runs_once(format!(
        "{by_name}&tls=true&tlsCAFile={}/ca.pem",
        server.servers[0].folder().display()
    ));
    // None of these is an outage.
    let in_outage = "leasehold run a --store-down run -- true";
    Host::new(format!("{by_name}&tls=true&timeout=30s")).expect(in_outage, 77, &["not trusted", "tlsCAFile"]);
    Host::new(format!("{by_name}&replicaSet=other")).expect(in_outage, 77, &["remove replicaSet="]);
    let output = Host::new(server.url_as("locks:hunter2", address)).expect(
        run,
        77,
        &["refused the login", "authSource"],
    );
    assert!(!output.contains("hunter2"));
    let other_case = format!("mongodb://root:root-secret@{address}/LEASEHOLD?authSource=admin");
    Host::new(other_case).expect(in_outage, 77, &["different case", "correct the URL"]);
    server.add_user("reader", "secret", "read").unwrap();
    Host::new(server.url_as("reader:secret", address)).expect(run, 77, &["not authorized", "readWrite"]);
    Host::new(format!("mongodb://{address}")).expect(run, 77, &["requires authentication", "log in"]);
    server
        .admin(DATABASE, doc! {"insert": "leasehold", "documents": [{"_id": "lock:a", "lockedBy": "me"}]})
        .unwrap();
    let (code, output) = Host::new(server.url()).run(run);
    assert!(code != 0 && output.contains("another program's document"), "{output}");
}

#[tokio::test]
async fn a_listing_has_every_page_and_waiters_use_a_change_stream() {
    let Some(set) = or_skip(MongoDb::one_member()) else { return };
    let (client, other) =
        (Leasehold::connect(&set.url()).await.unwrap(), Leasehold::connect(&set.url()).await.unwrap());
    let mut leases = Vec::new();
    for number in 0..450 {
        leases.push(client.lock(format!("order:{number}")).acquire().await.unwrap());
    }
    leases.pop().unwrap().release().await.unwrap();
    assert_eq!(other.list("order:").await.unwrap().len(), 449);

    let waiter = tokio::spawn(async move { other.lock("order:448").acquire().await });
    let streams =
        doc! {"currentOp": 1, "cursor.originatingCommand.pipeline.0.$changeStream": {"$exists": true}};
    let is_watched = || !set.admin("admin", streams.clone()).unwrap().get_array("inprog").unwrap().is_empty();
    let end = client.clock().now().after(super::PATIENCE);
    while !is_watched() {
        assert!(client.clock().now() < end, "no change stream was opened");
        tokio::task::yield_now().await;
    }
    leases.pop().unwrap().release().await.unwrap();
    waiter.await.unwrap().unwrap().release().await.unwrap();
}

//! MongoDB through the real command, with a login.

use leasehold::config::DEFAULT_TTL;
use leasehold::{Code, Leasehold};
use leasehold_harness::servers::mongodb::{Config, DATABASE, MongoDb, doc};
use leasehold_harness::servers::or_skip;
use leasehold_testbed::wait;

use super::Host;

#[test]
#[cfg_attr(xtask, tier(default))]
fn crontab_line_runs_once() {
    let Some(set) = or_skip(MongoDb::one_member()) else { return };
    super::crontab_line_runs_once(set.url());
}

#[test]
fn a_standalone_server_works_with_tls_and_errors_name_their_fix() {
    let Some(server) = or_skip(MongoDb::start(Config { has_tls: true, ..Config::default() })) else { return };
    let address = server.servers[0].address();
    let run = "leasehold run a -- true";
    let by_name = server.url_at(format!("localhost:{}", address.port()));
    super::crontab_line_runs_once(format!(
        "{by_name}&tls=true&tlsCAFile={}/ca.pem",
        server.servers[0].folder().display()
    ));
    // None of these is an outage.
    let in_outage = "leasehold run a --store-down run -- true";
    Host::new(format!("{by_name}&tls=true&timeout=30s")).expect(in_outage, 77, &["not trusted", "tlsCAFile"]);
    Host::new(format!("{by_name}&replicaSet=other")).expect(in_outage, 78, &["remove replicaSet="]);
    let output = Host::new(server.url_as("locks:hunter2", address)).expect(
        run,
        77,
        &["refused the login", "authSource"],
    );
    assert!(!output.contains("hunter2"));
    let other_case = format!("mongodb://root:root-secret@{address}/LEASEHOLD?authSource=admin");
    Host::new(other_case).expect(in_outage, 78, &["different case", "correct the URL"]);
    server.add_user("reader", "secret", "read").unwrap();
    Host::new(server.url_as("reader:secret", address)).expect(run, 77, &["not authorized", "readWrite"]);
    Host::new(format!("mongodb://{address}")).expect(run, 77, &["requires authentication", "log in"]);
    server
        .admin(DATABASE, doc! {"insert": "leasehold", "documents": [{"_id": "lock:a", "lockedBy": "me"}]})
        .unwrap();
    let (code, output) = Host::new(server.url()).run(run);
    assert!(code != 0 && output.contains("another program's document"), "{output}");
}

#[test]
fn the_systems_cas_are_trusted_and_a_wrong_tls_setting_is_no_outage() {
    let Some(server) = or_skip(MongoDb::start(Config { has_tls: true, ..Config::default() })) else { return };
    let Some(plain) = or_skip(MongoDb::start(Config::default())) else { return };
    let run = "leasehold run a --store-down run -- echo ran";
    let folder = server.servers[0].folder().display();
    let url = server.url_at(format!("localhost:{}", server.servers[0].address().port()));
    let host = Host::new(format!("{url}&tls=true"));
    host.expect(&format!("env SSL_CERT_FILE={folder}/ca.pem leasehold run a -- echo ran"), 0, &["ran"]);

    let certificate = std::fs::read_to_string(format!("{folder}/server.pem")).unwrap();
    let key = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    std::fs::write(host.path("client.pem"), certificate + key).unwrap();
    let with_key = format!("{url}&tlsCAFile={folder}/ca.pem&tlsCertificateKeyFile=");
    Host::new(format!("{with_key}{folder}/both.pem")).expect("leasehold run a -- echo ran", 0, &["ran"]);
    let encrypted =
        format!("{with_key}{}&tlsCertificateKeyFilePassword=hunter2", host.path("client.pem").display());
    assert!(!Host::new(encrypted).expect(run, 78, &["without a passphrase"]).contains("hunter2"));

    Host::new(format!("{}&tls=true", plain.url())).expect(run, 77, &["does not use TLS", "tls=false"]);
    for mode in ["preferTLS", "requireTLS"] {
        server.admin("admin", doc! {"setParameter": 1, "tlsMode": mode}).unwrap();
    }
    Host::new(url).expect(run, 77, &["requires TLS", "tls=true"]);
}

#[test]
fn a_minimal_role_works_and_doctor_names_what_it_lacks() {
    let Some(set) = or_skip(MongoDb::one_member()) else { return };
    let user_with = |name: &str, actions: &[&str]| {
        let privilege = doc! {"resource": {"db": DATABASE, "collection": "leasehold"}, "actions": actions};
        set.admin(DATABASE, doc! {"createRole": name, "privileges": [privilege], "roles": []}).unwrap();
        set.add_user(name, "secret", name).unwrap();
        Host::new(set.url_as(&format!("{name}:secret"), set.servers[0].address()))
    };
    let minimal = user_with("minimal", &["find", "insert", "update", "remove"]);
    minimal.expect("leasehold run a --once daily -- echo ran", 0, &["ran"]);
    minimal.expect("leasehold list", 0, &[]);
    minimal.expect("leasehold doctor", 0, &["without changeStream", "without createIndex", "readWrite"]);
    let (code, output) = user_with("keeper", &["find", "insert", "update"]).run("leasehold doctor");
    assert!(code != 0 && output.contains("missing on leasehold.leasehold: remove"), "{output}");
    Host::new(set.url()).expect("leasehold doctor", 0, &["all that is needed"]);
}

#[tokio::test]
async fn a_listing_has_every_page_and_waiters_use_a_change_stream() {
    let Some(set) = or_skip(MongoDb::one_member()) else { return };
    let client = Leasehold::connect(&set.url()).await.unwrap();
    let other = Leasehold::connect(&set.url()).await.unwrap();
    let mut leases = Vec::new();
    for number in 0..450 {
        leases.push(client.lock(format!("order:{number}")).acquire().await.unwrap());
    }
    leases.pop().unwrap().release().await.unwrap();
    assert_eq!(other.list("order:").await.unwrap().len(), 449);

    let waiter = tokio::spawn(async move { other.lock("order:448").acquire().await });
    let streams =
        doc! {"currentOp": 1, "cursor.originatingCommand.pipeline.0.$changeStream": {"$exists": true}};
    let is_watched =
        async || !set.admin("admin", streams.clone()).unwrap().get_array("inprog").unwrap().is_empty();
    wait::until_async("a change stream is open", is_watched).await;
    leases.pop().unwrap().release().await.unwrap();
    waiter.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test]
async fn an_arbiters_set_needs_a_longer_ttl_and_errors_name_its_dead_secondary() {
    let config = Config { members: 3, has_arbiter: true, ..Config::default() };
    let Some(mut set) = or_skip(MongoDb::start(config)) else { return };
    let client = Leasehold::builder().timeout(wait::TIMEOUT).connect(&set.url()).await.unwrap();
    let checks = client.checkup(DEFAULT_TTL).await.unwrap();
    let ttl = checks.into_iter().find(|check| check.name == "ttl").unwrap();
    assert_eq!((ttl.code, ttl.fix.unwrap().as_str()), (Some(Code::SHORT_TTL), "--ttl 1m or more"));

    let secondary = 1 - set.primary().unwrap();
    set.servers[secondary].kill();
    for is_read in [true, false] {
        let client = Leasehold::connect(&set.url()).await.unwrap();
        let error = match is_read {
            true => client.inspect("a").await.unwrap_err(),
            false => client.lock("a").try_acquire().await.unwrap_err(),
        };
        assert!(error.to_string().contains("a secondary is down or lags, and an arbiter"), "{error}");
        assert!(error.help().unwrap().contains("votes and priority to 0"), "{error:?}");
    }

    let reply = set.admin("admin", doc! {"replSetGetConfig": 1}).unwrap();
    let mut config = reply.get_document("config").unwrap().clone();
    config.insert("version", config.get_i32("version").unwrap() + 1);
    let member = config.get_array_mut("members").unwrap()[secondary].as_document_mut().unwrap();
    member.extend(doc! {"votes": 0, "priority": 0});
    set.admin("admin", doc! {"replSetReconfig": config}).unwrap();
    client.lock("b").acquire().await.unwrap().release().await.unwrap();
}

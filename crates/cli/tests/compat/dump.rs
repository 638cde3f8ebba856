//! Saves a store's contents as text and loads them again, without using Leasehold.

use leasehold_testbed::servers::{etcd, mysql, postgres};
use serde_json::{Value, json};
use zookeeper_client::{Acls, Client, CreateMode};

use crate::fixture::{Fixture, Kind};

const SQL_TABLES: [&str; 5] =
    ["leasehold_name", "leasehold_claim", "leasehold_ended", "leasehold_mark", "leasehold_record"];

/// SQL statements for a database; otherwise one JSON value per line.
pub(crate) fn save(kind: Kind, fixture: &Fixture) -> String {
    let lines = match kind {
        Kind::Sqlite => save_sqlite(fixture),
        Kind::Redis => save_redis(fixture),
        Kind::Etcd => save_etcd(fixture),
        Kind::Zookeeper => save_zookeeper(fixture),
        Kind::Postgres => save_postgres(fixture),
        Kind::Mysql => save_mysql(fixture),
    };
    lines.iter().map(|line| line.trim_end()).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

pub(crate) fn load(kind: Kind, fixture: &Fixture, dump: &str) {
    let values = dump.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    match kind {
        Kind::Sqlite => execute(kind, fixture, dump),
        Kind::Postgres | Kind::Mysql => {
            // The client program gets its statements in one argument, which Linux limits to 128 KiB.
            let (schema, rows) = dump.split_at(dump.find("INSERT INTO leasehold_").unwrap());
            execute(kind, fixture, schema);
            for batch in rows.split_inclusive(";\n").collect::<Vec<_>>().chunks(100) {
                execute(kind, fixture, &batch.concat());
            }
        }
        Kind::Redis => {
            let mut connection = redis_connection(fixture);
            for value in values {
                let words: Vec<String> = serde_json::from_value(value).unwrap();
                redis::cmd(&words[0]).arg(&words[1..]).exec(&mut connection).unwrap();
            }
        }
        Kind::Etcd => {
            let mut granted = vec![Value::Null];
            for value in values {
                if !granted.contains(&value["lease"]) {
                    ask_etcd(fixture, "lease/grant", &json!({"ID": value["lease"], "TTL": value["ttl"]}));
                    granted.push(value["lease"].clone());
                }
                let [key, text] = ["key", "value"].map(|field| value[field].as_str().unwrap());
                // A marker's age comes from its timestamp only if that is of an earlier Raft term. A new server is in term 2.
                let timestamp = text.rsplit_once(' ').filter(|_| key.contains("/~time/"));
                let text = timestamp.map_or_else(|| text.to_owned(), |(time, _term)| format!("{time} 1"));
                let [key, text] = [key, &text].map(etcd::encode_base64);
                ask_etcd(fixture, "kv/put", &json!({"key": key, "value": text, "lease": value["lease"]}));
            }
        }
        Kind::Zookeeper => with_zookeeper(fixture, async |client| {
            let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
            for value in values {
                let [path, text] = [0, 1].map(|index| value[index].as_str().unwrap());
                client.create(path, text.as_bytes(), &options).await.unwrap();
            }
        }),
    }
}

/// Runs SQL statements as the store's user.
pub(crate) fn execute(kind: Kind, fixture: &Fixture, sql: &str) {
    match kind {
        Kind::Postgres => drop(postgres::query(fixture.server(), &format!("SET ROLE locks; {sql}")).unwrap()),
        Kind::Mysql => drop(mysql::query(fixture.server(), sql).unwrap()),
        _ => sqlite(fixture).execute_batch(sql).unwrap(),
    }
}

fn sqlite(fixture: &Fixture) -> rusqlite::Connection {
    rusqlite::Connection::open(fixture.path("locks.db")).unwrap()
}

fn save_sqlite(fixture: &Fixture) -> Vec<String> {
    let database = sqlite(fixture);
    let query = |sql: &str| -> Vec<String> {
        database.prepare(sql).unwrap().query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
    };
    // Leasehold refuses the file of another machine, but accepts one that names no machine.
    database.execute_batch("UPDATE state SET machine = '', boot = 'an earlier boot'").unwrap();
    let mut lines = vec!["PRAGMA journal_mode = WAL;".to_owned()];
    for pragma in ["application_id", "user_version"] {
        lines.extend(query(&format!("SELECT 'PRAGMA {pragma} = ' || {pragma} || ';' FROM pragma_{pragma}")));
    }
    lines.extend(query("SELECT sql || ';' FROM sqlite_schema WHERE name NOT LIKE 'sqlite%'"));
    for table in query("SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite%'") {
        let values = query(&format!("SELECT 'quote(' || name || ')' FROM pragma_table_info('{table}')"));
        let values = values.join(" || ', ' || ");
        lines.extend(query(&format!(
            "SELECT 'INSERT INTO {table} VALUES (' || {values} || ');' FROM {table}"
        )));
    }
    lines
}

fn schema(fixture: &Fixture) -> Vec<String> {
    let printed = fixture.run(&["init", "--print", "schema.sql"]).stdout;
    printed.lines().filter(|line| !line.starts_with("--")).map(str::to_owned).collect()
}

fn save_postgres(fixture: &Fixture) -> Vec<String> {
    let mut lines = schema(fixture);
    for table in SQL_TABLES {
        let insert = format!("INSERT INTO {table} SELECT * FROM json_populate_record(NULL::{table}, %L);");
        let query = format!("SELECT format('{insert}', row_to_json(r)) FROM {table} r");
        lines.push(postgres::query(fixture.server(), &query).unwrap());
    }
    lines.push("SELECT setval('leasehold_record_id_seq', max(id)) FROM leasehold_record;".to_owned());
    lines
}

fn save_mysql(fixture: &Fixture) -> Vec<String> {
    let ask = |sql: String| mysql::query(fixture.server(), &sql).unwrap();
    let mut lines = schema(fixture);
    for table in SQL_TABLES {
        let values = ask(format!(
            "SELECT GROUP_CONCAT(IF(data_type = 'binary', CONCAT('CONCAT(\"0x\", HEX(', column_name, '))'), \
             CONCAT('QUOTE(', column_name, ')')) ORDER BY ordinal_position) \
             FROM information_schema.columns WHERE table_name = '{table}'"
        ));
        lines.push(ask(format!(
            "SELECT CONCAT('INSERT INTO {table} VALUES (', CONCAT_WS(', ', {values}), ');') FROM {table}"
        )));
    }
    lines
}

pub(crate) fn redis_connection(fixture: &Fixture) -> redis::Connection {
    redis::Client::open(fixture.direct_url()).unwrap().get_connection().unwrap()
}

fn save_redis(fixture: &Fixture) -> Vec<String> {
    let mut connection = redis_connection(fixture);
    let mut ask = |words: &[&str]| -> Vec<String> {
        match redis::cmd(words[0]).arg(&words[1..]).query(&mut connection).unwrap() {
            redis::Value::Int(number) => vec![number.to_string()],
            redis::Value::SimpleString(text) => vec![text],
            reply => redis::from_redis_value(reply).unwrap(),
        }
    };
    let mut keys = ask(&["KEYS", "*"]);
    keys.sort();
    let mut lines = Vec::new();
    for key in keys {
        let (command, arguments) = match ask(&["TYPE", &key])[0].as_str() {
            "string" => ("SET", ask(&["MGET", &key])),
            "hash" => ("HSET", ask(&["HGETALL", &key])),
            "set" => ("SADD", ask(&["SMEMBERS", &key])),
            // Reversed, so that each score comes before its member.
            "zset" => {
                ("ZADD", ask(&["ZREVRANGE", &key, "0", "-1", "WITHSCORES"]).into_iter().rev().collect())
            }
            other => panic!("{key} is a {other}"),
        };
        lines.push(json!([vec![command.to_owned(), key.clone()], arguments].concat()).to_string());
        let left = ask(&["PTTL", &key]).remove(0);
        if left != "-1" {
            lines.push(json!(["PEXPIRE", key, left]).to_string());
        }
    }
    lines
}

fn ask_etcd(fixture: &Fixture, path: &str, request: &Value) -> Value {
    let body = etcd::query(fixture.server(), &format!("/v3/{path}"), &request.to_string()).unwrap();
    // The body may be framed as one HTTP chunk.
    let reply: Value =
        serde_json::from_str(&body[body.find('{').unwrap()..=body.rfind('}').unwrap()]).unwrap();
    assert!(reply["error"].is_null(), "{path} {request}: {reply}");
    reply
}

fn save_etcd(fixture: &Fixture) -> Vec<String> {
    let range = ask_etcd(fixture, "kv/range", &json!({"key": "AA==", "range_end": "AA=="}));
    let mut entries: Vec<_> =
        range["kvs"].as_array().unwrap().iter().zip(etcd::keys(fixture.server()).unwrap()).collect();
    entries.sort_by_key(|(entry, _)| entry["create_revision"].as_str().unwrap().parse::<u64>().unwrap());
    let line = |(entry, (key, value)): (&Value, (String, String))| {
        let lease = &entry["lease"];
        let ttl = lease.as_str().map(|id| ask_etcd(fixture, "lease/timetolive", &json!({"ID": id})));
        json!({"key": key, "value": value, "lease": lease, "ttl": ttl.map(|ttl| ttl["grantedTTL"].clone())})
    };
    entries.into_iter().map(|entry| line(entry).to_string()).collect()
}

fn with_zookeeper<T>(fixture: &Fixture, work: impl AsyncFnOnce(&Client) -> T) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let address = fixture.server().address().to_string();
    runtime.block_on(async { work(&Client::connect(&address).await.unwrap()).await })
}

/// The persistent nodes, in the order of their creation.
fn save_zookeeper(fixture: &Fixture) -> Vec<String> {
    let nodes = leasehold_testbed::servers::zookeeper::nodes(fixture.server(), "/").unwrap();
    with_zookeeper(fixture, async |client| {
        let mut lines = Vec::new();
        for (path, text) in nodes.into_iter().filter(|(path, _)| !path.starts_with("/zookeeper")) {
            if let Some(stat) = client.check_stat(&path).await.unwrap()
                && stat.ephemeral_owner == 0
            {
                lines.push((stat.czxid, path, text));
            }
        }
        lines.sort();
        lines.into_iter().map(|(_, path, text)| json!([path, text]).to_string()).collect()
    })
}

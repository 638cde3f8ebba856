//! Other clients' connection strings, and the URLs that they mean.

use crate::url::StoreUrl;

fn parse(text: &str) -> StoreUrl {
    text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn assert_same(cases: &[(&str, &str)]) {
    for (foreign, own) in cases {
        let url = parse(foreign);
        assert_eq!(url, parse(own), "{foreign}");
        assert_eq!(parse(&url.to_string()), url.masked(), "{foreign}");
    }
}

#[test]
fn quotes_case_and_aliases() {
    assert_same(&[
        (" \"REDIS://Cache/1\"\r\n", "redis://Cache/1"),
        ("' SQLite:/srv/A.db '", "sqlite:/srv/A.db"),
        ("zk://z1,z2/app", "zookeeper://z1,z2/app"),
        ("valkey+cluster://a,b", "redis+cluster://a,b"),
        ("tairs+cluster://a", "rediss+cluster://a"),
        ("valkey+sentinel://a/main", "redis+sentinel://a/main"),
        ("redlock+valkeys://a,b,c", "redlock+rediss://a,b,c"),
        ("postgresql+psycopg://me:pw@h/app", "postgres://me:pw@h/app"),
        ("mysql+pymysql://me@h/app", "mysql://me@h/app"),
        ("mysql2://me@h/app", "mysql://me@h/app"),
        ("mariadb+mariadbconnector://me@h/app", "mariadb://me@h/app"),
    ]);
}

#[test]
fn jdbc_and_libpq() {
    assert_same(&[
        (
            "jdbc:postgresql://h:1/app?user=me&password=a@b+c&sslmode=require",
            "postgres://me:a%40b%20c@h:1/app?sslmode=require",
        ),
        ("JDBC:mariadb://h/app?user=me&password=a+b", "mariadb://me:a+b@h/app"),
        ("host=h dbname=app user=me sslmode=require", "postgres://me@h/app?sslmode=require"),
        (
            r"host = a,::1 port=1,2 user=x user=me password='a \'b%41'",
            "postgres://me:a%20'b%2541@a:1,[::1]:2",
        ),
        ("host=a,b port=1 user=me password=''", "postgres://me@a:1,b:1"),
        ("host=/run/pg port=1 user=me", "postgres://me@localhost:1?host=/run/pg"),
        ("postgresql:///app?host=/run/pg&user=me", "postgres://me@localhost/app?host=/run/pg"),
        ("postgresql://me@%2Frun%2Fpg:1/app", "postgres://me@localhost:1/app?host=/run/pg"),
        ("postgresql://?host=h&port=1&dbname=app&user=me", "postgres://me@h:1/app"),
        ("mysql://me@/app?socket=/run/my.sock", "mysql://me@localhost/app?socket=/run/my.sock"),
    ]);
}

#[test]
fn sql_options_without_effect_are_dropped() {
    assert_same(&[
        ("postgres://me@h/app?encoding=utf8&pool=5&timeout=5000&reaping_frequency=10", "postgres://me@h/app"),
        ("host=h user=me keepalives=1 ssl_min_protocol_version=TLSv1.2", "postgres://me@h"),
        (
            "jdbc:postgresql://h/app?user=me&sslNegotiation=direct",
            "postgres://me@h/app?sslnegotiation=direct",
        ),
        ("jdbc:postgresql://h/app?user=me&sslNegotiation=postgres&autosave=always", "postgres://me@h/app"),
        ("jdbc:mysql://h/app?user=me&useLegacyDatetimeCode=false&tlsVersions=TLSv1.2", "mysql://me@h/app"),
        ("mysql://me@h/app?parseTime=true&timeout=5s", "mysql://me@h/app?timeout=5s"),
    ]);
    assert!(parse("postgres://me@h?timeout=5").timeout().is_err());
    for option in ["ssl_min_protocol_version=TLSv1.3", "sslcrl=/crl", "requirepeer=postgres", "readOnly=true"]
    {
        assert!(format!("postgres://me@h?{option}").parse::<StoreUrl>().is_err(), "{option}");
    }
    for option in ["tlsVersions=TLSv1.3", "serverRSAPublicKeyFile=/key", "socksProxyHost=p", "pgbouncer=true"]
    {
        assert!(format!("mysql://me@h/app?{option}").parse::<StoreUrl>().is_err(), "{option}");
    }
}

#[test]
fn redis_clients() {
    assert_same(&[
        ("redis://h?db=2&username=me&password=a/b", "redis://me:a%2Fb@h/2"),
        ("redis://h/2?database=2&family=0&clientName=x&health_check_interval=30", "redis://h/2"),
        ("redis://h?socket_timeout=0.25", "redis://h?timeout=250ms"),
        ("redis://h?commandTimeout=900000", "redis://h?timeout=60000ms"),
        ("redis://h?socket_timeout=5&timeout=1s", "redis://h?timeout=1s"),
        ("redlock+redis://a,b,c?socket_timeout=5", "redlock+redis://a,b,c"),
        ("redis://h?ssl=True&ssl_cert_reqs=CERT_REQUIRED&ssl_ca_certs=/ca.pem", "rediss://h?ca=/ca.pem"),
        ("rediss://h?ssl_certfile=/c&ssl_keyfile=/k&sni=db", "rediss://h?cert=/c&key=/k&server_name=db"),
        ("rediss://h?ssl_cert_reqs=CERT_NONE&ssl_check_hostname=false", "rediss://h?tls_verify=none"),
        ("rediss://h?ssl_cert_reqs=required&ssl_check_hostname=False", "rediss://h?tls_verify=ca"),
        ("rediss://h?verifyPeer=CA", "rediss://h?tls_verify=ca"),
        ("unix:///run/r.sock?password=pw&database=3", "redis+unix://:pw@/run/r.sock?db=3"),
        ("redis-socket://pw@/run/r.sock", "redis+unix://:pw@/run/r.sock"),
        ("redis-sentinel://p#w@s1,s2/3#main", "redis+sentinel://:p#w@s1,s2/main/3"),
        ("rediss-sentinel://s1?sentinelMasterId=main-1", "rediss+sentinel://s1/main-1"),
        (
            "redis+sentinel://s1/main?db=1&sentinelPassword=a",
            "redis+sentinel://s1/main/1?sentinel_password=a",
        ),
    ]);
    assert_eq!(parse("redis://:@h").password, None);
    let socket = parse("unix://me:p/w@/run/redis@1/r.sock");
    assert_eq!((socket.user.as_deref(), &*socket.path), (Some("me"), "/run/redis@1/r.sock"));
    assert_eq!(socket.password.unwrap().expose(), "p/w");
}

#[test]
fn released_urls_keep_their_meaning() {
    assert_eq!(parse("redis://me:@h").password.unwrap().expose(), "");
    assert_eq!(parse("redis://h?prefix=a+b#c").options["prefix"], "a+b#c");
    assert_eq!(parse("sqlite:/srv/a=b 'c'").path, "/srv/a=b 'c'");
    for (text, path) in [("///run/a@/r.sock", "/run/a@/r.sock"), ("//a@b/r.sock", "a@b/r.sock"), ("r", "r")] {
        assert_eq!(parse(&format!("redis+unix:{text}")).path, path);
    }
    let url = parse("postgres://me@a:1/app?host=b");
    assert_eq!((&*url.hosts[0].host, &*url.options["host"]), ("a", "b"));
}

#[test]
fn refusals_say_what_to_write() {
    for (text, advice) in [
        ("http://e1:2379", "etcd://"),
        ("https://e1:2379", "etcds://"),
        ("prisma://h", "direct URL"),
        ("jdbc:sqlserver://h", "jdbc:postgresql://"),
        ("postgres+ssl://me@h", "known: sqlite:"),
        ("cache:6379", "write redis://host:6379"),
        (":secret@[::1]:6379/2", "write redis://host:6379"),
        ("s1:26379,s2:26379", "write redis+sentinel://"),
        ("me:secret@db:5432/app?sslmode=require", "write postgres://"),
        ("10.0.0.1:3306", "write mysql://"),
        ("e1:2379,e2:2379", "write etcd://"),
        ("z1:2181/app", "write zookeeper://"),
        ("localhost:27017", "write mongodb://"),
        ("cache:7000", "as in redis://host:port"),
        ("reddis://h", "did you mean redis:?"),
        ("sqllite:/srv/a.db", "did you mean sqlite:?"),
        ("redis+clustr://h", "did you mean redis+cluster:?"),
        ("DATABASE_URL=postgres://me@h", "write a URL"),
        ("host=h password='open", "single quotes"),
        ("host=a,b,c port=1,2", "one for each host"),
        ("postgres://me@h:1?port=2", "write it once"),
        ("redis://h/1?db=2", "write it once"),
        ("redis://:a@h?password=b", "write it once"),
        ("redis://h?timout=1s", "did you mean timeout?"),
        ("redis://h?keyPrefix=app:", "did you mean prefix?"),
        ("redis://h?ssl_cert_reqs=required", "rediss://"),
        ("redis://h?ssl=maybe", "true"),
        ("redis://h?tls", "true"),
        ("rediss://h?ssl=false", "remove ssl="),
        ("rediss://h?ssl_cert_reqs=none&tls_verify=full", "write it once"),
        ("rediss://h?ssl_ciphers=HIGH", "known: "),
        ("unix:///r.sock?ssl=true", "remove ssl="),
        ("unix:r.sock?password=a", "/run/redis.sock"),
    ] {
        let error = text.parse::<StoreUrl>().unwrap_err();
        assert!(error.help().contains(advice), "{text}: {error:?}");
    }
}

#[test]
fn mongodb_options_without_effect_are_dropped() {
    assert_same(&[
        (
            "mongodb://h/app?W=1&readPreferenceTags=dc:ny,rack:1&readPreferenceTags=&tls=true",
            "mongodb://h/app?tls=true",
        ),
        (
            "mongodb://h?maxStalenessSeconds=120&waitQueueTimeoutMS=1&maxConnecting=1&timeoutMS=0",
            "mongodb://h",
        ),
        ("mongodb://h?localThresholdMS=1&zlibCompressionLevel=9&serverMonitoringMode=poll", "mongodb://h"),
        ("mongodb+srv://a;b=:c;d=@h/?w=majority;journal=true", "mongodb+srv://a;b=:c;d=@h"),
    ]);
    for option in ["proxyHost=p", "authMechanismProperties=SERVICE_NAME:other", "tlsCRLFile=/crl"] {
        assert!(format!("mongodb://h?{option}").parse::<StoreUrl>().is_err(), "{option}");
    }
}

#[test]
fn no_part_of_a_url_swallows_an_option() {
    for template in [
        "mongodb://h/db?w=majority{}ssl=true",
        "mongodb://h/db?w=1{}journal=true{}proxyHost=p",
        "mongodb://h/db?appName=shop{}tls=true",
        "mongodb://h/db?w=1{}collection=other",
        "postgres://me@h/app?pool=5{}sslmode=require",
        "postgres://me@h/app?pool=5{}unknown=1",
        "postgres://me@h/app?application_name=shop{}sslmode=require",
        "postgres://me@h/app?sslnegotiation=postgres{}channel_binding=require",
        "jdbc:mysql://h/app?user=me{}useSSL=true",
        "mysql://me@h/app?tlsVersions=TLSv1.2,TLSv1.3{}requireSSL=true",
        "mysql://me@h/app?allowPublicKeyRetrieval=true{}requireSSL=true",
        "redis://h?client_name=shop{}ssl=true",
        "redis://h?prefix=app:{}ssl=true",
        "redis://h?password=pw{}tls=true",
        "zookeeper://h?auth_file=/auth{}sasl=plain",
        "etcds://h?server_name=e1{}ca=/ca.pem",
        "kubernetes://jobs?kubeconfig=/config{}context=test",
        "sqlite:/x.db?group=a{}group=b",
    ] {
        for separator in [";", "; ", ",", "?", " ", "#"] {
            let text = template.replace("{}", separator);
            let error = text.parse::<StoreUrl>().expect_err(&text);
            assert!(error.help().contains("separate them with &"), "{text}: {error:?}");
        }
    }
    for text in [
        "mongodb://h/db;ssl=true",
        "mongodb://h/db&tls=true",
        "redis://h,ssl=true",
        "host=h user=me keepalives=1;sslmode=require",
        "host=h user=me keepalives= sslmode=require",
    ] {
        let error = text.parse::<StoreUrl>().expect_err(text);
        assert!(error.help().contains("separate them with &"), "{text}: {error:?}");
    }
}

#[test]
fn values_may_contain_separators() {
    assert_same(&[
        ("redis://h?prefix=app;env=prod:", "redis://h?prefix=app%3Benv%3Dprod:"),
        ("redis://h?prefix=a;ssl%3Dtrue", "redis://h?prefix=a%3Bssl=true"),
        ("mongodb://h/a;ssl%3Dtrue", "mongodb://h/a%3Bssl=true"),
        ("postgres://me@h?pool=5;encoding=utf8", "postgres://me@h"),
        ("postgres://me@h?options=-c search_path=a,b", "host=h user=me options='-c search_path=a,b'"),
        ("host=h user=me application_name='a;port=1'", "postgres://me@h?application_name=a;port%3D1"),
    ]);
    assert_eq!(parse("sqlite:/srv/a;group=b").path, "/srv/a;group=b");
}

#[test]
fn an_option_that_asks_for_verification_reaches_the_store() {
    assert_same(&[("postgres://me@h?uselibpqcompat=true", "postgres://me@h")]);
    assert_eq!(parse("postgres://me@h?useLibpqCompat=false").options["uselibpqcompat"], "false");
}

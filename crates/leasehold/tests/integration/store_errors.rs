//! What a program sees of a server that is down.

use std::error::Error;
use std::net::TcpListener;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::Leasehold;

#[tokio::test]
async fn connect_succeeds_and_an_error_chain_names_its_cause_once() {
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let stores = [
        (cfg!(feature = "redis"), format!("redis://{address}")),
        (cfg!(feature = "redis"), format!("redis+cluster://{address}")),
        (cfg!(feature = "redis"), format!("redis+sentinel://{address}/main")),
        (cfg!(feature = "etcd"), format!("etcd://{address}")),
        (cfg!(feature = "zookeeper"), format!("zookeeper://{address}")),
        (cfg!(feature = "postgres"), format!("postgres://app@{address}/app")),
        (cfg!(feature = "mysql"), format!("mysql://app@{address}/app")),
        (cfg!(feature = "mongodb"), format!("mongodb://{address}/app")),
    ];
    let report = async |url: String| {
        let client = Leasehold::builder().timeout(Duration::from_secs(3)).connect(&url).await.expect(&url);
        let error = client.lock("a").try_acquire().await.unwrap_err();
        let chain = std::iter::successors(Some(&error as &dyn Error), |cause| (*cause).source());
        chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
    };
    let urls = stores.into_iter().filter(|(is_built, _)| *is_built).map(|(_, url)| url);
    for text in join_all(urls.map(report)).await {
        println!("{text}");
        assert!(text.to_lowercase().matches("refused").count() <= 1, "{text}");
    }
}

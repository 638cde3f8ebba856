//! HTTP: an in-process service behind the fencing layer.

use std::sync::{Arc, Mutex};

use http::{HeaderMap, Request, Response, StatusCode};
use leasehold_core::{LockName, Token};
use leasehold_fence::http::{FenceLayer, Keeper, KeeperError, LeaseHeaders};
use tower::{Layer as _, ServiceExt as _, service_fn};

/// The request bodies that the service stored, each with its token.
type Stored = Arc<Mutex<Vec<(String, Option<u64>)>>>;

/// Sends a request and returns the response's status and body.
async fn send<K: Keeper>(
    layer: &FenceLayer<K>,
    stored: &Stored,
    method: &str,
    headers: HeaderMap,
    text: &str,
) -> (StatusCode, String) {
    let stored = stored.clone();
    let service = service_fn(move |request: Request<String>| {
        let token = request.extensions().get::<LeaseHeaders>().map(|lease| lease.token().get());
        stored.lock().unwrap().push((request.into_body(), token));
        std::future::ready(Ok::<_, std::convert::Infallible>(Response::new("stored".to_owned())))
    });
    let mut request = Request::builder().method(method).body(text.to_owned()).unwrap();
    *request.headers_mut() = headers;
    let response = layer.layer(service).oneshot(request).await.unwrap();
    (response.status(), response.into_body())
}

fn lease(name: &str, token: u64) -> HeaderMap {
    let mut headers = HeaderMap::new();
    LeaseHeaders::new(LockName::parse(name).unwrap(), Token::new(token).unwrap()).add_to(&mut headers);
    headers
}

#[tokio::test]
async fn stale_request_does_not_reach_the_service() {
    let layer = FenceLayer::default().required();
    let stored = Stored::default();
    let put = async |name, token, text| send(&layer, &stored, "PUT", lease(name, token), text).await;
    assert_eq!(put("report", 41, "old").await.0, StatusCode::OK);
    assert_eq!(put("report", 42, "new").await.0, StatusCode::OK);
    let (status, problem) = put("report", 41, "late").await;
    assert_eq!(status, StatusCode::PRECONDITION_FAILED);
    assert!(problem.contains("Token 41 is stale, because token 42 has been seen"), "{problem}");
    assert_eq!(put("report", 42, "again").await.0, StatusCode::OK);
    assert_eq!(put("other", 7, "other").await.0, StatusCode::OK);
    let none = async |method| send(&layer, &stored, method, HeaderMap::new(), "look").await.0;
    assert_eq!(none("PUT").await, StatusCode::PRECONDITION_REQUIRED);
    assert_eq!(none("GET").await, StatusCode::OK);
    let mut half = lease("report", 43);
    half.remove("lease-name");
    assert_eq!(send(&layer, &stored, "PUT", half, "half").await.0, StatusCode::BAD_REQUEST);
    let expected =
        [("old", Some(41)), ("new", Some(42)), ("again", Some(42)), ("other", Some(7)), ("look", None)];
    assert_eq!(*stored.lock().unwrap(), expected.map(|(text, token)| (text.to_owned(), token)));
}

/// A token store whose database is unreachable.
struct FailingKeeper;

impl Keeper for FailingKeeper {
    async fn show(&self, _name: &LockName, _token: Token) -> Result<Token, KeeperError> {
        Err("no route to 10.0.0.7, user bank".into())
    }
}

#[tokio::test]
async fn keeper_failure_is_a_503_without_details() {
    let layer = FenceLayer::new(FailingKeeper);
    let stored = Stored::default();
    let (status, problem) = send(&layer, &stored, "PUT", lease("report", 41), "x").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    assert!(!problem.contains("10.0.0.7"), "{problem}");
    assert!(stored.lock().unwrap().is_empty());
}

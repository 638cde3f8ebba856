//! The spans that a run exports. An unreachable or hanging collector does not affect the run.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::{Arc, Mutex};

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use tonic::{Request, Response, Status};

use crate::fixture::{Finish as _, Fixture, MAX_DELAY, timed};
use crate::tools::has;

/// A trace collector on its own port, which runs until the test process exits.
#[derive(Debug, Clone, Default)]
struct Collector(Arc<Mutex<Vec<ExportTraceServiceRequest>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.0.lock().unwrap().push(request.into_inner());
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    fn start() -> (Self, SocketAddr) {
        let collector = Self::default();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        listener.set_nonblocking(true).unwrap();
        let service = TraceServiceServer::new(collector.clone());
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let listener = tokio::net::TcpListener::from_std(listener).unwrap();
                let accepted = futures_util::stream::unfold(listener, async |listener| {
                    let accepted = listener.accept().await.map(|(stream, _)| stream);
                    Some((accepted, listener))
                });
                tonic::transport::Server::builder().serve_with_incoming(service, accepted).await.unwrap();
            });
        });
        (collector, address)
    }
}

fn attributes(pairs: &[KeyValue]) -> BTreeMap<String, String> {
    let text = |value: &Value| match value {
        Value::StringValue(text) => text.clone(),
        Value::IntValue(number) => number.to_string(),
        other => format!("{other:?}"),
    };
    let value = |pair: &KeyValue| pair.value.as_ref()?.value.as_ref().map(text);
    pairs.iter().map(|pair| (pair.key.clone(), value(pair).unwrap_or_default())).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn run_span_links_the_caller_and_the_command() {
    let env = Fixture::sqlite().initialized();
    let (collector, address) = Collector::start();
    let trace = "0af7651916cd43dd8448eb211c80319c";
    let caller = "b7ad6b7169203331";
    let mut run = env.leasehold(&["run", "demo", "--", "sh", "-c", "echo $TRACEPARENT $LEASE_TOKEN; exit 3"]);
    run.env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{address}"));
    run.env("OTEL_RESOURCE_ATTRIBUTES", "deployment.environment=test");
    let output = run.env("TRACEPARENT", format!("00-{trace}-{caller}-01")).finish();
    assert_eq!((output.exit_code(), output.stderr.as_str()), (3, ""), "{output:?}");
    let requests = collector.0.lock().unwrap();
    let resources: Vec<_> = requests.iter().flat_map(|request| &request.resource_spans).collect();
    let resource = attributes(&resources[0].resource.as_ref().unwrap().attributes);
    assert_eq!(resource["service.name"], "leasehold");
    assert_eq!(resource["deployment.environment"], "test");
    let spans = resources.iter().flat_map(|resource| &resource.scope_spans).flat_map(|scope| &scope.spans);
    let spans: BTreeMap<_, _> = spans.map(|span| (span.name.as_str(), span)).collect();
    let run_span = spans["run under a lock"];
    assert_eq!((hex(&run_span.trace_id).as_str(), hex(&run_span.parent_span_id).as_str()), (trace, caller));
    let text = &output.stdout;
    let (parent, token) = text.trim().split_once(' ').unwrap();
    assert_eq!(parent, format!("00-{trace}-{}-01", hex(&run_span.span_id)));
    let span_attributes = attributes(&run_span.attributes);
    for (key, value) in
        [("lease.name", "demo"), ("lease.token", token), ("outcome", "failed"), ("process.exit.code", "3")]
    {
        assert_eq!(span_attributes.get(key).map(String::as_str), Some(value), "{key}: {span_attributes:?}");
    }
    assert_eq!(run_span.status.as_ref().map(|status| status.code), Some(2), "expected the error status");
    for name in ["leasehold.acquire", "leasehold.lease"] {
        assert_eq!(spans[name].parent_span_id, run_span.span_id, "{name}");
    }
}

#[test]
fn collector_that_takes_no_traces_causes_only_a_warning() {
    let env = Fixture::sqlite().initialized();
    // A collector that accepts connections and never responds.
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let closed = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap();
    // A collector's port 4318 speaks HTTP/1.1.
    let http = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let addresses = [silent.local_addr().unwrap(), closed, http.local_addr().unwrap()];
    std::thread::spawn(move || {
        for mut socket in http.incoming().flatten() {
            drop(std::io::Write::write_all(&mut socket, b"HTTP/1.1 400 Bad Request\r\n\r\n"));
        }
    });
    for address in addresses {
        for (flag, warns) in [("-q", false), ("--ttl=30s", true)] {
            let mut run = env.leasehold(&["run", "demo", flag, "--", "true"]);
            run.env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", format!("http://{address}"));
            let (output, took) = timed(|| run.finish());
            assert_eq!(output.exit_code(), 0, "{output:?}");
            assert_eq!(output.stderr.contains("warning: traces were lost: "), warns, "{output:?}");
            assert!(took < MAX_DELAY, "{address}: {took:?}");
        }
    }
}

#[test]
fn exporter_starts_only_with_an_endpoint() {
    if !has("ps") {
        return;
    }
    let env = Fixture::sqlite().initialized();
    let threads = |variable: &str| {
        let script = "ps -L -o comm= -p $(ps -o ppid= -p $PPID) || exit 99";
        let mut run = env.leasehold(&["run", "demo", "--", "sh", "-c", script]);
        run.env(variable, "http://127.0.0.1:1").env("TRACEPARENT", "theirs");
        run.finish().stdout
    };
    let without = threads("OTEL_NOTHING");
    let with = threads("OTEL_EXPORTER_OTLP_ENDPOINT");
    assert!(!without.contains("leasehold-trace"), "{without}");
    assert!(with.contains("leasehold-trace"), "{with}");
}

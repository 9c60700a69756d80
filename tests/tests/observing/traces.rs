//! Tests the traces that a node exports to an OpenTelemetry collector.

use std::sync::mpsc::{Receiver, channel};

use axum::Router;
use axum::routing::post;
use bytes::Bytes;
use nexus_tests::{Home, Node, WAIT_MAX};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use prost::Message;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

const TRACE: u128 = 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736;
const PARENT: u64 = 0x00f0_67aa_0ba9_02b7;
const ENDPOINT: &str = "NEXUS_TRACES_ENDPOINT";
/// Makes the node export spans promptly, and not only at shutdown.
const SOON: (&str, &str) = ("OTEL_BSP_SCHEDULE_DELAY", "10");

struct Collector {
    _runtime: Runtime,
    url: String,
    spans: Receiver<Span>,
}

impl Collector {
    /// Starts a collector. If `answers` is false, it accepts requests but never responds.
    fn start(answers: bool) -> Self {
        let (runtime, (sender, spans)) = (Runtime::new().expect("there is a thread"), channel());
        let take = move |body: Bytes| async move {
            let resources = ExportTraceServiceRequest::decode(body)
                .expect("it is OTLP")
                .resource_spans;
            let scopes = resources
                .into_iter()
                .flat_map(|resource| resource.scope_spans);
            scopes
                .flat_map(|scope| scope.spans)
                .for_each(|span| _ = sender.send(span));
            if !answers {
                std::future::pending::<()>().await;
            }
        };
        let listener = runtime
            .block_on(TcpListener::bind("127.0.0.1:0"))
            .expect("a port is free");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        runtime.spawn(
            axum::serve(listener, Router::new().route("/v1/traces", post(take))).into_future(),
        );
        Self {
            _runtime: runtime,
            url,
            spans,
        }
    }
}

fn whoami(node: &Node<'_>, traceparent: &str) {
    let request = node.http().request("GET", "/api/v2/whoami");
    request.header("traceparent", traceparent).send().ok();
}

fn traceparent(is_sampled: bool) -> String {
    format!("00-{TRACE:032x}-{PARENT:016x}-0{}", u8::from(is_sampled))
}

fn attribute<'a>(span: &'a Span, name: &str) -> Option<&'a str> {
    let found = span.attributes.iter().find(|one| one.key == name)?;
    match found.value.as_ref()?.value.as_ref()? {
        Value::StringValue(text) => Some(text),
        _ => None,
    }
}

#[test]
fn a_trace_is_continued_and_all_spans_are_sent_by_the_end() {
    let (collector, home) = (Collector::start(true), Home::new());
    // What is logged has no say in what is traced.
    let node = home.start_with(&[(ENDPOINT, &collector.url), ("NEXUS_LOG_LEVEL", "error")]);
    whoami(&node, &traceparent(true));
    whoami(&node, "00-nonsense");
    node.cli().ok(["jobs", "start", "verify", "--wait"]);
    assert!(node.stop().success());

    let spans: Vec<Span> = collector.spans.try_iter().collect();
    let asked: Vec<_> = spans
        .iter()
        .filter(|span| span.name == "GET /api/v2/whoami")
        .collect();
    let [continued, own] = asked[..] else {
        panic!("{spans:?}")
    };
    assert_eq!(continued.trace_id, TRACE.to_be_bytes());
    assert_eq!(continued.parent_span_id, PARENT.to_be_bytes());
    assert_eq!(continued.kind(), SpanKind::Server);
    for (name, value) in [("door", "rest"), ("actor", "user:admin"), ("outcome", "ok")] {
        assert_eq!(attribute(continued, name), Some(value), "{continued:?}");
    }
    assert!(own.parent_span_id.is_empty() && own.trace_id != continued.trace_id);
    assert!(
        spans.iter().any(|span| span.name == "Jobs/Start"),
        "{spans:?}"
    );
    let job = spans.iter().find(|span| span.name == "job").unwrap();
    assert_eq!(attribute(job, "kind"), Some("verify"));
}

#[test]
fn the_share_holds_for_what_no_caller_has_decided() {
    let (collector, home) = (Collector::start(true), Home::new());
    let node = home.start_with(&[(ENDPOINT, &collector.url), ("NEXUS_TRACES_SHARE", "0")]);
    node.cli().ok(["ls"]);
    whoami(&node, &traceparent(false));
    whoami(&node, &traceparent(true));
    assert!(node.stop().success());
    assert_eq!(collector.spans.try_iter().count(), 1);
}

#[test]
fn a_collector_that_hangs_holds_up_no_request_and_no_shutdown() {
    let (collector, home) = (Collector::start(false), Home::new());
    let node = home.start_with(&[
        (ENDPOINT, &collector.url),
        SOON,
        ("OTEL_BSP_MAX_QUEUE_SIZE", "8"),
    ]);
    whoami(&node, "");
    collector.spans.recv_timeout(WAIT_MAX).unwrap();
    (0..50).for_each(|_| whoami(&node, ""));
    assert!(
        collector.spans.try_recv().is_err(),
        "its first call still hangs"
    );
    assert!(node.stop().success());
}

#[test]
fn a_collector_that_is_gone_is_in_the_log_without_its_password() {
    let (url, home) = (Collector::start(true).url, Home::new());
    let node = home.start_with(&[(ENDPOINT, &url.replace("://", "://me:hunter2@")), SOON]);
    whoami(&node, "");
    let gone = |line: &str| {
        line.contains("cannot send traces to the collector")
            .then_some(())
    };
    node.process()
        .wait_for_line("that it is gone", WAIT_MAX, gone);
    whoami(&node, "");
    assert!(!node.process().log().contains("hunter2"));
}

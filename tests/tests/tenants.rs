//! Tests that a tenant's heavy work takes neither the node's memory nor its service from another.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::io::Write;
use std::net::TcpStream;
use std::thread;

use nexus_tests::http::Answer;
use nexus_tests::{Cli, Cluster, Home, Http, Polling, Process, installed_tools, widened};
use serde_json::json;

const BUDGET: (&str, &str) = ("NEXUS_MEMORY_MAX", "384MiB");
const BUDGET_BYTES: u64 = 384 << 20;
/// The peak includes the mapped code of a debug build, which is not part of the budget.
const CODE_BYTES: u64 = 160 << 20;
const DOCUMENT: &[u8] = include_bytes!("../samples/documents/contract.pdf");

/// A kind of heavy work, the number of agents that do it at once, and the request of each.
type Kind = (&'static str, usize, fn(&Http, usize) -> Answer);

const KINDS: [Kind; 10] = [
    ("grep", 16, |http, _| {
        http.get("/api/v2/grep?pattern=absent&path=/raw/large")
    }),
    ("edit", 24, |http, agent| {
        let edits = [json!({"old": format!("line {agent} of"), "new": "edited"})];
        http.post(
            "/api/v2/edit",
            &json!({"path": "/raw/large", "edits": edits, "preview": agent > 1}),
        )
    }),
    ("download", 24, |http, _| http.read("/raw/large")),
    ("diff", 16, |http, _| {
        http.get("/api/v2/diff?path=/raw/main/text&from=v1")
    }),
    ("merge", 16, |http, _| {
        http.post(
            "/api/v2/merge",
            &json!({"fork": "/raw/fork", "dry_run": true}),
        )
    }),
    ("parsing", 6, |http, agent| {
        http.write(
            &format!("/raw/{agent}.pdf"),
            [DOCUMENT, &b"\n".repeat(agent)].concat(),
        )
        .ok();
        http.get(&format!("/api/v2/text?path=/raw/{agent}.pdf"))
    }),
    ("embedding", 8, |http, agent| {
        http.write(&format!("/notes/{agent}"), lines(widened(20) + agent, 10))
            .ok();
        http.post(
            "/api/v2/search",
            &json!({"query": "words", "wait_ms": 20_000}),
        )
    }),
    ("passwords", 16, |http, agent| {
        http.request("PUT", "/api/v2/users/ada/password")
            .json(&json!({"password": format!("password {agent}")}))
            .send()
    }),
    ("export", 2, |http, _| http.get("/api/v2/zone/archive")),
    ("SQL", 8, |http, _| {
        http.post(
            "/api/v2/sql",
            &json!({"sql": counting_to(widened(100_000)), "timeout_ms": 60_000}),
        )
    }),
];

fn counting_to(end: usize) -> String {
    format!(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {end}) SELECT count(*) FROM n"
    )
}

fn lines(count: usize, words: usize) -> String {
    let rest = " word".repeat(words);
    (0..count)
        .map(|number| format!("line {number} of{rest}\n"))
        .collect()
}

/// Creates a zone with what the kinds of work need.
fn tenant(cli: &Cli, root: &Http, name: &str, size: usize) -> Http {
    let http = root.with_key(cli.ok(["-q", "zones", "create", name]).trim());
    cli.ok(["--zone", name, "users", "add", "ada"]);
    let text = lines(size, 10);
    http.write("/raw/large", lines(size, 800)).ok();
    http.write("/raw/main/text", &*text).ok();
    http.post(
        "/api/v2/forks",
        &json!({"from": "/raw/main", "to": "/raw/fork"}),
    )
    .ok();
    http.write("/raw/main/text", format!("first\n{text}")).ok();
    http.write("/raw/fork/text", format!("{text}last\n")).ok();
    http
}

fn metric(root: &Http, name: &str) -> f64 {
    let text = root.get("/metrics").ok().text();
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.expect(name).parse().unwrap()
}

fn work_side_by_side(noisy: &Http, quiet: &Http, nodes: &[&Process]) {
    for (kind, agents, request) in KINDS {
        thread::scope(|scope| {
            let agents = Vec::from_iter((0..agents).map(|agent| {
                scope.spawn(move || match request(noisy, agent) {
                    refused if refused.status == 429 => {
                        assert_eq!(refused.header("retry-after"), "1");
                    }
                    answer => assert!(answer.status < 300, "{kind}: {}", answer.text()),
                })
            }));
            request(quiet, 0).ok();
            while !agents.iter().all(thread::ScopedJoinHandle::is_finished) {
                quiet.write("/raw/note", kind).ok();
                assert_eq!(quiet.read("/raw/note").ok().text(), kind);
                quiet.get("/health").ok();
                // Leave CPU time for the heavy work, whose requests have their own timeouts.
                let _ = Polling::by_request().pause();
            }
        });
        for peak in nodes.iter().map(|node| node.peak_memory()) {
            assert!(
                peak < BUDGET_BYTES + CODE_BYTES,
                "{kind} took {} MiB",
                peak >> 20
            );
        }
    }
}

/// The wide run repeats this in a cluster. Beside other tests, an election would prove nothing.
#[test]
fn a_quiet_tenant_is_served_beside_each_kind_of_heavy_work() {
    let (home, model) = (Home::new(), installed_tools().join("models/wordllama"));
    let settings = [
        BUDGET,
        ("NEXUS_SEARCH_EMBEDDER", model.to_str().unwrap()),
        ("NEXUS_SEARCH_SKIP", "raw"),
    ];
    let tenants = |cli: Cli, root: Http| {
        (
            tenant(&cli, &root, "noisy", widened(3_000).min(6_000)),
            tenant(&cli, &root, "quiet", 100),
        )
    };
    let node = home.start_with(&settings);
    let (noisy, quiet) = tenants(node.cli(), node.http());
    work_side_by_side(&noisy, &quiet, &[node.process()]);
    if widened(1) == 1 {
        return;
    }
    let mut cluster = Cluster::of(3);
    for member in 0..3 {
        assert!(cluster.take(member).terminate().success());
        cluster.start_with(member, &settings);
    }
    let leader = cluster.leader(0);
    let (noisy, quiet) = tenants(cluster.cli(leader), cluster.http(leader));
    for zone in ["noisy", "quiet"] {
        cluster.move_zone(zone, &[leader, (leader + 1) % 3, (leader + 2) % 3]);
    }
    let terms = || [0, 1, 2].map(|member| metric(&cluster.http(member), "nexus_cluster_term"));
    let before = terms();
    work_side_by_side(
        &noisy,
        &quiet,
        &[0, 1, 2].map(|member| cluster.process(member)),
    );
    assert_eq!(terms(), before);
}

#[test]
fn stalled_uploads_hold_up_only_their_own_key_and_only_until_they_hang_up() {
    let home = Home::new();
    let node = home.start_with(&[BUDGET]);
    let (root, content) = (node.http(), vec![b'a'; 2 << 20]);
    let other = root.with_key(node.cli().ok(["-q", "zones", "create", "other"]).trim());
    let wait_for_reserved = |mebibytes: u32| {
        let polling = Polling::by_request();
        while metric(&root, "nexus_memory_reserved_bytes") != f64::from(mebibytes << 20) {
            assert!(polling.pause());
        }
    };
    let stalled = [(); 4].map(|()| {
        let (mut connection, key) = (TcpStream::connect(node.address()).unwrap(), node.key());
        let head = format!("PUT /api/v2/files/a HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {key}\r\ncontent-length: 99000000\r\n\r\n");
        connection.write_all(&[head.as_bytes(), &content].concat()).unwrap();
        connection
    });
    wait_for_reserved(64);
    let refused = root.write("/b", &*content);
    assert_eq!((refused.status, refused.header("retry-after")), (429, "1"));
    assert!(refused.text().contains("memory.max"));
    root.write("/small", "small").ok();
    other.write("/b", &*content).ok();
    drop(stalled);
    wait_for_reserved(0);
    root.write("/b", content).ok();
}

#[test]
fn a_small_request_that_would_take_much_memory_is_refused() {
    let home = Home::new();
    let node = home.start_with(&[BUDGET]);
    let (http, values) = (node.http(), format!("[{}0]", "{},".repeat(200_000)));
    http.write("/lines", "\n".repeat(5_000_000)).ok();
    for answer in [
        http.request("POST", "/mcp").body(values).send(),
        http.post(
            "/api/v2/edit",
            &json!({"path": "/lines", "edits": [{"old": "a", "new": "b"}]}),
        ),
    ] {
        assert_eq!(answer.status, 413);
        assert!(answer.text().contains("memory.max"), "{}", answer.text());
    }
}

/// With huge pages, the kernel slowly makes freed memory resident again, which only a soak would show.
#[test]
fn a_node_uses_huge_pages_only_on_request() {
    let may_use_them = |buffers| {
        let home = Home::new();
        let node = home.start_with(&[("NEXUS_MEMORY_BUFFERS", buffers)]);
        let status = std::fs::read_to_string(format!("/proc/{}/status", node.process().id()));
        status.unwrap().contains("THP_enabled:\t1")
    };
    assert!(!may_use_them("system"));
    let mode = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
    if mode.is_ok_and(|mode| !mode.contains("[never]")) {
        assert!(may_use_them("huge-pages"));
    }
}

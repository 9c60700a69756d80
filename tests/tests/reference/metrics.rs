//! Renders the page of metrics from two sources.
//!
//! A real node supplies the metrics of the default configuration. The `metrics!` lists in the source
//! text supply those of the optional parts, so that the test needs no bucket and no Redis server.

use std::collections::BTreeMap;
use std::fs;

use nexus_tests::Home;

use super::markdown::{code, one_line, sentence, table};
use super::{repository, source};

const INTRODUCTION: &str = "\
A node serves its metrics at `/metrics`, in the OpenMetrics text format that Prometheus reads. The
route needs no API key. A counter only increases until the node restarts, and a gauge shows a
current value. A histogram is served as three series, whose names end in `_bucket`, `_sum` and
`_count`.

The request metrics cover all zones, while the metrics of the filesystem and its stores describe the
root zone. In a cluster, each member reports its own metrics, and a follower has only some.
[Monitoring](../operations/monitoring.md) has alerts and a dashboard.";

const GENERAL: &str = "\
## Requests, the filesystem and backups

These metrics are present with any choice of stores.";

/// The beginning of the paths of source files that have `metrics!` lists, with the heading and the
/// introduction of their section.
const SECTIONS: [(&str, &str, &str); 16] = [
    (
        "crates/nexus-host/src/metrics/machine.rs",
        "CPU, memory and the disk",
        "Every node has these metrics.",
    ),
    (
        "crates/nexus-fs/src/cleanup/housekeeping/housekeeper.rs",
        "Housekeeping",
        "These metrics cover all zones of the node.",
    ),
    (
        "crates/nexus-backends/src/raft.rs",
        "Clusters",
        "Every member of a Raft cluster has these metrics, also while there is no quorum.",
    ),
    (
        "crates/nexus-backends/src/database/member.rs",
        "Nodes on a database",
        "These metrics are present if `cluster.address` is set.",
    ),
    (
        "crates/nexus-host/src/cluster/gauges.rs",
        "Placement",
        "In both kinds of cluster, every member has the first of these metrics, and the leader of \
         the root zone has all.",
    ),
    (
        "crates/nexus-host/src/metrics.rs",
        "Automation",
        "These metrics describe workflows, webhooks and hooks. A read-only node does not have them.",
    ),
    (
        "crates/nexus-services/src/records/managed.rs",
        "SQL tables",
        "These metrics are present if the node has a `record_store`.",
    ),
    (
        "crates/nexus-driver-redb/src/managed.rs",
        "The redb metastore",
        "These metrics are present if `metastore` is `redb:`.",
    ),
    (
        "crates/nexus-driver-local/src/managed.rs",
        "The local object store",
        "These metrics are present if `object_store` is `local:`, and on every member of a Raft cluster.",
    ),
    (
        "crates/nexus-backends/src/bucket.rs",
        "Buckets",
        "These metrics are present if `object_store` is a bucket, on a single node.",
    ),
    (
        "crates/nexus-driver-tiered/src/shared",
        "Shared buckets",
        "Nodes in a cluster or on a database have these metrics if `object_store` is a bucket. \
         The counters cover all zones.",
    ),
    (
        "crates/nexus-driver-tiered/src/disk_cache.rs",
        "The disk cache of a shared bucket",
        "The same nodes have these metrics.",
    ),
    (
        "crates/nexus-driver-tiered/src/managed.rs",
        "Migration between object stores",
        "These metrics are present if `object_store_from` is set.",
    ),
    (
        "crates/nexus-driver-redis/src/managed.rs",
        "Redis",
        "These metrics are present if `cache_store` is a Redis, Valkey or Dragonfly server.",
    ),
    (
        "crates/nexus-driver-sql/src/cache",
        "The SQL cache store",
        "These metrics are present if `cache_store` is SQLite or PostgreSQL.",
    ),
    (
        "crates/nexus-driver-sql/src/metastore.rs",
        "The SQLite metastore",
        "These metrics are present if `metastore` is `sqlite:`.",
    ),
];

const HEADER: [&str; 4] = ["Metric", "Type", "Labels", "Description"];
/// The text that begins a list of metrics in a source file.
const LIST: &str = " metrics! {\n";

type Row = [String; 4];

pub(super) fn blocks() -> Vec<String> {
    let mut lists = BTreeMap::new();
    for name in entries("crates") {
        find_lists(&format!("crates/{name}/src"), &mut lists);
    }
    let mut general = served();
    let mut sections = Vec::new();
    for (path, heading, introduction) in SECTIONS {
        let found = lists.extract_if(.., |file, _| file.starts_with(path));
        let rows: Vec<_> = found.flat_map(|(_, rows)| rows).collect();
        assert!(!rows.is_empty(), "{path} has no metrics; update `SECTIONS`");
        general.retain(|served| rows.iter().all(|row| row[0] != served[0]));
        sections.push(format!("## {heading}\n\n{introduction}"));
        sections.push(table(HEADER, &rows));
    }
    assert!(
        lists.is_empty(),
        "add these files to `SECTIONS`: {:?}",
        lists.keys()
    );
    let mut blocks = vec![
        INTRODUCTION.to_owned(),
        GENERAL.to_owned(),
        table(HEADER, &general),
    ];
    blocks.extend(sections);
    blocks
}

fn row(name: &str, kind: &str, labels: &[String], help: &str) -> Row {
    let suffix = if kind == "counter" { "_total" } else { "" };
    [
        format!("`{name}{suffix}`"),
        kind.to_owned(),
        labels.join(", "),
        sentence(help),
    ]
}

/// Returns the metrics that a node with the default settings serves.
fn served() -> Vec<Row> {
    let home = Home::new();
    let node = home.start();
    // A metric with labels has no samples until a request has been counted.
    node.http().write("/a", "text").ok();
    let text = node.http().get("/metrics").ok().text();
    let mut rows = Vec::new();
    for family in text.split("# HELP ").skip(1) {
        let mut lines = family.lines();
        let first = lines.next().and_then(|line| line.split_once(' '));
        let (name, help) = first.expect("a metric has a name and a help text");
        let second = lines.next().and_then(|line| line.rsplit_once(' '));
        let (_, kind) = second.expect("the type follows the help text");
        let sample = lines.find(|line| !line.starts_with('#'));
        let labels = labels(sample.expect("every metric has a sample"));
        rows.push(row(name, kind, &labels, help));
    }
    rows
}

/// Returns the names of the labels in a line such as `name{a="1",b="2"} 3`.
fn labels(sample: &str) -> Vec<String> {
    let (_, pairs) = sample.split_once('{').unwrap_or_default();
    let names = pairs.split("\",").filter_map(|pair| pair.split_once('='));
    names.map(|(name, _)| code(name)).collect()
}

/// Returns the names in a folder of the repository, or none if the path is not a folder.
fn entries(folder: &str) -> Vec<String> {
    let entries = fs::read_dir(repository().join(folder))
        .into_iter()
        .flatten();
    let names = entries.map(|entry| entry.expect("the folder is readable").file_name());
    names
        .map(|name| name.to_string_lossy().into_owned())
        .collect()
}

/// Adds the metrics that the source files at or below `path` declare, by the path of their file.
fn find_lists(path: &str, lists: &mut BTreeMap<String, Vec<Row>>) {
    if !path.ends_with(".rs") {
        for name in entries(path) {
            find_lists(&format!("{path}/{name}"), lists);
        }
        return;
    }
    for rest in source(path).split(LIST).skip(1) {
        let lines = rest
            .lines()
            .take_while(|line| !line.trim().starts_with('}'));
        let list: String = lines.map(|line| line.trim_end_matches('\\')).collect();
        // An entry is `"name" = Total(value), "help";`, so its quotes divide it into four pieces.
        let pieces: Vec<_> = list.split('"').skip(1).collect();
        for entry in pieces.chunks(4) {
            let kind = match one_line(entry[1]).split_once('(') {
                Some(("= Total", _)) => "counter",
                Some(("= Now", _)) => "gauge",
                _ => panic!("cannot parse the metric {entry:?} in {path}"),
            };
            let row = row(&format!("nexus_{}", entry[0]), kind, &[], entry[2]);
            lists.entry(path.to_owned()).or_default().push(row);
        }
    }
}

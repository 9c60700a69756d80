//! Checks that a node serves every metric that the alerts and the dashboard in `deploy/monitoring`
//! use. The metrics of clusters and buckets are looked up in the generated reference instead.

use std::collections::BTreeSet;

use nexus_tests::Home;
use serde_json::Value;

const ALERTS: &str = include_str!("../../../deploy/monitoring/alerts.yml");
const DASHBOARD: &str = include_str!("../../../deploy/monitoring/dashboard.json");
const REFERENCE: &str = include_str!("../../../docs/reference/metrics.md");

/// The prefixes of the metrics that a node with the default stores lacks.
const OPTIONAL: [&str; 3] = ["nexus_bucket_", "nexus_cluster_", "nexus_shared_bucket_"];

fn names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with("nexus_")).collect()
}

#[test]
fn every_metric_that_is_named_is_served() {
    let dashboard: Value = DASHBOARD.parse().unwrap();
    assert!(dashboard["panels"].is_array());
    let home = Home::new();
    let node = home.start();
    node.http().write("/a", "text").ok();
    let metrics = node.http().get("/metrics").ok().text();
    let samples = metrics.lines().filter(|line| !line.starts_with('#'));
    let mut served = names(REFERENCE);
    served.retain(|name| OPTIONAL.iter().any(|prefix| name.starts_with(prefix)));
    served.extend(samples.flat_map(names));
    for text in [ALERTS, DASHBOARD] {
        let mut named = names(text);
        assert!(named.contains("nexus_requests_total"));
        named.retain(|name| !served.contains(name));
        assert!(named.is_empty(), "{named:?} are not among {served:?}");
    }
}

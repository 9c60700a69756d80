//! Tests for the `nexus` command on a machine whose clock is wrong.

use clap::Parser;
use futures::TryStreamExt;
use nexus_cli::{App, Cli, Exit, Output, run};
use nexus_client::{Client, Timestamp};
use nexus_service_api::{Clock, SystemClock};
use nexus_tests::{Home, Node};

const MINUTE: i64 = 60 * 1_000_000_000;
const DAY: i64 = 24 * 60 * MINUTE;

/// Runs the command with its clock set to `now`.
async fn run_at(now: Timestamp, node: &Node<'_>, arguments: &[&str]) -> Exit {
    let connection = ["nexus", "--url", node.url(), "--key", node.key()];
    let cli = Cli::parse_from(connection.iter().chain(arguments));
    let output = Output::new(Box::new(std::io::sink()), true, false, false);
    run(cli.command, App::new(cli.connection, output, now)).await
}

/// Relative times, such as `30m` and `1h ago`, are measured by the node's clock and not by the
/// client's.
#[tokio::test]
async fn a_while_goes_by_the_clock_of_the_node() {
    let home = Home::new();
    let node = home.start();
    let client = Client::connect(node.url(), node.key()).await.unwrap();
    for wrong_by in [-DAY, DAY] {
        let now = SystemClock.now();
        let theirs = now.plus_nanos(wrong_by);
        let create = [
            "keys",
            "create",
            "k",
            "--rights",
            "read-only",
            "--expires",
            "30m",
        ];
        assert_eq!(run_at(theirs, &node, &create).await, Exit::Ok);
        let keys: Vec<_> = client.keys().try_collect().await.unwrap();
        let expires = keys.iter().filter_map(|key| key.expires).next_back();
        let lasts = expires.unwrap().0 - now.0;
        assert!((29 * MINUTE..=32 * MINUTE).contains(&lasts), "{lasts}");

        let write = ["write", "/new", "written now"];
        assert_eq!(run_at(theirs, &node, &write).await, Exit::Ok);
        for (ago, there) in [("0s ago", Exit::Ok), ("1h ago", Exit::NotFound)] {
            let read = ["cat", "/new", "--at", ago];
            assert_eq!(run_at(theirs, &node, &read).await, there, "{ago}");
        }
    }
}

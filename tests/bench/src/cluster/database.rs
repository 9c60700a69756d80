//! Benchmarks a node that stores its zones in PostgreSQL, with a node on the embedded stores as the
//! baseline.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use nexus_client::Client;
use nexus_testkit::postgres_server::PostgresServer;

use super::medians;
use crate::http::Server;
use crate::report::{Report, rate, time};
use crate::zone::folder;

pub(crate) async fn run(report: &mut Report, node: &Path) -> Result<()> {
    let (top, database) = (folder()?, PostgresServer::start());
    let connect = async |(server, key): &(Server, String)| {
        Client::connect(&format!("http://{}", server.address()), key).await
    };
    let own = Server::new_node(node, &top.path().join("own"))?;
    let far = Server::new_node_on(node, &top.path().join("far"), &database.uri("nexus"))?;
    let [own, far] = medians([&connect(&own).await?, &connect(&far).await?]).await?;
    let seconds: fn(f64) -> String = |p50| time(Duration::from_secs_f64(p50));
    let rows = [
        ("durable create of 4 KiB, 1 client, p50", seconds),
        ("the same, 100 clients", rate),
        ("linearizable stat, 100 clients", rate),
        ("stream 256 MiB in", |mib| format!("{mib:.0} MiB/s")),
    ];
    for (((what, show), own), far) in rows.into_iter().zip(own).zip(far) {
        report.judged(
            format!("on PostgreSQL: {what}"),
            show(far),
            format!("own stores {}", show(own)),
            Some(far / own),
            "",
            None,
        );
    }
    Ok(())
}

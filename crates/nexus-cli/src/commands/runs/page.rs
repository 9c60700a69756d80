//! `nexus run review`: serves the console's review page for a local run, on the loopback interface.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::GracefulShutdown;
use nexus_client::{Error, Result};
use nexus_run::{Reviewer, Runs};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::{newest, on_node};
use crate::app::App;
use crate::commands::mount::signals::Signals;
use crate::io::io_error;
use crate::report;

mod routes;
mod server;

use server::Server;

const CONNECTIONS_MAX: usize = 128;
/// How long the last responses may take to reach the browser.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Args, Debug)]
pub(super) struct ReviewPage {
    /// The run [default: the newest]
    name: Option<String>,
    /// Print the link instead of opening a browser
    #[arg(long)]
    print: bool,
}

impl ReviewPage {
    pub(super) async fn run(self, app: &mut App, runs: Runs) -> Result<()> {
        let name = self.name.map_or_else(|| newest(&runs), Ok)?;
        on_node::check_is_local(&runs, &name)?;
        let reviewer = Reviewer::open(runs, &name)?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .await
            .map_err(cannot_listen)?;
        let address = listener.local_addr().map_err(cannot_listen)?;
        let (server, signals) = (Arc::new(Server::new(address, reviewer)), Signals::new()?);
        let url = server.link();
        if self.print {
            app.out
                .show(|| serde_json::json!({"url": url}), |_| url.clone())?;
            app.out.flush()?;
        } else {
            crate::browser::open(&url)?;
        }
        report::note(&format!(
            "the review of {name} stays open until you finish it on the page or press Ctrl-C"
        ));
        let served = serve(listener, &server, signals).await;
        server.wait_until_idle().await;
        served
    }
}

fn cannot_listen(error: std::io::Error) -> Error {
    io_error("could not serve the review page on 127.0.0.1", &error)
}

async fn serve(listener: TcpListener, server: &Arc<Server>, mut signals: Signals) -> Result<()> {
    let (shutdown, mut connections) = (GracefulShutdown::new(), JoinSet::<()>::new());
    loop {
        let has_room = connections.len() < CONNECTIONS_MAX;
        let (stream, _) = tokio::select! {
            accepted = listener.accept(), if has_room => accepted.map_err(cannot_listen)?,
            Some(_) = connections.join_next() => continue,
            () = server.finished.notified() => break,
            _ = signals.received() => break,
        };
        let server = Arc::clone(server);
        let service = service_fn(move |request: http::Request<Incoming>| {
            let server = Arc::clone(&server);
            async move { Ok::<_, Infallible>(server.respond(request).await) }
        });
        // The timer enables hyper's timeout for reading a request's headers.
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .serve_connection(TokioIo::new(stream), service);
        let connection = shutdown.watch(connection);
        connections.spawn(async move {
            // A browser may close a connection at any time.
            let _ = connection.await;
        });
    }
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, shutdown.shutdown()).await;
    Ok(())
}

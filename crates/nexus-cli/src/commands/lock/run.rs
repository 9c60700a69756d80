//! `nexus locks run`: runs a command while holding a lock, and keeps the lease extended.

use std::ffi::OsString;
use std::process::ExitStatus;
use std::time::Duration;

use clap::Args;
use nexus_client::{Client, Durability, Error, Kind, Lease, Result};
use tokio::process::{Child, Command};

use super::LeaseOptions;
use crate::app::App;
use crate::io::io_error;
use crate::os::{Terminations, terminate};
use crate::points;
use crate::report::warn;

/// The number of times that a lease is extended within one time to live.
const EXTENSIONS: u32 = 3;

#[derive(Args, Debug)]
#[command(after_help = "\
The command starts once the lock is granted. The lease is extended while the command runs, and is
released when it exits. NEXUS_FENCE is set for the command, so any `nexus` commands that it starts
change files only while the lease is held. If the lease is lost, a warning is printed and the
command keeps running; if the command then succeeds, the exit status is 4 (conflict).

Examples:
  nexus locks run /docs/plan.md -- ./rewrite.sh
  nexus locks run name:deploy --wait 10m -- sh -c 'nexus cp -r ./site nx:/site'
  nexus locks run name:a -- nexus locks run name:b -- ./needs-both.sh")]
pub(super) struct Run {
    /// The resource to lock: a path, ino:NUMBER or name:NAME
    resource: String,
    #[command(flatten)]
    wanted: LeaseOptions,
    /// How long to wait for the lock, up to 1h; waiters are served in order of arrival
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = points::length)]
    wait: Duration,
    /// The command and its arguments
    #[arg(required = true, last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

impl Run {
    pub(super) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let lease = self
            .wanted
            .acquire(&client, &self.resource, self.wait)
            .await?;
        let ended = self.hold(app, &client, &lease).await;
        let released = client.release_lock(&lease.resource, lease.token, Durability::Sync);
        let released = released.await;
        let status = ended?;
        match released {
            Err(error) if status.success() => return Err(lost(&lease, error)),
            Err(error) => warn(&format!("the lock was lost or not released: {error}")),
            Ok(_) => {}
        }
        app.exit = status.into();
        Ok(())
    }

    /// Runs the command until it exits, extending the lease in the meantime.
    async fn hold(&self, app: &App, client: &Client, lease: &Lease) -> Result<ExitStatus> {
        // Ctrl-C also reaches the child, so ignore it here and let the child decide whether to
        // exit.
        let mut terminated = Terminations::new()?;
        let mut child = self.start(app, lease)?;
        let mut kept = std::pin::pin!(keep(client, lease, self.wanted.ttl));
        let mut lost = false;
        loop {
            tokio::select! {
                status = child.wait() => {
                    return status.map_err(|error| io_error("could not wait for the command to exit", &error));
                }
                error = &mut kept, if !lost => {
                    lost = true;
                    warn(&format!("the lock was lost, so changes that carry its fence will be rejected: \
                         {error}"));
                }
                () = terminated.received() => terminate(child.id()),
            }
        }
    }

    fn start(&self, app: &App, lease: &Lease) -> Result<Child> {
        let (program, arguments) = self
            .command
            .split_first()
            .expect("the parser requires a command");
        let own = lease.fence();
        let fences = app.fences().iter().chain([&own]).map(ToString::to_string);
        let fences = fences.collect::<Vec<_>>().join("\n");
        let started = Command::new(program)
            .args(arguments)
            .env("NEXUS_FENCE", fences)
            .spawn();
        started.map_err(|error| {
            io_error("could not start the command", &error).with("command", program.display())
        })
    }
}

/// Extends a lease repeatedly. Returns only when the lease is lost, with the reason.
async fn keep(client: &Client, lease: &Lease, ttl: Duration) -> Error {
    loop {
        tokio::time::sleep(ttl / EXTENSIONS).await;
        let extended = client.extend_lock(&lease.resource, lease.token, ttl, Durability::Relaxed);
        match extended.await {
            // An unavailable node may recover before the lease expires, so keep trying.
            Err(error) if error.kind() != Kind::Unavailable => return error,
            _ => {}
        }
    }
}

/// Returns the error for a command that succeeded but whose lease could not be released.
fn lost(lease: &Lease, error: Error) -> Error {
    match error.kind() {
        Kind::NotFound | Kind::Conflict => Error::conflict(
            "the lock was lost while the command ran; check whether others made changes \
             in the meantime",
        )
        .with("resource", &lease.resource)
        .with("token", lease.token),
        _ => error,
    }
}

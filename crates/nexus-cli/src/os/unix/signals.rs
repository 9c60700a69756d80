//! Handles the signals that stop a long-running command.

use nexus_client::Result;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::io::io_error;
use crate::os::hangups_are_ignored;

/// Listeners for SIGINT (Ctrl-C), SIGTERM and SIGHUP (the terminal was closed).
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` under `nohup`, so that the process outlives its terminal.
    hangup: Option<Signal>,
}

impl Signals {
    /// Installs the handlers. From then on, these signals no longer terminate the process.
    pub(crate) fn new() -> Result<Self> {
        let hangup = (!hangups_are_ignored()).then(|| listen(SignalKind::hangup()));
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: hangup.transpose()?,
        })
    }

    /// Waits for one of the signals, and returns its kind.
    pub(crate) async fn received(&mut self) -> SignalKind {
        tokio::select! {
            _ = self.interrupt.recv() => SignalKind::interrupt(),
            _ = self.terminate.recv() => SignalKind::terminate(),
            () = received(&mut self.hangup) => SignalKind::hangup(),
        }
    }
}

/// Listens for SIGTERM, and ignores Ctrl-C, which also reaches the children of this process.
pub(crate) struct Terminations {
    _interrupt: Signal,
    terminate: Signal,
}

impl Terminations {
    pub(crate) fn new() -> Result<Self> {
        Ok(Self {
            _interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    pub(crate) async fn received(&mut self) {
        self.terminate.recv().await;
    }
}

fn listen(kind: SignalKind) -> Result<Signal> {
    signal(kind).map_err(|error| io_error("could not install a signal handler", &error))
}

async fn received(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => drop(signal.recv().await),
        None => std::future::pending().await,
    }
}

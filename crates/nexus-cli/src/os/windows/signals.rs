//! Handles the console events that stop a long-running command.

use nexus_client::{Error, Result};
use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};

use crate::io::io_error;

/// Any of the events.
#[derive(Clone, Copy)]
pub(crate) struct SignalKind;

/// Listeners for Ctrl-C, Ctrl-Break and the closing of the console.
pub(crate) struct Signals(CtrlC, CtrlBreak, CtrlClose);

impl Signals {
    pub(crate) fn new() -> Result<Self> {
        let listen = || Ok(Self(ctrl_c()?, ctrl_break()?, ctrl_close()?));
        listen().map_err(failed)
    }

    pub(crate) async fn received(&mut self) -> SignalKind {
        tokio::select! {
            _ = self.0.recv() => SignalKind,
            _ = self.1.recv() => SignalKind,
            _ = self.2.recv() => SignalKind,
        }
    }
}

/// Ignores Ctrl-C and Ctrl-Break, which also reach the children of this process. Windows has no
/// request to terminate that a process could pass on.
pub(crate) struct Terminations(CtrlC, CtrlBreak);

impl Terminations {
    pub(crate) fn new() -> Result<Self> {
        let listen = || Ok(Self(ctrl_c()?, ctrl_break()?));
        listen().map_err(failed)
    }

    pub(crate) async fn received(&mut self) {
        std::future::pending::<()>().await;
    }
}

fn failed(error: std::io::Error) -> Error {
    io_error("could not install a signal handler", &error)
}

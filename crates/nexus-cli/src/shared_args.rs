//! The options and value parsers that several commands share, such as `--at` and `--relaxed`.

use clap::Args;
use nexus_client::{At, Error, Result};

use crate::app::App;
use crate::location::PastPath;
use crate::points;

/// The point in history that a command reads.
#[derive(Args, Clone, Debug)]
pub(crate) struct AtArgument {
    /// Read the state at an earlier point: a revision (r42, or r42^ for just before it), a time
    /// ('2026-01-31 12:00', 12:00, 'yesterday 12:00'; local time unless it ends with Z or an offset
    /// such as +01:00), a duration ago (2h, '10m ago', yesterday), an operation (op:42) or a
    /// snapshot. PATH@{POINT} does the same, unless a file has exactly that name
    #[arg(long, value_name = "POINT")]
    at: Option<String>,
}

impl AtArgument {
    /// Returns the point at which to read `path`: its own `@{POINT}` suffix, or else `--at`. It
    /// first resolves whether the suffix is part of the file's name.
    pub(crate) async fn of(&self, path: &mut PastPath, app: &mut App) -> Result<At> {
        let given = self.at.as_deref();
        let given = given.map(|at| points::at(at, app.now)).transpose()?;
        let at = given.clone().unwrap_or(At::latest());
        path.resolve(&app.client().await?, at.clone()).await?;
        match (&path.point, given) {
            (None, _) => Ok(at),
            (Some(own), None) => points::at(own, app.now),
            (Some(_), Some(_)) => Err(Error::invalid(
                "both the path and --at name a point; leave one of them out",
            )
            .with("path", path)),
        }
    }
}

/// The option that selects when a change is acknowledged.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct DurabilityArgument {
    /// Return as soon as the change is visible, before it is durable; `nexus sync` makes it durable
    #[arg(long)]
    relaxed: bool,
}

impl From<DurabilityArgument> for nexus_client::Durability {
    fn from(argument: DurabilityArgument) -> Self {
        if argument.relaxed {
            Self::Relaxed
        } else {
            Self::Sync
        }
    }
}

/// The options of the commands that undo changes or restore an earlier state.
#[derive(Args, Debug)]
pub(crate) struct RevertArguments {
    /// Give files their earlier modification times; build tools may then miss the change
    #[arg(long)]
    pub(crate) restore_times: bool,
    /// Show what would change, without changing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) durability: DurabilityArgument,
}

/// Parses permission bits in octal.
pub(crate) fn mode(text: &str) -> Result<u32, String> {
    let bits = u32::from_str_radix(text, 8)
        .ok()
        .filter(|&bits| bits <= 0o7777);
    bits.ok_or_else(|| "permission bits are octal digits like 644 or 0755".to_owned())
}

/// Parses a variant of an enum by its name in JSON.
pub(crate) fn named<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_value(text.to_lowercase().into())
        .map_err(|why| why.to_string().replace("variant", "value"))
}

/// The option to wait for the search index.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct WaitArgument {
    /// Wait up to an hour until all earlier changes have been indexed
    #[arg(long)]
    wait: bool,
}

impl WaitArgument {
    pub(crate) fn milliseconds(self) -> Option<u64> {
        self.wait.then_some(u64::MAX)
    }
}

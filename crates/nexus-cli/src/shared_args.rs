//! Arguments that many commands take.

use clap::Args;
use nexus_client::{At, Error, Result};

use crate::app::App;
use crate::location::PastPath;
use crate::points;

/// Which state a read sees.
#[derive(Args, Clone, Debug)]
pub(crate) struct AtArgument {
    /// As of a revision (r42; r42^ just before it), a time ('2026-01-31 12:00', 12:00, 'yesterday
    /// 12:00'; of this machine's zone unless it ends with Z or +01:00), a while ago (2h, '10m ago',
    /// yesterday), an operation (op:42) or a snapshot; also written PATH@{POINT}, where no
    /// path is called just that
    #[arg(long, value_name = "POINT")]
    at: Option<String>,
}

impl AtArgument {
    /// The state that a path is read in, which is settled on the way: its own, or the one given for
    /// all.
    pub(crate) async fn of(&self, path: &mut PastPath, app: &mut App) -> Result<At> {
        let given = self.at.as_deref();
        let given = given.map(|at| points::at(at, app.now)).transpose()?;
        let at = given.clone().unwrap_or(At::latest());
        path.settle(&app.client().await?, at.clone()).await?;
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

/// When a change is acknowledged.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct DurabilityArgument {
    /// Return once the change is visible; `nexus sync` makes it durable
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

/// Permission bits as octal digits.
pub(crate) fn mode(text: &str) -> Result<u32, String> {
    let bits = u32::from_str_radix(text, 8)
        .ok()
        .filter(|&bits| bits <= 0o7777);
    bits.ok_or_else(|| "permission bits are octal digits like 644 or 0755".to_owned())
}

/// A value of an enumeration, as JSON names it.
pub(crate) fn named<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_value(text.to_lowercase().into())
        .map_err(|why| why.to_string().replace("variant", "value"))
}

/// How long the index of search is waited for.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct WaitArgument {
    /// Wait until all that was written before is in the index; up to an hour
    #[arg(long)]
    wait: bool,
}

impl WaitArgument {
    pub(crate) fn milliseconds(self) -> Option<u64> {
        self.wait.then_some(u64::MAX)
    }
}

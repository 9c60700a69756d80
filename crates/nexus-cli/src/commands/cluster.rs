//! `cluster`. It goes by a data folder and not by a key, so `nexus-node` does it.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use nexus_client::{Error, Result};

use crate::app::App;
use crate::node_program;

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus cluster init --address one:2027
  nexus cluster invite
  nexus cluster join --address two:2027 TOKEN
  nexus cluster status --data /var/lib/nexus

These are the commands of `nexus-node cluster`: they run on the machine of a member, as the user who
can read its data folder. `nexus cluster help` tells of each.")]
pub struct Cluster {
    /// The data folder, if it is not that of the node's configuration
    #[arg(long, value_name = "FOLDER")]
    data: Option<PathBuf>,
    /// What to do, with its options
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    words: Vec<OsString>,
}

impl Cluster {
    #[expect(clippy::unused_async, reason = "as every command")]
    pub(crate) async fn run(mut self, app: &mut App) -> Result<()> {
        let mut command = node_program::find().ok_or_else(|| {
            Error::unavailable("nexus-node, which looks after a cluster, is neither beside this program nor on the PATH; install it")
        })?;
        if let Some(data) = self.data {
            command.arg("--data").arg(data);
        }
        // `nexus-node` has no such option, and these commands print no notes or progress.
        self.words.retain(|word| word != "-q" && word != "--quiet");
        let lacks_json = app.out.is_json() && self.words == ["status"];
        command
            .arg("cluster")
            .args(self.words)
            .args(lacks_json.then_some("--json"));
        Err(node_program::exec(&mut command))
    }
}

//! `nexus cluster`: delegates to `nexus-node cluster`, because cluster commands are authorised by
//! access to a member's data folder rather than by an API key.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use nexus_client::{Error, Result};

use crate::app::App;
use crate::node_program;

#[derive(Args, Debug)]
#[command(after_help = "\
This command runs `nexus-node cluster`. Use it on a member's machine, as a user who can read the
member's data folder. `nexus cluster help` describes each subcommand.

Examples:
  nexus cluster init --address one:2027
  nexus cluster invite
  nexus cluster join --address two:2027 TOKEN
  nexus cluster status --data /var/lib/nexus")]
pub struct Cluster {
    /// The node's data folder [default: the folder in the node's configuration]
    #[arg(long, value_name = "FOLDER")]
    data: Option<PathBuf>,
    /// The cluster command and its options
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    words: Vec<OsString>,
}

impl Cluster {
    #[expect(clippy::unused_async, reason = "every command has the same signature")]
    pub(crate) async fn run(mut self, app: &mut App) -> Result<()> {
        let mut command = node_program::find().ok_or_else(|| {
            Error::unavailable(
                "cluster commands need nexus-node, which is neither beside this program nor \
                 on the PATH; install it",
            )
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

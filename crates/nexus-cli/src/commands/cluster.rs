//! `nexus cluster`: runs `nexus-node cluster` on a member's data folder, or else uses the API.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Args, Parser};
use nexus_client::{Error, Result};

use crate::app::App;
use crate::node_program;

mod remote;

use remote::Remote;

#[derive(Args, Debug)]
#[command(after_help = "\
`status`, `invite`, `remove`, `transfer`, `drain` and `rotate` work from any machine, with an admin
key of the root zone. If this machine has a member's data folder, `nexus-node cluster` is run on it
instead, which needs no key and has further commands. `nexus cluster help` describes each.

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
    pub(crate) async fn run(mut self, app: &mut App) -> Result<()> {
        // `nexus-node` has no such option, and these commands print no notes or progress.
        self.words.retain(|word| word != "-q" && word != "--quiet");
        let words = self.words.iter().filter(|word| *word != "--json");
        match Remote::try_parse_from(words.clone()) {
            _ if self.data.is_some() => {}
            Ok(remote) if !is_member() => {
                if words.count() < self.words.len() {
                    app.out.use_json();
                }
                return remote.run(app).await;
            }
            Err(usage)
                if node_program::find().is_none()
                    && usage.kind() != ErrorKind::InvalidSubcommand =>
            {
                usage.exit()
            }
            _ => {}
        }
        let mut command = node_program::find().ok_or_else(|| {
            Error::unavailable(
                "this command needs nexus-node, which is neither beside this program nor \
                 on the PATH; install it",
            )
        })?;
        if let Some(data) = self.data {
            command.arg("--data").arg(data);
        }
        let lacks_json = app.out.is_json() && self.words == ["status"];
        command
            .arg("cluster")
            .args(self.words)
            .args(lacks_json.then_some("--json"));
        Err(node_program::exec(&mut command))
    }
}

/// Returns whether the data folder in this machine's node configuration belongs to a member.
fn is_member() -> bool {
    let asked =
        node_program::find().and_then(|mut node| node.args(["cluster", "id"]).output().ok());
    asked.is_some_and(|output| output.status.success())
}

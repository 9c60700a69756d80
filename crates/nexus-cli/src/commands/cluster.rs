//! `nexus cluster`: runs `nexus-node cluster` on a member's data folder, or else uses the API.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Arg, Args, Command, Parser};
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
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        match Remote::try_parse_from(&self.words) {
            _ if self.data.is_some() => {}
            Ok(remote) if !is_member() => return remote.run(app).await,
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
        let lacks_json = app.out.is_json() && self.words[0] == "status";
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

/// Moves options such as `--url` from behind a cluster command to the front of it, because all words
/// behind it are passed on unparsed.
pub(crate) fn move_global_options(nexus: &mut Command, line: &mut [OsString]) {
    let mentions_it = line.iter().any(|word| word == "cluster");
    let matches = mentions_it
        .then(|| nexus.try_get_matches_from_mut(&*line).ok())
        .flatten();
    let words = matches
        .as_ref()
        .and_then(|it| it.subcommand_matches("cluster")?.get_raw("words"));
    let mut first = line.len() - words.map_or(0, Iterator::count);
    let mut at = first;
    while let Some(word) = line.get(at).map(|word| word.to_string_lossy()) {
        let name = word.split('=').next().unwrap_or_default();
        let is_named = |option: &&Arg| {
            option
                .get_long()
                .is_some_and(|long| name == format!("--{long}"))
                || option
                    .get_short()
                    .is_some_and(|short| name == format!("-{short}"))
        };
        let own = nexus
            .find_subcommand("cluster")
            .into_iter()
            .flat_map(Command::get_arguments);
        let option = own.filter(|it| it.get_id() != "help").find(is_named);
        let length = option.map_or(0, |it| {
            1 + usize::from(it.get_action().takes_values() && name == word)
        });
        if let Some(passed) = line.get_mut(first..at + length) {
            passed.rotate_right(length);
        }
        (first, at) = (first + length, at + length.max(1));
    }
}

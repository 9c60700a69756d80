//! `nexus completions`: generates a completion script for a shell.

use clap::Args;
use clap_complete::Shell;
use nexus_client::Result;

use crate::app::App;
use crate::invocation;

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus completions bash > ~/.local/share/bash-completion/completions/nexus
  nexus completions zsh > ~/.zfunc/_nexus
  nexus completions fish > ~/.config/fish/completions/nexus.fish")]
pub struct Completions {
    /// The shell to generate the script for
    shell: Shell,
}

impl Completions {
    #[expect(clippy::unused_async, reason = "every command has the same signature")]
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut invocation::command(), "nexus", &mut script);
        app.out.bytes(&script)
    }
}

//! `zone`: the zones of a node, and the archive of one.

use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use nexus_client::{Error, Result};
use tokio::fs::File;
use tokio::io::BufReader;

use crate::app::App;
use crate::io::{io_error, is_standard};

mod checked;
mod export;
mod manage;
mod part;
mod restore;

use checked::Checked;
use export::Export;

/// How much of a file is read at once.
const BUFFER_BYTES: usize = 1 << 20;

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus zone create acme --bytes 10GiB     Prints the key of its first administrator
  nexus ls /zone:acme/                     Look into it, as an administrator of the root zone
  nexus zone export zone.nxz               All files, their history, metadata and the log
  nexus zone export zone.nxz --resume      Go on after a break
  nexus zone export - | ssh backup 'cat > zone.nxz'
  nexus zone verify zone.nxz               Check an archive, without a node
  nexus zone restore acme --from acme.nxz  Bring one zone back while the node runs
  nexus-node import-zone zone.nxz --data ./other-data

An archive is imported by `nexus-node import-zone` into a data folder that no node has used yet; the
node that is started on it then gives the same answers at the same revisions.")]
pub struct Zone {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    #[command(flatten)]
    Manage(manage::Manage),
    /// Write the whole zone into an archive file, while others use it
    Export(Export),
    /// Read an archive file to its end and check everything that it has
    Verify(Verify),
    /// Restore one zone into the running node, from an archive or a backup
    Restore(restore::Restore),
}

impl Zone {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        match self.action {
            Action::Manage(manage) => manage.run(app).await,
            Action::Export(export) => export.run(app).await,
            Action::Verify(verify) => verify.run(app).await,
            Action::Restore(restore) => restore.run(app).await,
        }
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  nexus zone verify zone.nxz

Needs no node and no key. Ends with 8 if the archive is cut short or damaged, or lacks contents.")]
struct Verify {
    /// The archive; - for standard input
    file: PathBuf,
}

impl Verify {
    async fn run(self, app: &mut App) -> Result<()> {
        let checked = Checked::read(&self.file, !app.out.is_json()).await?;
        checked.show(app, &self.file, 0)
    }
}

async fn open(path: &Path) -> Result<BufReader<File>> {
    let file = match is_standard(path) {
        // A descriptor of its own to the same file or pipe.
        true => std::io::stdin()
            .as_fd()
            .try_clone_to_owned()
            .map(|input| File::from_std(input.into())),
        false => File::open(path).await,
    };
    let file = file.map_err(|error| cannot("could not read the archive", path, &error))?;
    Ok(BufReader::with_capacity(BUFFER_BYTES, file))
}

fn cannot(what: &'static str, path: &Path, error: &std::io::Error) -> Error {
    io_error(what, error).with("file", path.display())
}

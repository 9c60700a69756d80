//! `nexus export` and `nexus import`: copy a tree to and from a tar archive.

use std::fs::File;
use std::io::{BufWriter, Write, stdin, stdout};
use std::path::{Path, PathBuf};

use clap::Args;
use nexus_client::{Error, Result};
use serde_json::json;
use tempfile::NamedTempFile;

use crate::app::App;
use crate::archive::Total;
use crate::commands::copy::{fail_if_incomplete, finish};
use crate::format;
use crate::io::{io_error, is_standard};
use crate::location::{PastPath, RemotePath};
use crate::report::is_watched;
use crate::shared_args::AtArgument;
use crate::transfer::{self, Exclusions, upload};

#[derive(Args, Debug)]
#[command(after_help = "\
The archive is a tar file with checksums. Any tar program can unpack it, and `nexus import` detects
whether it was truncated or modified. It holds one state of the tree, with permission bits, owners,
times, links, custom metadata and tags. Named pipes and sockets are left out with a warning, and
the exit status is then 1.

Examples:
  nexus export /project project.tar
  nexus export /project - --at 42 | zstd > project.tar.zst
  nexus import project.tar /copy")]
pub struct Export {
    /// The directory or file to export
    path: PastPath,
    /// The archive to write; - for standard output
    file: PathBuf,
    /// Replace the archive if it exists
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    at: AtArgument,
}

impl Export {
    pub(crate) async fn run(mut self, app: &mut App) -> Result<()> {
        let client = app.client().await?.patient();
        let options = transfer::Export {
            at: self.at.of(&mut self.path, app).await?,
            from: self.path.to_string(),
            watch: is_watched() && !app.out.is_json(),
        };
        if is_standard(&self.file) {
            app.out.check_takes_archive()?;
            let (_, _, left_out) =
                transfer::export(client, options, BufWriter::new(stdout())).await?;
            fail_if_incomplete(app, left_out);
            return Ok(());
        }
        let part = self.create()?;
        let (part, total, left_out) =
            transfer::export(client, options, BufWriter::new(part)).await?;
        self.publish(part)?;
        fail_if_incomplete(app, left_out);
        show(app, &self.file, &total, left_out)
    }

    /// Creates a temporary file beside the archive, so that a partial archive never has the final
    /// name.
    fn create(&self) -> Result<NamedTempFile> {
        if !self.force && self.file.exists() {
            return Err(
                Error::already_exists("the archive exists; add --force to replace it")
                    .with("file", self.file.display()),
            );
        }
        let folder = self
            .file
            .parent()
            .filter(|folder| !folder.as_os_str().is_empty());
        crate::os::private_draft(
            tempfile::Builder::new().prefix(".nexus-part-"),
            folder.unwrap_or(Path::new(".")),
        )
        .map_err(|error| self.cannot_write(&error))
    }

    fn publish(&self, part: BufWriter<NamedTempFile>) -> Result<()> {
        let part = part
            .into_inner()
            .map_err(|error| self.cannot_write(error.error()))?;
        part.as_file()
            .sync_all()
            .map_err(|error| self.cannot_write(&error))?;
        let file = match self.force {
            true => part.persist(&self.file),
            false => part.persist_noclobber(&self.file),
        };
        file.map(drop)
            .map_err(|error| self.cannot_write(&error.error))
    }

    fn cannot_write(&self, error: &std::io::Error) -> Error {
        io_error("could not write the archive", error).with("file", self.file.display())
    }
}

fn show(app: &mut App, file: &Path, total: &Total, left_out: u64) -> Result<()> {
    app.out.show(
        || {
            json!({
                "file": file.display().to_string(),
                "entries": total.entries,
                "bytes": total.bytes,
                "total": total.hash,
                "left_out": left_out,
            })
        },
        |_| {
            let entries = format::count(total.entries, "entry");
            crate::report::confirmation(format!(
                "{}: {entries}, {}",
                file.display(),
                format::size(total.bytes)
            ))
        },
    )
}

#[derive(Args, Debug)]
#[command(after_help = "\
The whole archive is verified before anything is written. If the import is interrupted, run the
command again; files that were already imported are skipped. A node's data folder inside a folder is
left out.

Examples:
  nexus import project.tar /project      Import an archive that `nexus export` wrote
  zstd -d < project.tar.zst | nexus import - /project
  nexus import ./folder /folder          The same as: nexus cp -r ./folder nx:/folder")]
pub struct Import {
    /// An archive, a folder, or - for an archive on standard input
    from: PathBuf,
    /// The destination path on the node
    path: RemotePath,
    #[command(flatten)]
    exclusions: Exclusions,
}

impl Import {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?.patient();
        let watch = is_watched() && !app.out.is_json();
        if self.from.is_dir() {
            let summary = upload(
                client,
                &self.from,
                self.path.as_str(),
                &self.exclusions,
                watch,
            )
            .await?;
            return finish(app, &summary);
        }
        self.exclusions.refuse()?;
        let archive = self.open()?;
        let name = Some(&*self.from).filter(|from| !is_standard(from));
        let import = transfer::import(client, archive, name, self.path.as_str(), watch);
        let summary = import.await?;
        finish(app, &summary)
    }

    fn open(&self) -> Result<File> {
        let failed = |error| {
            io_error("could not read the archive", &error).with("file", self.from.display())
        };
        match is_standard(&self.from) {
            true => spool().map_err(failed),
            false => File::open(&self.from).map_err(failed),
        }
    }
}

/// Copies standard input to a temporary file, because the archive is read twice: once to verify it
/// and once to import it.
fn spool() -> std::io::Result<File> {
    use std::io::Seek;
    let mut file = tempfile::tempfile()?;
    std::io::copy(&mut stdin().lock(), &mut file)?;
    file.flush()?;
    file.rewind()?;
    Ok(file)
}

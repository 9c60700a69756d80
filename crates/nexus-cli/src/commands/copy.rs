//! `nexus cp`: copies files within the node, to the node and from the node.

use std::path::{Path, PathBuf};

use clap::Args;
use futures::TryStreamExt;
use nexus_client::{
    At, Client, Error, MoveOptions, Precondition, ReadOptions, Replace, Result, WriteOptions,
};

use crate::app::App;
use crate::commands::names::{destination, is_directory};
use crate::io::{io_error, size_of_standard_input, standard_input};
use crate::location::{Location, PastPath, RemotePath, join};
use crate::os::check_name;
use crate::report::{Verbosity, is_watched, verbosity, wrote};
use crate::shared_args::AtArgument;
use crate::transfer::{Download, Exclusions, Summary, download, upload};

mod several;

#[derive(Args, Debug)]
#[command(
    override_usage = "nexus cp [OPTIONS] <FROM> <TO>\n       nexus cp [OPTIONS] <FROM>... <DIRECTORY>",
    after_help = "\
A path on the node begins with nx:, as in nx:/docs/a.txt. The path - is standard input or output,
and any other path is local.

With -r, the contents of the source are copied into the destination, which is created if it does not
exist. Other files in the destination are not removed, and files that already have the same content
are not sent again. Permission bits, times, symbolic links and hard links are preserved, but a
download drops the set-user-ID, set-group-ID and sticky bits. A symbolic link that is in the way
below the destination is replaced, never followed.

Examples:
  nexus cp ./a.txt nx:/docs/              Upload a file into a directory
  nexus cp -r a.txt src nx:/docs/         Upload several sources, each under its own name
  pg_dump db | nexus cp - nx:/db.sql      Upload the output of a program
  nexus cp -r ./project nx:/project       Upload a folder; repeat it to resume or refresh
  nexus cp -r nx:/project ./back --at 42  Download a directory as of revision 42
  nexus cp -r nx:/project nx:/fork        Copy within the node; no content is duplicated"
)]
pub struct Cp {
    /// The source
    from: Location,
    /// The destination; a file is copied into it if it is an existing directory or ends in /
    to: Location,
    /// More paths; the last path is the destination
    #[arg(hide = true)]
    more: Vec<Location>,
    /// Copy directories recursively
    #[arg(short, long)]
    recursive: bool,
    /// Fail if the destination exists; not supported for copies to or from local files
    #[arg(short, long)]
    no_clobber: bool,
    #[command(flatten)]
    at: AtArgument,
    #[command(flatten)]
    exclusions: Exclusions,
}

impl Cp {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?.patient();
        let Some((directory, more)) = self.more.split_last() else {
            return self
                .copy(client, self.from.clone(), self.to.clone(), app)
                .await;
        };
        let sources: Vec<_> = [&self.from, &self.to].into_iter().chain(more).collect();
        let places = several::places(&client, &sources, directory).await?;
        for (from, to) in sources.into_iter().zip(places) {
            if let Location::Local(source) = from
                && !self.exclusions.admit_source(source)?
            {
                continue;
            }
            self.copy(client.clone(), from.clone(), to, app).await?;
        }
        Ok(())
    }

    async fn copy(
        &self,
        client: Client,
        from: Location,
        to: Location,
        app: &mut App,
    ) -> Result<()> {
        let watch = is_watched() && !app.out.is_json();
        if !matches!(&from, Location::Local(path) if !path.is_file() || !self.more.is_empty()) {
            self.exclusions.refuse()?;
        }
        match (from, to) {
            (
                Location::Local(from),
                Location::Remote {
                    mut path,
                    directory,
                },
            ) => {
                self.refuse_no_clobber()?;
                let at = self.at.of(&mut path, app).await?;
                refuse_at(&at)?;
                let path = path.path;
                let to = self.upload_place(&client, &from, &path, directory).await?;
                let summary = upload(client, &from, &to, &self.exclusions, watch).await?;
                finish(app, &summary)
            }
            (Location::Remote { mut path, .. }, Location::Local(to)) => {
                self.refuse_no_clobber()?;
                let at = self.at.of(&mut path, app).await?;
                let to = self.download_place(&path.path, to)?;
                let options = Download {
                    from: path.to_string(),
                    at,
                    to,
                    recursive: self.recursive,
                    watch,
                };
                let summary = download(client, options).await?;
                finish(app, &summary)
            }
            (
                Location::Remote { mut path, .. },
                Location::Remote {
                    path: mut to,
                    directory,
                },
            ) => {
                refuse_at(&self.at.of(&mut path, app).await?)?;
                refuse_at(&self.at.of(&mut to, app).await?)?;
                self.copy_on_the_node(&client, &path.path, &to.path, directory, app)
                    .await
            }
            (Location::Standard, Location::Remote { path, directory }) => {
                self.write_input(&client, path, directory, app).await
            }
            (Location::Remote { path, .. }, Location::Standard) => {
                self.print(&client, path, app).await
            }
            (Location::Local(_) | Location::Standard, Location::Local(_) | Location::Standard) => {
                Err(Error::invalid(
                    "neither path is on the node; write nx: before a path on the node, as \
                     in nx:/docs",
                ))
            }
        }
    }

    /// Copies standard input to a file on the node.
    async fn write_input(
        &self,
        client: &Client,
        mut to: PastPath,
        directory: bool,
        app: &mut App,
    ) -> Result<()> {
        refuse_at(&self.at.of(&mut to, app).await?)?;
        let to = to.path.as_str();
        if directory || is_directory(client, to).await? {
            return Err(Error::wrong_type(
                "the destination is a directory, and standard input has no file name; add \
                 a file name to the destination",
            )
            .with("path", to));
        }
        let precondition = match self.no_clobber {
            true => Precondition::Absent,
            false => Precondition::None,
        };
        let options = WriteOptions {
            precondition,
            ..WriteOptions::default()
        };
        let (size, body) = (size_of_standard_input(), standard_input());
        let written = client.write_announced(to, body, size, options).await?;
        wrote(app, to, &written)
    }

    /// Copies a file on the node to standard output.
    async fn print(&self, client: &Client, mut from: PastPath, app: &mut App) -> Result<()> {
        let options = ReadOptions {
            at: self.at.of(&mut from, app).await?,
            ..ReadOptions::default()
        };
        let mut content = client.open(from.as_str(), options).await?;
        while let Some(piece) = content.body.try_next().await? {
            app.out.bytes(&piece)?;
        }
        Ok(())
    }

    /// Returns the path on the node that a local file or folder is copied to.
    async fn upload_place(
        &self,
        client: &Client,
        from: &Path,
        to: &RemotePath,
        into: bool,
    ) -> Result<String> {
        let metadata = std::fs::metadata(from).map_err(|e| {
            io_error("could not read from the local disk", &e).with("path", from.display())
        })?;
        if metadata.is_dir() {
            return match self.recursive {
                true => Ok(to.to_string()),
                false => Err(needs_recursive(from.display())),
            };
        }
        if !into && !is_directory(client, to.as_str()).await? {
            return Ok(to.to_string());
        }
        let name = from.file_name().and_then(|name| name.to_str());
        let name = name.ok_or_else(|| {
            Error::invalid("the file's name is not valid UTF-8; add a file name to the destination")
                .with("path", from.display())
        })?;
        Ok(join(to.as_str(), name))
    }

    /// Returns the local path that a file or directory on the node is copied to.
    fn download_place(&self, from: &RemotePath, to: PathBuf) -> Result<PathBuf> {
        let into = to.is_dir() || to.to_string_lossy().ends_with(std::path::is_separator);
        match from.name() {
            Some(name) if into && !self.recursive => check_name(name).map(|()| to.join(name)),
            _ => Ok(to),
        }
    }

    async fn copy_on_the_node(
        &self,
        client: &Client,
        from: &RemotePath,
        to: &RemotePath,
        into: bool,
        app: &mut App,
    ) -> Result<()> {
        let is_directory = client.lstat(from.as_str(), At::latest()).await?.is_dir();
        if is_directory && !self.recursive {
            return Err(needs_recursive(from));
        }
        let slash = if into && !to.as_str().ends_with('/') {
            "/"
        } else {
            ""
        };
        let to = match is_directory {
            true => to.clone(),
            false => destination(client, from, &format!("{to}{slash}")).await?,
        };
        let replace = if self.no_clobber {
            Replace::Refuse
        } else {
            Replace::Allow
        };
        let options = MoveOptions {
            replace,
            ..MoveOptions::default()
        };
        let changed = client.copy(from.as_str(), to.as_str(), options).await?;
        wrote(app, to.as_str(), &changed)
    }

    fn refuse_no_clobber(&self) -> Result<()> {
        match self.no_clobber {
            true => Err(Error::invalid(
                "--no-clobber is not supported for copies to or from local files; such a \
                 copy skips identical files and replaces all others",
            )),
            false => Ok(()),
        }
    }
}

fn needs_recursive(path: impl std::fmt::Display) -> Error {
    Error::wrong_type("this is a directory; add -r to copy all of it").with("path", path)
}

fn refuse_at(at: &At) -> Result<()> {
    match *at == At::latest() {
        true => Ok(()),
        false => Err(Error::invalid(
            "a point in history applies only to the source of a download; leave it out",
        )),
    }
}

/// Sets a failing exit status if a transfer has skipped any entry.
pub(crate) fn fail_if_incomplete(app: &mut App, left_out: u64) {
    if left_out > 0 {
        app.exit = crate::exit::Exit::Failure;
    }
}

/// Prints the summary of a transfer, and sets a failing exit status if any entry was skipped.
pub(crate) fn finish(app: &mut App, summary: &Summary) -> Result<()> {
    fail_if_incomplete(app, summary.left_out);
    app.out.show(
        || summary.json(),
        |_| match verbosity() {
            Verbosity::Quiet => String::new(),
            _ => summary.text(),
        },
    )
}

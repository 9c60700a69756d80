//! `nexus zones export`: writes a zone to an archive, and resumes an interrupted export.

use std::path::{Path, PathBuf};

use clap::Args;
use futures::TryStreamExt;
use nexus_api::{DescribeZone, ask};
use nexus_client::{Error, ExportOptions, Result};
use tokio::io::AsyncWriteExt;

use super::part::{Found, Part};
use super::{BUFFER_BYTES, Checked, cannot};
use crate::app::App;
use crate::io::{io_error, is_standard};
use crate::report;
use crate::transfer::Progress;

#[derive(Args, Debug)]
#[command(after_help = "\
This command needs an admin key. The archive is named FILE.part until it is complete and verified,
and only you can read it (mode 0600). After an interruption, --resume keeps the contents that were
already written and continues at the same revision. If the interruption came before all metadata was
written, the export starts again.

Damaged contents are left out, and the affected files are listed by path and version. The archive is
still written and can be imported, but the exit status is 8. If --force replaces an archive with
such an incomplete archive, the old archive is kept as FILE.previous.

Examples:
  nexus zones export zone.nxz
  nexus zones export zone.nxz --resume
  nexus zones export zone.nxz --secrets     Include the hashes of the API keys")]
pub(super) struct Export {
    /// The archive to write; - for standard output
    file: PathBuf,
    /// Resume an interrupted export; not possible when writing to standard output
    #[arg(short, long)]
    resume: bool,
    /// Replace an existing archive or partial archive
    #[arg(short, long)]
    force: bool,
    /// Include the zone's settings and key hashes, so that the same keys work after an import
    #[arg(long)]
    secrets: bool,
}

impl Export {
    pub(super) async fn run(self, app: &mut App) -> Result<()> {
        if is_standard(&self.file) {
            return self.print(app).await;
        }
        // The other `zones` commands take a zone's name in this position, so catch that mistake.
        if let Some(name) = self.file.to_str().filter(|name| !name.contains(['.', '/']))
            && app
                .client()
                .await?
                .call(ask!(DescribeZone { name: name.into() }))
                .await
                .is_ok()
        {
            return Err(Error::invalid(format!(
                "this command takes a file name, not a zone's name; use `nexus zones \
                 export {name}.nxz --zone {name}`"
            )));
        }
        let path = Part::path_of(&self.file);
        self.check_free(&path)?;
        let watch = !app.out.is_json();
        let mut part = Part::open(path).await?;
        let found = match self.resume {
            true => part.inspect().await?,
            false => Found::Nothing,
        };
        let resumed_after = self.complete(app, &mut part, found, watch).await?;
        let checked = Checked::read(&part.path, watch).await?;
        self.publish(&part.path, &checked)?;
        checked.show(app, &self.file, resumed_after)
    }

    /// Streams the archive to standard output, verifying it on the way.
    async fn print(&self, app: &mut App) -> Result<()> {
        if self.resume {
            return Err(Error::invalid(
                "an export to standard output cannot be resumed; name a file, or leave out --resume",
            ));
        }
        app.out.check_takes_archive()?;
        let mut archive = app.client().await?.export_zone(self.options()).await?;
        let (mut copy, copied) = tokio::io::duplex(BUFFER_BYTES);
        let out = &mut app.out;
        let printing = async move {
            while let Some(piece) = archive.try_next().await? {
                out.bytes(&piece)?;
                let checked = copy.write_all(&piece).await;
                checked.map_err(|error| io_error("could not check the archive", &error))?;
            }
            Ok(())
        };
        let checking = Checked::read_from(copied, Progress::spinner(false));
        let (checked, ()) = futures::try_join!(checking, printing)?;
        checked.report_damage(app);
        Ok(())
    }

    fn options(&self) -> ExportOptions {
        ExportOptions {
            secrets: self.secrets,
        }
    }

    fn check_free(&self, part: &Path) -> Result<()> {
        if self.force {
            return Ok(());
        }
        if self.file.exists() {
            return Err(
                Error::already_exists("the archive exists; add --force to replace it")
                    .with("file", self.file.display()),
            );
        }
        if part.exists() && !self.resume {
            return Err(Error::already_exists(
                "a partial archive exists; add --resume to continue it, or --force to \
                 start again",
            )
            .with("file", part.display()));
        }
        Ok(())
    }

    /// Writes the rest of the archive, and returns the number of bytes that were already there.
    async fn complete(
        &self,
        app: &mut App,
        part: &mut Part,
        found: Found,
        watch: bool,
    ) -> Result<u64> {
        let (after, body) = match found {
            Found::Whole(archived) => return Ok(archived.bytes),
            Found::Rows(archived) => {
                let wanted = part.wanted(&archived).await?;
                let client = app.client().await?;
                (archived.bytes, client.export_rest(&archived, wanted).await?)
            }
            Found::Nothing => (0, app.client().await?.export_zone(self.options()).await?),
        };
        let bar = Progress::spinner(watch);
        let written = part.write(after, body, &bar).await;
        bar.end();
        written?;
        Ok(after)
    }

    fn publish(&self, part: &Path, checked: &Checked) -> Result<()> {
        let failed = |error| cannot("could not write the archive", &self.file, &error);
        // The existing archive may hold the only intact copy of the content that is now damaged.
        let previous = self.file.with_added_extension("previous");
        if !checked.is_complete() && self.file.exists() && !previous.exists() {
            std::fs::rename(&self.file, &previous).map_err(failed)?;
            report::warn(&format!(
                "the earlier archive is kept as {}",
                previous.display()
            ));
        }
        std::fs::rename(part, &self.file).map_err(failed)
    }
}

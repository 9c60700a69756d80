//! `nexus run --in-place`: starts a run whose command changes the real files, and drops such a run.

use std::ffi::OsString;

use clap::Args;
use nexus_client::{Error, Kind, Result};
use nexus_run::{BASELINE_BYTES_MAX, OnConflict, Reply, Runs};
use nexus_text::short_list;

use super::flags::Flags;
use super::show::{self, Direction};
use super::{enter, here};
use crate::app::App;
use crate::format::{parse_size, printable};
use crate::report;

const PATHS_NAMED: usize = 10;

// clap waives `requires` if the required flag conflicts with a given one, so each conflict is named.
#[derive(Args, Debug)]
pub(super) struct PlaceFlags {
    /// Let the command change the real folder, and save a baseline that a drop restores; this needs
    /// neither FUSE nor user namespaces, and protects less
    #[arg(long, conflicts_with_all = ["on", "in_folder"])]
    pub(super) in_place: bool,
    /// The maximum size of the baseline; a file above a 32nd of it is not protected [default: 4GiB]
    #[arg(long, value_name = "SIZE", value_parser = parse_size, requires = "in_place")]
    #[arg(conflicts_with_all = ["on", "in_folder"])]
    max_baseline: Option<u64>,
}

impl PlaceFlags {
    pub(super) async fn begin(
        &self,
        app: &mut App,
        runs: &Runs,
        name: Option<String>,
        flags: &Flags,
        command: Vec<OsString>,
    ) -> Result<()> {
        let (is_named, session) = (name.is_some(), flags.session(command)?);
        let name = name.unwrap_or_else(|| runs.free_name());
        let baseline_max = self.max_baseline.unwrap_or(BASELINE_BYTES_MAX);
        let run = runs.begin_in_place(&name, &here()?, baseline_max)?;
        Box::pin(enter::run_first(app, runs, run, session, flags, is_named)).await
    }
}

/// Reverts the changes of a run in place. Returns whether there were any, in which case the run must stay.
pub(super) fn restore(
    app: &mut App,
    runs: &Runs,
    name: &str,
    force: bool,
    purge: bool,
) -> Result<bool> {
    let on_conflict = match force {
        true => OnConflict::Overwrite,
        false => OnConflict::Stop,
    };
    let restored = runs.take(name).and_then(|mut run| {
        let outcome = run.restore_baseline(on_conflict)?;
        Ok((outcome, run.unrestorable()?, run.overwritten()))
    });
    match restored {
        Ok((None, notices, overwritten)) => {
            for notice in notices {
                report::warn(&printable(&notice));
            }
            match purge || overwritten.is_empty() {
                true => Ok(false),
                false => Err(only_copy(name, &overwritten)),
            }
        }
        Ok((Some(mut outcome), notices, _)) => {
            outcome.notes.extend(notices);
            show::outcome(app, name, &Reply::Outcome(outcome), Direction::Drop).map(|()| true)
        }
        // The folder is gone, or the journal is damaged.
        Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Unsupported) => {
            if !force {
                return Err(error.with("otherwise", "--force deletes the run and restores nothing"));
            }
            report::warn(&format!("nothing was restored: {error}"));
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

/// Refuses to delete a run that has what `--force` has overwritten.
fn only_copy(name: &str, paths: &[String]) -> Error {
    Error::conflict(format!(
        "nothing is left to restore, but the run stays, because it has the only copy of your versions of {}; \
         `nexus run undo {name}` or `back` brings them back, and `nexus run drop {name} --purge` deletes them",
        short_list(paths, PATHS_NAMED)
    ))
}

//! `nexus erase`: permanently erases a path and its history, after asking for confirmation.

use clap::Args;
use nexus_api::{ErasePath, EraseReport, ask};
use nexus_client::{Error, Result};

use crate::app::App;
use crate::exit::Exit;
use crate::format::{count, printable_lines, size};
use crate::io::io_error;
use crate::location::RemotePath;

#[derive(Args, Debug)]
#[command(after_help = "\
This command erases every version of everything that is or was at the path. It covers the history,
snapshots, forks, the search index, the SQL tables, the records of workflow executions and the freed
space in the stores. It needs an admin key and cannot be undone. It first shows what would be erased
and asks for confirmation, and afterwards lists the places that it cannot erase.

Examples:
  nexus erase /hr/sick-note.pdf --dry-run
  nexus erase /customers/acme --yes")]
pub struct Erase {
    /// The file or directory to erase; it may already have been deleted
    path: RemotePath,
    /// Show what would be erased, and change nothing
    #[arg(short = 'n', long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Also erase in mounted zones that are not subzones; needs an admin key of the root zone
    #[arg(long)]
    cross_mounts: bool,
}

impl Erase {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let erase = |dry_run| {
            client.call(ask!(ErasePath {
                path: self.path.to_string(),
                confirm: self.path.to_string(),
                cross_mounts: self.cross_mounts,
                dry_run
            }))
        };
        if !self.dry_run && !self.yes {
            confirm(&erase(true).await?)?;
        }
        let report = erase(self.dry_run).await?;
        // The report names these mounts itself.
        drop(app.left_out.take());
        if !report.unfinished.is_empty() {
            app.exit = Exit::Failure;
        }
        app.out
            .show_value(&report, |_| crate::advice::completed(&text(&report)))
    }
}

#[expect(
    clippy::print_stderr,
    reason = "the prompt must appear even with --quiet"
)]
fn confirm(plan: &EraseReport) -> Result<()> {
    eprint!("{}\nThis cannot be undone. Type yes to erase: ", text(plan));
    let mut answer = String::new();
    let read = std::io::stdin().read_line(&mut answer);
    read.map_err(|error| io_error("could not read the confirmation", &error))?;
    if !answer.ends_with('\n') {
        eprintln!();
    }
    match answer.trim().eq_ignore_ascii_case("yes") {
        true => Ok(()),
        false => Err(Error::invalid(
            "nothing was erased; answer yes, or add --yes in a script",
        )),
    }
}

fn text(report: &EraseReport) -> String {
    let mut lines = vec![format!(
        "{} {} with {} ({}), and {}",
        if report.dry_run {
            "would erase"
        } else {
            "erased"
        },
        count(report.files, "file"),
        count(report.versions, "version"),
        size(report.bytes),
        count(report.workflow_runs.len() as u64, "workflow execution"),
    )];
    lines.extend(
        (report.tasks > 0).then(|| format!("  {} in work queues", count(report.tasks, "task"))),
    );
    lines.extend(report.paths.iter().map(|path| format!("  {path}")));
    for (heading, items) in [
        (
            "other files that may hold the same content; erase them too if necessary:",
            &report.copies,
        ),
        (
            "places that this command cannot erase:",
            &report.out_of_reach,
        ),
        (
            "NOT FINISHED; fix this, and erase the path again:",
            &report.unfinished,
        ),
    ] {
        lines.extend((!items.is_empty()).then(|| heading.to_owned()));
        lines.extend(items.iter().map(|item| format!("  {item}")));
    }
    printable_lines(&lines)
}

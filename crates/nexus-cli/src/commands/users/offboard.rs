//! `nexus users offboard`: ends all access of a person who leaves.

use clap::Args;
use nexus_api::{OffboardUser, Offboarding, ask};
use nexus_client::{Error, Result};

use crate::app::App;
use crate::format;

#[derive(Args, Debug)]
#[command(after_help = "\
Ends the person's keys, logins, agents, links, shares with other nodes, automation, locks and tasks for good.
Their files remain. You can repeat the command, for example to add --to.

Examples:
  nexus users offboard ann --dry-run
  nexus users offboard ann --to bob")]
pub(super) struct Offboard {
    /// The user's name
    name: String,
    /// Make this user the owner of what they owned
    #[arg(long, value_name = "USER")]
    to: Option<String>,
    /// Show what would happen, and change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Offboard {
    pub(super) async fn run(self, app: &mut App) -> Result<()> {
        let (name, successor, dry_run) = (self.name.clone(), self.to.clone(), self.dry_run);
        let client = app.client().await?;
        let report = client
            .call(ask!(OffboardUser {
                name,
                successor,
                dry_run
            }))
            .await?;
        app.out.show_value(&report, |_| self.text(&report))?;
        match report.unreached.is_empty() {
            true => Ok(()),
            false => Err(Error::unavailable(
                "some zones were not reached, so the person may still have access there; repeat the command when they work",
            )),
        }
    }

    fn text(&self, report: &Offboarding) -> String {
        let owned = match (&self.to, self.dry_run) {
            (Some(to), true) => format!("Would hand over to {to}"),
            (Some(to), false) => format!("Handed over to {to}"),
            (None, _) => "Owned or created by them; --to USER hands it over".to_owned(),
        };
        let mut lines = Vec::new();
        for (heading, items) in [
            (
                if self.dry_run { "Would end" } else { "Ended" },
                &report.ended,
            ),
            (owned.as_str(), &report.owned),
            ("For you to decide", &report.undecided),
            ("Not reached", &report.unreached),
        ] {
            let Some(width) = items.iter().map(|it| it.zone.len()).max() else {
                continue;
            };
            lines.push(format!("{heading}:"));
            for item in items {
                lines.push(format::printable(&format!(
                    "  {:<width$}  {}",
                    item.zone, item.description
                )));
            }
        }
        if report.omitted > 0 {
            lines.push(format!("{} more are not listed.", report.omitted));
        }
        lines.join("\n")
    }
}

//! `playbooks`.

use clap::{Args, Subcommand};
use nexus_api::{
    DeltaKind, GetPlaybook, ListPlaybooks, Playbook, PlaybookDelta, UpdatePlaybook, ask,
};
use nexus_client::Result;

use crate::app::App;
use crate::format::count;

#[derive(Args, Debug)]
#[command(after_help = "\
A playbook is the file /playbooks/NAME.md. What several agents change at once is all kept.

Examples:
  nexus playbooks add testing 'Run a flaky test 50 times before you change it'
  nexus playbooks helpful testing 3fa2c1d0
  nexus playbooks merge testing 3fa2c1d0 91c07be3 --text 'Reproduce first'")]
pub struct Playbooks {
    #[command(subcommand)]
    action: Action,
}

#[derive(Args, Debug)]
struct Entries {
    /// Of the playbook
    name: String,
    /// Of its entries
    #[arg(required = true)]
    ids: Vec<String>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List them
    #[command(alias = "ls")]
    List,
    /// Show the entries of one
    Show {
        /// Of the playbook
        name: String,
    },
    /// Add an entry, unless one says the same
    Add {
        /// Of the playbook, which is made if it is missing
        name: String,
        /// The advice
        text: String,
        /// Where it goes
        #[arg(long)]
        section: Option<String>,
    },
    /// Give an entry another text
    Update {
        /// Of the playbook
        name: String,
        /// Of the entry
        id: String,
        /// The advice
        text: String,
    },
    /// Make entries one, with the sum of their counters
    Merge {
        #[command(flatten)]
        entries: Entries,
        /// Else that of the first
        #[arg(long)]
        text: Option<String>,
    },
    /// Remove entries
    #[command(alias = "rm")]
    Delete(Entries),
    /// Count that entries have helped
    Helpful(Entries),
    /// Count that entries have misled
    Harmful(Entries),
}

impl Playbooks {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (kind, name, ids, text, section) = match self.action {
            Action::List => {
                let all = client.call(ListPlaybooks::default()).await?.playbooks;
                return app.out.show_each(&all, |book, _| {
                    format!(
                        "{}  {}  {}",
                        book.name,
                        count(book.entries.len() as u64, "item"),
                        book.description
                    )
                });
            }
            Action::Show { name } => {
                return show(app, &client.call(ask!(GetPlaybook { name })).await?);
            }
            Action::Add {
                name,
                text,
                section,
            } => (DeltaKind::Add, name, Vec::new(), Some(text), section),
            Action::Update { name, id, text } => {
                (DeltaKind::Update, name, vec![id], Some(text), None)
            }
            Action::Merge { entries, text } => {
                (DeltaKind::Merge, entries.name, entries.ids, text, None)
            }
            Action::Delete(Entries { name, ids }) => (DeltaKind::Delete, name, ids, None, None),
            Action::Helpful(Entries { name, ids }) => (DeltaKind::Helpful, name, ids, None, None),
            Action::Harmful(Entries { name, ids }) => (DeltaKind::Harmful, name, ids, None, None),
        };
        let deltas = vec![PlaybookDelta {
            kind,
            ids,
            text,
            section,
        }];
        let book = client.call(ask!(UpdatePlaybook { name, deltas })).await?;
        show(app, &book)
    }
}

fn show(app: &mut App, book: &Playbook) -> Result<()> {
    app.out.show_each(&book.entries, |it, _| {
        format!(
            "{}  +{} -{}  {}: {}",
            it.id, it.helpful, it.harmful, it.section, it.text
        )
    })
}

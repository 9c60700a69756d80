//! `nexus playbooks`: reads and changes playbooks, which are lists of advice for agents.

use clap::{Args, Subcommand};
use nexus_api::{
    DeltaKind, GetPlaybook, ListPlaybooks, Playbook, PlaybookDelta, UpdatePlaybook, ask,
};
use nexus_client::Result;

use crate::app::App;
use crate::format::count;

#[derive(Args, Debug)]
#[command(after_help = "\
A playbook is the file /playbooks/NAME.md. If several agents change a playbook at the same time, all
of their changes are kept.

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
    /// The playbook's name
    name: String,
    /// The ids of the entries
    #[arg(required = true)]
    ids: Vec<String>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List playbooks
    #[command(alias = "ls")]
    List,
    /// Show the entries of a playbook
    Show {
        /// The playbook's name
        name: String,
    },
    /// Add an entry, unless the playbook already has the same advice
    Add {
        /// The playbook's name; the playbook is created if it does not exist
        name: String,
        /// The advice
        text: String,
        /// The section to add the entry to
        #[arg(long)]
        section: Option<String>,
    },
    /// Replace the text of an entry
    Update {
        /// The playbook's name
        name: String,
        /// The entry's id
        id: String,
        /// The new text
        text: String,
    },
    /// Merge entries into one, and add up their counters
    Merge {
        #[command(flatten)]
        entries: Entries,
        /// The text of the merged entry [default: the text of the first entry]
        #[arg(long)]
        text: Option<String>,
    },
    /// Remove entries
    #[command(alias = "rm")]
    Delete(Entries),
    /// Record that entries were helpful
    Helpful(Entries),
    /// Record that entries were misleading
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

//! `nexus cursors`: manages the named positions in the change feed that the node stores.

use clap::{Args, Subcommand};
use nexus_client::{Cursor, CursorOwner, Durability, Result, Revision};

use crate::app::App;
use crate::format;
use crate::points;
use crate::style::{Paint, Style};

#[derive(Args, Debug)]
#[command(after_help = "\
A cursor is a named position in the change feed. The node stores it, so that a consumer can resume
where it stopped.

Examples:
  nexus cursors create indexer --after r42
  nexus watch --cursor indexer
  nexus cursors list
  nexus cursors rewind indexer r42
  nexus cursors delete agent:crawler/indexer    Delete another principal's cursor, as an admin")]
pub struct Cursors {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a cursor
    Create {
        /// The cursor's name: letters, digits, dots, dashes and underscores
        name: String,
        /// Start after this revision [default: the current end of the change feed]
        #[arg(long, value_name = "REVISION", value_parser = points::revision)]
        after: Option<Revision>,
    },
    /// List cursors
    #[command(alias = "ls")]
    List {
        /// List the cursors of this principal: user:NAME or agent:NAME
        #[arg(long, value_name = "PRINCIPAL", conflicts_with = "all")]
        owner: Option<String>,
        /// List the cursors of all principals
        #[arg(long)]
        all: bool,
    },
    /// Show the position of a cursor
    Show {
        /// The cursor's name
        name: String,
    },
    /// Acknowledge that all changes up to a revision have been handled
    Ack {
        /// The cursor's name
        name: String,
        /// The last revision that was handled
        #[arg(value_parser = points::revision)]
        revision: Revision,
    },
    /// Move a cursor to an earlier or later revision
    Rewind {
        /// The cursor's name
        name: String,
        /// The new position; the changes after this revision are delivered next
        #[arg(value_parser = points::revision)]
        revision: Revision,
    },
    /// Delete cursors
    #[command(alias = "rm")]
    Delete {
        /// The names of the cursors
        #[arg(required = true)]
        names: Vec<String>,
    },
}

impl Cursors {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let cursor = match self.action {
            Action::Create { name, after } => {
                let at = after.map(Into::into);
                client.create_cursor(&name, at).await?
            }
            Action::Show { name } => client.cursor(&name).await?,
            Action::Ack { name, revision } => {
                let until = revision.into();
                client.acknowledge(&name, until, Durability::Sync).await?
            }
            Action::Rewind { name, revision } => {
                client.rewind_cursor(&name, revision.into()).await?
            }
            Action::List { owner, all } => return list(app, owner, all).await,
            Action::Delete { names } => {
                for name in names {
                    client.delete_cursor(&name).await?;
                }
                return Ok(());
            }
        };
        app.out.show_value(&cursor, |style| line(&cursor, style))
    }
}

async fn list(app: &mut App, owner: Option<String>, all: bool) -> Result<()> {
    let of = match (all, owner) {
        (true, _) => CursorOwner::Anyone,
        (false, Some(owner)) => CursorOwner::Principal(owner),
        (false, None) => CursorOwner::Caller,
    };
    let cursors = app.client().await?.cursors(of);
    app.out.show_stream(cursors, line).await
}

fn line(cursor: &Cursor, style: Style) -> String {
    let position = style.paint(
        Paint::Strong,
        &format!("r{:<9}", cursor.position.to_string()),
    );
    let moved = style.time(cursor.moved);
    let owner = format::printable(&cursor.owner);
    format!("{position} {moved}  {}  {owner}", cursor.name)
}

//! `nexus relations`: relationship-based access control for an application's own objects.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use nexus_api::{
    CheckRelations, ExpandRelation, GetRelationSchema, LookUpRelations, ReadRelations,
    RelationPage, SetRelationSchema, WatchRelations, WriteRelations, ask,
};
use nexus_client::{Result, Revision};

use super::sharing::show_verdict;
use crate::app::App;
use crate::format::printable;
use crate::io::read_text;

#[derive(Args, Debug)]
#[command(after_help = "\
This command is for administrators, and for applications that store the permissions of their own
objects in Nexus. To control access to files, use `nexus share`.

Examples:
  nexus relations schema reports.zed
  nexus relations write report:plan#reader@group:auditors#member
  nexus relations check report:plan#read@user:ann
  nexus relations lookup report#read@user:ann        List the reports that ann may read
  nexus relations lookup report:plan#read@user       List the users who may read the report")]
pub struct Relations {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the zone's schema of object types and permissions, or replace it
    Schema {
        /// A file with the new schema, in SpiceDB's language or as an OpenFGA model; - reads
        /// standard input
        file: Option<PathBuf>,
    },
    /// Write relationships, in one commit
    Write(Tuples),
    /// Delete relationships, in one commit
    #[command(alias = "rm")]
    Delete(Tuples),
    /// List the stored relationships
    #[command(aliases = ["ls", "read"])]
    List {
        /// Only relationships whose object is this TYPE or TYPE:ID
        object: Option<String>,
        /// Only relationships whose subject is this TYPE or TYPE:ID
        #[arg(long)]
        subject: Option<String>,
    },
    /// Check whether a subject has a permission, and explain why; the exit status is 1 if it does
    /// not
    Check(Question),
    /// List the objects or the subjects that match a permission; omit the id on the side to list
    Lookup(Question),
    /// Show the expression that a permission on an object expands to
    Expand {
        /// The object and the permission, such as report:plan#read
        question: String,
    },
    /// Print changes of relationships, roles and groups as they happen
    Watch {
        /// Start after this revision
        #[arg(long)]
        after: Option<u64>,
    },
}

#[derive(Args, Debug)]
struct Tuples {
    /// The relationships, such as report:plan#reader@user:ann
    #[arg(required = true)]
    tuples: Vec<String>,
}

#[derive(Args, Debug)]
struct Question {
    /// The object, permission and subject, such as report:plan#read@user:ann
    question: String,
    /// The values that caveats are evaluated with, as a JSON object
    #[arg(long, value_name = "JSON")]
    facts: Option<String>,
}

impl Relations {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let changed = match self.action {
            Action::Write(Tuples { tuples: write }) => {
                client.call(ask!(WriteRelations { write })).await?
            }
            Action::Delete(Tuples { tuples: delete }) => {
                client.call(ask!(WriteRelations { delete })).await?
            }
            Action::Schema { file: Some(file) } => {
                client
                    .call(ask!(SetRelationSchema {
                        definitions: read_text(&file).await?
                    }))
                    .await?
            }
            Action::Schema { file: None } => {
                let schema = client.call(GetRelationSchema::default()).await?;
                return app
                    .out
                    .show_value(&schema, |_| schema.definitions.trim_end().to_owned());
            }
            Action::Check(Question { question, facts }) => {
                let verdicts = client
                    .call(ask!(CheckRelations {
                        questions: vec![question],
                        facts
                    }))
                    .await?;
                return verdicts
                    .iter()
                    .try_for_each(|verdict| show_verdict(app, verdict));
            }
            Action::Expand { question } => {
                let found = client.call(ask!(ExpandRelation { question })).await?;
                return app
                    .out
                    .show_each(&[found], |found, _| found.expression.clone());
            }
            Action::Watch { after } => return watch(app, after.map(Revision)).await,
            Action::List { object, subject } => {
                let page = |cursor| {
                    client.call(ask!(ReadRelations {
                        object: object.clone(),
                        subject: subject.clone(),
                        cursor
                    }))
                };
                return show_pages(app, page).await;
            }
            Action::Lookup(Question { question, facts }) => {
                let page = |cursor| {
                    client.call(ask!(LookUpRelations {
                        question: question.clone(),
                        facts: facts.clone(),
                        cursor
                    }))
                };
                return show_pages(app, page).await;
            }
        };
        app.out.show_value(&changed, |_| String::new())
    }
}

async fn watch(app: &mut App, mut after: Option<Revision>) -> Result<()> {
    loop {
        let page = app
            .client()
            .await?
            .call(ask!(WatchRelations { after }))
            .await?;
        app.out.show_each(&page.changes, |change, _| {
            let sign = if change.deleted { '-' } else { '+' };
            format!(
                "{}  {}  {sign} {}",
                change.revision, change.actor, change.relationship
            )
        })?;
        app.out.flush()?;
        after = Some(page.revision);
    }
}

async fn show_pages<F: Future<Output = Result<RelationPage>>>(
    app: &mut App,
    page: impl Fn(Option<String>) -> F,
) -> Result<()> {
    let mut cursor = None;
    loop {
        let page = page(cursor).await?;
        let lists = [
            ("", &page.items),
            ("by facts: ", &page.conditional),
            ("except: ", &page.except),
        ];
        let lines = lists.iter().flat_map(|(lead, names)| {
            names
                .iter()
                .map(move |name| format!("{lead}{}", printable(name)))
        });
        app.out
            .show_value(&page, |_| lines.collect::<Vec<_>>().join("\n"))?;
        cursor = page.next;
        if cursor.is_none() {
            return Ok(());
        }
    }
}

//! The `nexus zones` commands for consistency modes, and for zones that have several sites.

use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use nexus_api::{
    Consistency, GetZoneStatus, JoinReplica, LostRevisions, ROOT_ZONE, RemoveSite,
    ReplicationLevel, SetConsistency, ShareReplica, WaitForReplication, ZoneStatus, ask,
};
use nexus_client::Result;

use super::placement::table;
use crate::app::App;
use crate::location::RemotePath;
use crate::report::{note, warn_all};
use crate::zones::of_node;
use crate::{format, points, replication};

#[derive(Debug, Subcommand)]
pub(super) enum Sites {
    /// Show or change when a zone acknowledges writes; the zone stays in use
    #[command(after_help = "\
A write is acknowledged by a majority of the copies in a strong zone, by the leader in an async
zone, and by the site that receives it in an eventual zone.

When an eventual zone with several sites becomes strong or async, every site gets this site's
history, keys and roles. The other sites keep their former copies as separate zones.")]
    Consistency {
        /// The zone's name
        name: String,
        /// The new mode
        #[arg(value_parser = one_of([Consistency::Strong, Consistency::Async, Consistency::Eventual], Consistency::as_str))]
        mode: Option<Consistency>,
    },
    /// Show a zone's consistency mode, its copies and their lag
    Status {
        /// The zone's name
        name: String,
    },
    /// Wait until the changes in a zone have reached more of its copies
    #[command(after_help = "\
A failover of an async zone can lose changes. Without --since or --revision, this command fails for
an hour after such a loss, and later warns of it.")]
    Wait(Wait),
    /// Stop holding a zone together with other sites, and keep the copy as an independent zone
    Leave {
        /// The zone's name
        name: String,
        /// Leave even if the other sites cannot be told, or lack changes that were made here
        #[arg(long)]
        force: bool,
    },
    /// Remove another site from a zone, or withdraw an invitation; that site keeps its copy
    RemoveSite {
        /// The zone's name
        name: String,
        /// The name of the site, or the id of the invitation
        site: String,
    },
}

#[derive(Args, Debug)]
pub(super) struct Wait {
    /// A path in the zone, such as its mount point
    path: RemotePath,
    /// Wait for the changes up to this revision [default: the latest]
    #[arg(long, value_name = "NUMBER")]
    revision: Option<u64>,
    /// The revision of your first change; fail if a failover may have lost it or a later one
    #[arg(long, value_name = "NUMBER", conflicts_with = "revision")]
    since: Option<u64>,
    /// How many copies to wait for; `local` only reports how many there are
    #[arg(long, default_value = "all")]
    #[arg(value_parser = one_of([ReplicationLevel::Local, ReplicationLevel::Quorum, ReplicationLevel::All], ReplicationLevel::as_str))]
    level: ReplicationLevel,
    /// How long to wait before failing
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = points::length)]
    timeout: Duration,
}

fn one_of<T: Copy + Send + Sync + 'static>(
    values: [T; 3],
    name: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(values.map(name)).map(move |text| {
        values
            .into_iter()
            .find(|it| name(*it) == text)
            .expect("the parser accepts only these names")
    })
}

impl Sites {
    pub(super) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let status = match self {
            Self::Wait(wait) => return wait.run(app).await,
            Self::Consistency { name, mode: None } => {
                let status = client.call(ask!(GetZoneStatus { zone: name })).await?;
                return app
                    .out
                    .show_value(&status, |_| status.mode.as_str().to_owned());
            }
            Self::Consistency {
                name,
                mode: Some(mode),
            } => {
                client
                    .call(ask!(SetConsistency { zone: name, mode }))
                    .await?
            }
            Self::Status { name } => client.call(ask!(GetZoneStatus { zone: name })).await?,
            Self::Leave { name, force } => {
                let status = client.call(ask!(RemoveSite { zone: name, force })).await?;
                note("the copy keeps the roles of all sites; review them with `nexus who`");
                status
            }
            Self::RemoveSite { name, site } => {
                client
                    .call(ask!(RemoveSite {
                        zone: name,
                        site: Some(site)
                    }))
                    .await?
            }
        };
        app.out.show_value(&status, |_| text(&status))
    }
}

impl Wait {
    async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let request =
            ask!(WaitForReplication { path: self.path.to_string(), ..self.{revision, level} });
        let done = replication::wait(&client, request, self.since, self.timeout).await?;
        app.out.show_value(&done, |_| {
            format!(
                "revision {} is on {} of {} copies",
                done.revision, done.reached, done.copies
            )
        })
    }
}

pub(super) async fn share(app: &mut App, mut request: ShareReplica) -> Result<()> {
    let mut client = app.client().await?;
    // The root zone serves this request, also for a zone that the command line has selected.
    if let Some((_, zone)) = app
        .url()
        .rsplit_once("/zone:")
        .filter(|it| it.1 != ROOT_ZONE)
    {
        request.path = format!("/zone:{zone}{}", request.path);
        client = client.in_zone(ROOT_ZONE)?;
    }
    let made = match client.call(request.clone()).await {
        Err(error) if error.fact("missing") == Some("url") => {
            request.url = Some(of_node(app.url()).to_owned());
            client.call(request).await?
        }
        made => made?,
    };
    app.out.show_value(&made, |_| made.invitation.clone())?;
    app.out.flush()?;
    if !app.out.is_json() {
        warn_all(&made.notes);
        note(&format!(
            "send this invitation privately; it works once until {}, at {}. The other side runs \
             \"nexus zones join INVITATION PATH --replica\"",
            app.out.style().time(made.expires),
            made.url
        ));
    }
    Ok(())
}

pub(super) async fn join(app: &mut App, mut request: JoinReplica) -> Result<()> {
    let client = app.client().await?;
    let status = match client.call(request.clone()).await {
        Err(error) if error.fact("missing") == Some("url") => {
            request.url = Some(of_node(app.url()).to_owned());
            client.call(request).await?
        }
        status => status?,
    };
    app.out.show_value(&status, |_| text(&status))
}

fn text(status: &ZoneStatus) -> String {
    let changing = status
        .changing_to
        .map(|to| format!(", and is being changed to {}", to.as_str()));
    let heading = format!(
        "the zone {} is {}{}",
        status.zone,
        status.mode.as_str(),
        changing.unwrap_or_default()
    );
    let mut parts = vec![format::printable(&heading)];
    if !status.copies.is_empty() {
        let rows = status.copies.iter().map(|copy| {
            [
                format!("{}{}", copy.name, if copy.here { " (here)" } else { "" }),
                copy.role.clone(),
                copy.behind.map(|it| it.to_string()).unwrap_or_default(),
                copy.lag_ms
                    .map(|ms| format!("{:.1} s", ms as f64 / 1e3))
                    .unwrap_or_default(),
                copy.problem.clone().unwrap_or_default(),
            ]
        });
        parts.push(table(["COPY", "ROLE", "BEHIND", "LAG", "PROBLEM"], rows));
    }
    let mut lines: Vec<_> = status.lost.iter().map(lost_line).collect();
    for (label, texts) in [
        ("open invitation", &status.invitations),
        ("problem", &status.problems),
        ("note", &status.notes),
    ] {
        lines.extend(texts.iter().map(|text| format!("{label}: {text}")));
    }
    if !lines.is_empty() {
        parts.push(format::printable_lines(lines));
    }
    parts.join("\n\n")
}

fn lost_line(lost: &LostRevisions) -> String {
    let (first, leader) = (lost.first, &lost.leader);
    let line = match lost.last {
        Some(last) => format!("lost: revisions {first} to {last}, which {leader} had acknowledged"),
        None => format!("lost: any revisions from {first} on that {leader} had acknowledged"),
    };
    lost.note
        .iter()
        .fold(line, |line, note| format!("{line}; {note}"))
}

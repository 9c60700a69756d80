//! `nexus webhooks` and `nexus exporters`: manage the subscriptions that send changes elsewhere.

use clap::{Args, Subcommand};
use nexus_api::{
    AutomationKind, CreateExporter, CreateWebhook, Delivery, DeliveryState, ListDeliveries,
    ListExporters, ListWebhooks, RemoveExporter, RemoveWebhook, ReplayWebhook, RotateWebhookSecret,
    Subscription, ask,
};
use nexus_client::{Result, Revision};

use super::workflow::spelt;
use crate::app::App;
use crate::points;
use crate::shared_args::named;
use crate::style::Style;

#[derive(Args, Debug)]
#[command(after_help = "\
Each change is sent as a CloudEvent in a POST request, which is signed according to the Standard
Webhooks specification. Failed deliveries are retried for three days.

Examples:
  nexus webhooks add ci https://ci.example.com/hook --path '/repo/**' --kind file_write
  nexus webhooks deliveries ci --state dead
  nexus webhooks replay ci --dead")]
pub struct Webhooks {
    #[command(subcommand)]
    action: WebhookAction,
}

#[derive(Args, Debug)]
struct New {
    /// A name for the subscription
    name: String,
    /// The URL to send the changes to
    // The field cannot be named `url`, which is the id of the global `--url`.
    #[arg(value_name = "URL")]
    address: String,
    /// Only changes to paths that match this glob or are below this directory; may be given more
    /// than once
    #[arg(long = "path", value_name = "GLOB")]
    paths: Vec<String>,
    /// Only changes of these kinds, such as file_write or proposal_waiting
    #[arg(long = "kind", value_name = "KIND", value_delimiter = ',')]
    kinds: Vec<String>,
    /// Only changes by this principal: user:ID or agent:ID
    #[arg(long)]
    actor: Option<String>,
    /// Start after this revision [default: now]
    #[arg(long, value_name = "REVISION", value_parser = points::revision)]
    after: Option<Revision>,
}

#[derive(Debug, Subcommand)]
enum WebhookAction {
    /// Add a webhook for the changes that you may see, and print its signing secret
    #[command(alias = "create")]
    Add(New),
    /// List webhooks, each with the revision that it has reached
    #[command(alias = "ls")]
    List,
    /// Let this site send a webhook of a zone that has several sites, and print this site's secret
    Approve(super::hooks::Approve),
    /// Remove a webhook
    #[command(aliases = ["rm", "delete"])]
    Remove {
        /// The webhook's name
        name: String,
    },
    /// Give a webhook a new signing secret, and print it
    Rotate {
        /// The webhook's name
        name: String,
        /// How long requests are also signed with the old secret
        #[arg(long, value_name = "TIME", default_value = "24h")]
        overlap: String,
    },
    /// Re-enable a disabled webhook, and send events again
    Replay {
        /// The webhook's name
        name: String,
        /// Send all events after this revision again
        #[arg(long, value_name = "REVISION", value_parser = points::revision)]
        after: Option<Revision>,
        /// Immediately send the dead letters and the events that wait for a retry
        #[arg(long)]
        dead: bool,
    },
    /// List the deliveries of a webhook with their responses, newest first
    Deliveries {
        /// The webhook's name
        name: String,
        /// Only deliveries in this state: delivered, retrying or dead
        #[arg(long, value_parser = named::<DeliveryState>)]
        state: Option<DeliveryState>,
        /// Show at most this many deliveries, up to 1000
        #[arg(short = 'n', long, default_value_t = 20)]
        limit: usize,
    },
}

impl Webhooks {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let with_secret = match self.action {
            WebhookAction::Add(new) => {
                let request = ask!(CreateWebhook {
                    url: new.address,
                    ..new.{name, paths, kinds, actor, after}
                });
                client.call(request).await?
            }
            WebhookAction::Rotate { name, overlap } => {
                let overlap_seconds = Some(points::length(&overlap)?.as_secs());
                client
                    .call(ask!(RotateWebhookSecret {
                        name,
                        overlap_seconds
                    }))
                    .await?
            }
            WebhookAction::Approve(it) => {
                return it.send(app, &client, AutomationKind::Webhook).await;
            }
            WebhookAction::List => {
                let all = client.call(ListWebhooks::default()).await?;
                return app.out.show_each(&all, line);
            }
            WebhookAction::Remove { name } => {
                let gone = client.call(ask!(RemoveWebhook { name })).await?;
                return app.out.show_each(&[gone], removed);
            }
            WebhookAction::Replay { name, after, dead } => {
                let request = ask!(ReplayWebhook { name, after, dead });
                return app.out.show_each(&[client.call(request).await?], line);
            }
            WebhookAction::Deliveries { name, state, limit } => {
                let page = client
                    .call(ask!(ListDeliveries {
                        name,
                        state,
                        limit: Some(limit)
                    }))
                    .await?;
                return app.out.show_each(&page.deliveries, delivery);
            }
        };
        app.out.show_each(&[with_secret], |webhook, _| {
            webhook.secret.clone().unwrap_or_default()
        })
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Changes are published in order as CloudEvents. Each has an id by which JetStream, or a Kafka
consumer, drops duplicates. The broker must be listed in the node's setting `outbound.brokers`.

Examples:
  nexus exporters add bus nats://localhost:4222/nexus.changes
  nexus exporters add log kafka://localhost:9092/nexus.changes")]
pub struct Exporters {
    #[command(subcommand)]
    action: ExporterAction,
}

#[derive(Debug, Subcommand)]
enum ExporterAction {
    /// Add an exporter that publishes changes to a NATS subject or a Kafka topic
    #[command(alias = "create")]
    Add(New),
    /// List exporters, each with the revision that it has reached
    #[command(alias = "ls")]
    List,
    /// Remove an exporter
    #[command(aliases = ["rm", "delete"])]
    Remove {
        /// The exporter's name
        name: String,
    },
}

impl Exporters {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        match self.action {
            ExporterAction::Add(new) => {
                let request = ask!(CreateExporter {
                    url: new.address,
                    ..new.{name, paths, kinds, actor, after}
                });
                app.out.show_each(&[client.call(request).await?], line)
            }
            ExporterAction::List => app.out.show_each(
                &client.call(ListExporters::default()).await?.exporters,
                line,
            ),
            ExporterAction::Remove { name } => app.out.show_each(
                &[client.call(ask!(RemoveExporter { name })).await?],
                removed,
            ),
        }
    }
}

fn line(one: &Subscription, _: Style) -> String {
    let retrying = (one.retrying > 0).then(|| format!("{} to be sent again", one.retrying));
    let notes = one
        .paths
        .iter()
        .chain(&one.kinds)
        .chain(&one.actor)
        .chain(&retrying)
        .chain(&one.problem);
    let notes: Vec<_> = notes.map(String::as_str).collect();
    format!(
        "{:<16}  {}  at r{}  {}",
        one.name,
        one.url,
        one.revision,
        notes.join("  ")
    )
}

fn removed(one: &Subscription, _: Style) -> String {
    crate::report::confirmation(format!("removed {}", one.name))
}

fn delivery(one: &Delivery, style: Style) -> String {
    let last = one.attempts.last().map(|last| {
        let status = last
            .status
            .map(|status| format!("{status} "))
            .unwrap_or_default();
        format!(
            "attempt {} {}: {status}{}",
            one.attempts.len(),
            style.time(last.time),
            last.answer.trim()
        )
    });
    let next = one
        .next
        .map(|time| format!("next {}", style.exact_time(time)))
        .unwrap_or_default();
    format!(
        "r{:<5}  {:<9}  {} {}  {}  {next}",
        one.revision.0,
        spelt(&one.state),
        one.kind,
        one.path,
        last.unwrap_or_default()
    )
}

//! Requests that manage webhooks and exporters, which send a zone's changes to HTTP endpoints and
//! message brokers.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "subscriptions":
    CreateWebhook => Subscription:
        "create_webhook", Post "/api/v2/webhooks", "Webhooks/Create" [Zone; Follows, patterns(paths)];
    ListWebhooks => Vec<Subscription>:
        "list_webhooks", Get "/api/v2/webhooks", "Webhooks/List" [Zone; Stays];
    RemoveWebhook => Subscription:
        "remove_webhook", Delete "/api/v2/webhooks/{name}", "Webhooks/Remove" [Zone; Stays];
    RotateWebhookSecret => Subscription:
        "rotate_webhook_secret", Post "/api/v2/webhooks/{name}/rotate", "Webhooks/Rotate" [Zone; Stays];
    ReplayWebhook => Subscription:
        "replay_webhook", Post "/api/v2/webhooks/{name}/replay", "Webhooks/Replay" [Zone; Stays];
    ListDeliveries => DeliveryPage:
        "list_deliveries", Get "/api/v2/webhooks/{name}/deliveries", "Webhooks/ListDeliveries" [Zone; Stays];
    CreateExporter => Subscription:
        "create_exporter", Post "/api/v2/exporters", "Exporters/Create", for_admins
        [Zone; Follows, patterns(paths)];
    ListExporters => ExporterList:
        "list_exporters", Get "/api/v2/exporters", "Exporters/List", for_admins [Zone; Stays];
    RemoveExporter => Subscription:
        "remove_exporter", Delete "/api/v2/exporters/{name}", "Exporters/Remove", for_admins [Zone; Stays];
}

/// The state of the delivery of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum DeliveryState {
    /// The delivery failed, and will be retried.
    #[default]
    Retrying,
    /// The endpoint responded with a 2xx status.
    Delivered,
    /// The event is a dead letter. It is not sent again unless it is replayed.
    Dead,
}

/// A webhook or an exporter.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Subscription {
    /// The name of the webhook or exporter.
    pub name: String,
    /// The destination URL, with any password removed.
    pub url: String,
    /// Globs that select changes. A path must match one of them, or be below a directory that
    /// matches.
    pub paths: Vec<String>,
    /// Only send these kinds of change, such as `file_write`.
    pub kinds: Vec<String>,
    /// Only send changes by this principal, given as `kind:id`.
    pub actor: Option<String>,
    /// The owner, as `kind:id`. Only changes that the owner may see are sent.
    pub owner: String,
    /// The revision up to which changes have been processed.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The number of events that are waiting to be retried.
    pub retrying: u64,
    /// Why delivery is stalled, if it is.
    pub problem: Option<String>,
    /// The secret that signs a webhook's requests. It is returned only when it is generated.
    pub secret: Option<String>,
}

/// An event that was sent to a webhook.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Delivery {
    /// The id of the event, as sent in the `webhook-id` header.
    pub id: String,
    /// The revision of the commit that caused the event.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The kind of change, such as `file_write`.
    pub kind: String,
    /// The path that changed.
    pub path: String,
    /// The state of the delivery of an event.
    pub state: DeliveryState,
    /// When the next attempt is due.
    #[serde_as(as = "Option<Rfc3339>")]
    pub next: Option<Timestamp>,
    /// The most recent attempts, oldest first.
    pub attempts: Vec<DeliveryAttempt>,
}

/// One attempt to deliver an event to a webhook.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct DeliveryAttempt {
    /// When the attempt was made.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// The HTTP status of the response, if there was one.
    pub status: Option<u32>,
    /// The start of the response, or the reason why there was none.
    pub answer: String,
}

/// A page of deliveries.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct DeliveryPage {
    /// The deliveries, newest first.
    pub deliveries: Vec<Delivery>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// Create a webhook that sends the changes that you may see to a URL, in signed requests.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateWebhook {
    /// A name made of lower-case letters, digits and hyphens.
    pub name: String,
    /// The `http` or `https` URL to send events to.
    pub url: String,
    /// Globs that select changes. A path must match one of them, or be below a directory that
    /// matches.
    #[serde(default)]
    pub paths: Vec<String>,
    /// Only send these kinds of change, such as `file_write`. The kinds `proposal_waiting` and
    /// `proposal_decided` are sent only if they are listed.
    #[serde(default)]
    pub kinds: Vec<String>,
    /// Only send changes by this principal, given as `kind:id`.
    pub actor: Option<String>,
    /// Send changes after this revision. Defaults to the latest revision.
    #[serde_as(as = "Option<Number>")]
    pub after: Option<Revision>,
}

/// List your webhooks. Administrators see all webhooks.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListWebhooks {}

/// Remove a webhook and its delivery history.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveWebhook {
    /// The name of the webhook.
    pub name: String,
}

/// Generate a new signing secret for a webhook.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RotateWebhookSecret {
    /// The name of the webhook.
    pub name: String,
    /// How long requests are also signed with the old secret, in seconds. Defaults to one day; at
    /// most 30 days.
    pub overlap_seconds: Option<u64>,
}

/// Resume a webhook that was disabled, and resend events.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReplayWebhook {
    /// The name of the webhook.
    pub name: String,
    /// Resend all events after this revision.
    #[serde_as(as = "Option<Number>")]
    pub after: Option<Revision>,
    /// Immediately resend the dead letters and the events that are waiting to be retried.
    #[serde(default)]
    pub dead: bool,
}

/// List the deliveries of a webhook, with the responses.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListDeliveries {
    /// The name of the webhook.
    pub name: String,
    /// Only list deliveries in this state.
    pub state: Option<DeliveryState>,
    /// The maximum number of deliveries to return. Defaults to 50; at most 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Create an exporter that publishes the zone's changes to a message broker.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateExporter {
    /// A name made of lower-case letters, digits and hyphens.
    pub name: String,
    /// The URL of the broker, such as `nats://host:4222/subject`.
    pub url: String,
    /// Globs that select changes. A path must match one of them, or be below a directory that
    /// matches.
    #[serde(default)]
    pub paths: Vec<String>,
    /// Only send these kinds of change, such as `file_write`. The kinds `proposal_waiting` and
    /// `proposal_decided` are sent only if they are listed.
    #[serde(default)]
    pub kinds: Vec<String>,
    /// Only send changes by this principal, given as `kind:id`.
    pub actor: Option<String>,
    /// Send changes after this revision. Defaults to the latest revision.
    #[serde_as(as = "Option<Number>")]
    pub after: Option<Revision>,
}

/// List the exporters of the zone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListExporters {}

/// The exporters of a zone.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ExporterList {
    /// The exporters, ordered by name.
    pub exporters: Vec<Subscription>,
}

/// Remove an exporter.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveExporter {
    /// The name of the exporter.
    pub name: String,
}

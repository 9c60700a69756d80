//! Webhooks and exporters: the changes of a zone, sent to others.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "subscriptions":
    CreateWebhook => Subscription:
        "create_webhook", Post "/api/v2/webhooks", "Webhooks/Create" [Zone];
    ListWebhooks => Vec<Subscription>:
        "list_webhooks", Get "/api/v2/webhooks", "Webhooks/List" [Zone];
    RemoveWebhook => Subscription:
        "remove_webhook", Delete "/api/v2/webhooks/{name}", "Webhooks/Remove" [Zone];
    RotateWebhookSecret => Subscription:
        "rotate_webhook_secret", Post "/api/v2/webhooks/{name}/rotate", "Webhooks/Rotate" [Zone];
    ReplayWebhook => Subscription:
        "replay_webhook", Post "/api/v2/webhooks/{name}/replay", "Webhooks/Replay" [Zone];
    ListDeliveries => DeliveryPage:
        "list_deliveries", Get "/api/v2/webhooks/{name}/deliveries", "Webhooks/ListDeliveries" [Zone];
    CreateExporter => Subscription:
        "create_exporter", Post "/api/v2/exporters", "Exporters/Create", for_admins [Zone];
    ListExporters => ExporterList:
        "list_exporters", Get "/api/v2/exporters", "Exporters/List", for_admins [Zone];
    RemoveExporter => Subscription:
        "remove_exporter", Delete "/api/v2/exporters/{name}", "Exporters/Remove", for_admins [Zone];
}

/// What came of sending an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum DeliveryState {
    /// It failed, and will be sent again.
    #[default]
    Retrying,
    /// It was answered with 2xx.
    Delivered,
    /// It is sent no more unless somebody asks for that.
    Dead,
}

/// A webhook or an exporter.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Subscription {
    /// What it is called.
    pub name: String,
    /// Where it sends to, without a password.
    pub url: String,
    /// Only changes at paths that match one of these globs, or are below such a directory.
    pub paths: Vec<String>,
    /// Only such, like `file_write`.
    pub kinds: Vec<String>,
    /// Only by this one, as `kind:id`.
    pub actor: Option<String>,
    /// Whose sight it has, as `kind:id`.
    pub owner: String,
    /// How far it has come.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// How many events wait to be sent again.
    pub retrying: u64,
    /// What holds it up.
    pub problem: Option<String>,
    /// What a webhook signs with. Told only when it is made.
    pub secret: Option<String>,
}

/// An event that was sent to a webhook.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Delivery {
    /// As in `webhook-id`.
    pub id: String,
    /// Of its commit.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// Like `file_write`.
    pub kind: String,
    /// What changed.
    pub path: String,
    /// What came of it.
    pub state: DeliveryState,
    /// When it is sent again.
    #[serde_as(as = "Option<Rfc3339>")]
    pub next: Option<Timestamp>,
    /// The last ones, from the first on.
    pub attempts: Vec<DeliveryAttempt>,
}

/// One request to a webhook.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct DeliveryAttempt {
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// Of its answer, if one came.
    pub status: Option<u32>,
    /// The beginning of that, or why none came.
    pub answer: String,
}

/// Deliveries, from the newest on.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct DeliveryPage {
    /// These.
    pub deliveries: Vec<Delivery>,
    /// The cursor of the next page; none after the last.
    pub next: Option<String>,
}

/// Have the changes that you may see sent to an address, signed.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateWebhook {
    /// Small letters, digits and hyphens.
    pub name: String,
    /// With `http` or `https`.
    pub url: String,
    /// Only changes at paths that match one of these globs, or are below such a directory.
    #[serde(default)]
    pub paths: Vec<String>,
    /// Only such, like `file_write`.
    #[serde(default)]
    pub kinds: Vec<String>,
    /// Only by this one, as `kind:id`.
    pub actor: Option<String>,
    /// Where to begin; now if none.
    #[serde_as(as = "Option<Number>")]
    pub after: Option<Revision>,
}

/// Your webhooks; for an administrator, all.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListWebhooks {}

/// End a webhook, and forget its deliveries.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveWebhook {
    /// Which.
    pub name: String,
}

/// Give a webhook a new secret.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RotateWebhookSecret {
    /// Which.
    pub name: String,
    /// How long it signs with the old one too; a day if none, up to 30.
    pub overlap_seconds: Option<u64>,
}

/// Let a webhook go on that was switched off, and send events again.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReplayWebhook {
    /// Which.
    pub name: String,
    /// Send all after this revision.
    #[serde_as(as = "Option<Number>")]
    pub after: Option<Revision>,
    /// Send the dead letters, and what waits for its next attempt, now.
    #[serde(default)]
    pub dead: bool,
}

/// What was sent to a webhook, with its answers.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListDeliveries {
    /// Which webhook.
    pub name: String,
    /// Only such.
    pub state: Option<DeliveryState>,
    /// Most in the page; 50 if none, up to 1000.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// Have the changes of the zone published to a message broker.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateExporter {
    /// Small letters, digits and hyphens.
    pub name: String,
    /// Like `nats://host:4222/subject`.
    pub url: String,
    /// Only changes at paths that match one of these globs, or are below such a directory.
    #[serde(default)]
    pub paths: Vec<String>,
    /// Only such, like `file_write`.
    #[serde(default)]
    pub kinds: Vec<String>,
    /// Only by this one, as `kind:id`.
    pub actor: Option<String>,
    /// Where to begin; now if none.
    #[serde_as(as = "Option<Number>")]
    pub after: Option<Revision>,
}

/// The exporters of the zone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListExporters {}

/// The exporters of a zone.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ExporterList {
    /// By name.
    pub exporters: Vec<Subscription>,
}

/// End an exporter.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveExporter {
    /// Which.
    pub name: String,
}

//! Protobuf conversions for webhooks and exporters.

use super::{enumerations, messages, requests};

enumerations! {
    nexus_api::DeliveryState = DeliveryState { Retrying, Delivered, Dead } or Retrying;
}

messages! {
    Subscription = Subscription { name, url, paths, kinds, actor, owner, revision, retrying, problem, secret, }
    Delivery = Delivery { id, revision, kind, path, state, next = next_ns, attempts, }
    DeliveryAttempt = DeliveryAttempt { time = time_ns, status, answer, }
    DeliveryPage = DeliveryPage { deliveries, next, }
    ExporterList = ExporterList { exporters, }
}

requests! {
    CreateWebhook = CreateWebhookRequest { name, url, paths, kinds, actor, after, }
    ListWebhooks = ListWebhooksRequest {  }
    RemoveWebhook = RemoveWebhookRequest { name, }
    RotateWebhookSecret = RotateWebhookSecretRequest { name, overlap_seconds, }
    ReplayWebhook = ReplayWebhookRequest { name, after, dead, }
    ListDeliveries = ListDeliveriesRequest { name, state, limit, cursor, }
    CreateExporter = CreateExporterRequest { name, url, paths, kinds, actor, after, }
    ListExporters = ListExportersRequest {  }
    RemoveExporter = RemoveExporterRequest { name, }
}

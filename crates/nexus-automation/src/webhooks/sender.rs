//! Sends events to one webhook. Events are sent one at a time, and first attempts follow the order
//! of the operation log. A failed delivery is retried later and does not block later events.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use nexus_api::DeliveryState;
use nexus_kernel::{Error, Result};
use nexus_service_api::HttpAnswer;
use nexus_services::register::Register;
use parking_lot::Mutex;
use serde_json::Value;

use super::Webhook;
use super::delivery_log::{Attempt, AttemptTarget, Delivery, DeliveryLog, is_readable, message_id};
use super::shared::send_shared;
use crate::context::{GaugeContribution, ZoneContext, encode, later};
use crate::sandbox_forks::fork_of;
use crate::signing::OutgoingMessage;
use crate::subscription::{Events, Status, TaskControl};

/// The delays between attempts, as the Standard Webhooks specification gives them under "Retries".
const PAUSES: [Duration; 9] = [
    Duration::from_secs(5),
    Duration::from_mins(5),
    Duration::from_mins(30),
    Duration::from_hours(2),
    Duration::from_hours(5),
    Duration::from_hours(10),
    Duration::from_hours(14),
    Duration::from_hours(20),
    Duration::from_hours(24),
];
const TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_AFTER_MAX: Duration = Duration::from_hours(24);
/// While this many deliveries are waiting for a retry, newer events stay in the operation log.
const RETRYING_MAX: usize = 1_000;
/// The space that the deliveries of a webhook have, however many webhooks share the zone.
pub(super) const LOG_BYTES_MIN: u64 = 8 << 10;
const ANSWER_BYTES_MAX: usize = 256;
const IDLE: Duration = Duration::from_secs(5);
const GONE: u16 = 410;

/// Delivers events until the webhook is disabled or its task is cancelled.
pub(super) async fn deliver(
    context: Arc<ZoneContext>,
    all: Arc<Register<Webhook>>,
    webhook: Arc<Webhook>,
    control: Arc<TaskControl>,
) -> Result<()> {
    let mut delivery_log = DeliveryLog::open(&context, &webhook.of).await?;
    let sending = send_all(&context, &all, &webhook, &mut delivery_log, &control.status);
    let ended = control.stop.run_until_cancelled(sending).await;
    delivery_log.save().await?;
    ended.unwrap_or(Ok(()))
}

async fn send_all(
    context: &Arc<ZoneContext>,
    all: &Register<Webhook>,
    webhook: &Webhook,
    delivery_log: &mut DeliveryLog,
    status: &Mutex<Status>,
) -> Result<()> {
    let digest = until_sendable(context, webhook).await?;
    let mut events =
        Events::open(context, &webhook.of, delivery_log.progress.position, status).await?;
    let mut pending = GaugeContribution::of(context, |counts| &counts.deliveries_pending);
    loop {
        let share = context.record_bytes_max() / all.all().len().max(1) as u64;
        let has_room = delivery_log.fit_into(share.max(LOG_BYTES_MIN));
        let until_saved = delivery_log.save_in_time().await?;
        delivery_log.show(&mut status.lock());
        status.lock().of_mounts = events.mounted.problem();
        pending.set(delivery_log.due.len());
        if delivery_log.progress.off.is_some() {
            return Ok(());
        }
        let (now, first) = (context.now(), delivery_log.due.first().copied());
        let pause = first
            .map_or(IDLE, |(due, _)| context.pause_until(due))
            .min(until_saved);
        let (which, mut delivery) = if now < delivery_log.progress.quiet_until {
            tokio::time::sleep(context.pause_until(delivery_log.progress.quiet_until)).await;
            continue;
        } else if let Some((_, number)) = first.filter(|(due, _)| *due <= now) {
            delivery_log.due.pop_first();
            (
                AttemptTarget::Again(number),
                delivery_log.delivery(number).await?,
            )
        } else if !has_room || delivery_log.due.len() >= RETRYING_MAX {
            tokio::time::sleep(pause).await;
            continue;
        } else if let Some((after, event)) = events.unsent.pop_front() {
            let Some(event) = event else {
                delivery_log.advance(after);
                continue;
            };
            if event["subject"].as_str().and_then(fork_of).is_some() {
                continue;
            }
            (AttemptTarget::New(after), Delivery::of(event))
        } else {
            if let Some(idle) = events.fill(pause).await? {
                delivery_log.pass_to(idle).await?;
            }
            continue;
        };
        // Events that were read with an API key are not sent once that key is no longer valid.
        let files = context.files_of(&webhook.of.owner)?;
        let may_send = match which {
            AttemptTarget::Again(_) => is_readable(context, &files, &delivery.event).await,
            AttemptTarget::New(_) => Ok(true),
        };
        let answer = match (may_send, digest.clone()) {
            (Ok(true), Some(digest)) => {
                send_shared(context, digest, delivery.event.clone()).await?
            }
            (Ok(true), None) => send(context, webhook, &delivery.event).await,
            (Ok(false), _) => Err(Error::denied(
                "the event was not sent because the webhook's owner may no longer read \
                 this path",
            )),
            // A mounted zone that is down must not hold up the events of the others.
            (Err(error), _) => Err(error),
        };
        record_attempt(context, answer, &mut delivery, delivery_log);
        delivery_log.note(which, &delivery).await?;
    }
}

/// Waits for an approval, and fails if the secrets' master key is missing. Meanwhile events stay in the
/// log and use up no attempts. Returns the digest of a shared webhook.
async fn until_sendable(context: &ZoneContext, webhook: &Webhook) -> Result<Option<String>> {
    let Some(digest) = webhook.awaiting(context).map(|of| of.digest()) else {
        return webhook.secrets(context, context.now()).map(|_| None);
    };
    context.sites().until_approved(&digest).await?;
    Ok(Some(digest))
}

pub(super) async fn send(
    context: &ZoneContext,
    webhook: &Webhook,
    event: &Value,
) -> Result<HttpAnswer> {
    let now = context.now();
    let letter = OutgoingMessage {
        url: &webhook.of.url,
        id: &message_id(&webhook.of, event),
        content_type: "application/cloudevents+json",
        body: encode(event),
        timeout: TIMEOUT,
        answer_bytes_max: ANSWER_BYTES_MAX,
    };
    let request = letter.signed(now, &webhook.secrets(context, now)?);
    context.means.http.send(request).await
}

fn record_attempt(
    context: &ZoneContext,
    answer: Result<HttpAnswer>,
    delivery: &mut Delivery,
    delivery_log: &mut DeliveryLog,
) {
    let now = context.now();
    delivery
        .attempts
        .drain(..delivery.attempts.len().saturating_sub(PAUSES.len()));
    delivery.attempts.push(Attempt {
        time: now,
        status: answer.as_ref().ok().map(|answer| answer.status),
        answer: match &answer {
            Ok(answer) => String::from_utf8_lossy(&answer.body).into_owned(),
            Err(error) => error.to_string(),
        },
    });
    let answer = answer.ok();
    if answer.as_ref().is_some_and(HttpAnswer::is_success) {
        (delivery.state, delivery.due) = (DeliveryState::Delivered, None);
        return;
    }
    let mut pause = PAUSES
        .get(delivery.failures)
        .map(|pause| context.jittered(*pause));
    delivery.failures += 1;
    if answer.as_ref().is_some_and(|answer| answer.status == GONE) {
        delivery_log.progress.off = Some(
            "the webhook is disabled because its URL responded with HTTP status 410; \
                 replay it to resume"
                .into(),
        );
        pause = None;
    }
    if let Some(wanted) = answer.and_then(|answer| retry_after(&answer, now)) {
        delivery_log.progress.quiet_until = later(now, wanted);
        pause = pause.map(|pause| pause.max(wanted));
    }
    delivery.due = pause.map(|pause| later(now, pause));
    if pause.is_none() {
        delivery.state = DeliveryState::Dead;
        context
            .means
            .counts
            .deliveries_dead
            .fetch_add(1, Ordering::Relaxed);
    }
}

/// Parses `Retry-After`, which is a number of seconds or a date (RFC 9110, section 10.2.3).
fn retry_after(answer: &HttpAnswer, now: i64) -> Option<Duration> {
    let said = answer.header("retry-after")?.trim();
    let now = UNIX_EPOCH + Duration::from_nanos(u64::try_from(now).ok()?);
    let wanted = match said.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => httpdate::parse_http_date(said)
            .ok()?
            .duration_since(now)
            .ok()?,
    };
    Some(wanted.min(RETRY_AFTER_MAX))
}

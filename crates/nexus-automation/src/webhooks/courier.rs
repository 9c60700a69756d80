//! Sending events to one webhook: one at a time, and first attempts in the order of the log. What fails is sent again later,
//! and does not hold up what follows.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use nexus_api::DeliveryState;
use nexus_fs::JournalEdits;
use nexus_kernel::{Durability, Result};
use nexus_service_api::HttpAnswer;
use parking_lot::Mutex;

use super::Webhook;
use super::ledger::{Attempt, Delivery, Ledger, message_id};
use crate::drafts::fork_of;
use crate::ground::{Ground, Share, encode, later};
use crate::signing::Letter;
use crate::subscription::{Events, Status};

/// The pauses between attempts, as Standard Webhooks gives them under "Retries".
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
/// With so many that wait to be sent again, newer events stay in the log.
const RETRYING_MAX: usize = 1_000;
const ANSWER_BYTES_MAX: usize = 256;
const IDLE: Duration = Duration::from_secs(5);
const GONE: u16 = 410;

/// Until the webhook is switched off.
pub(super) async fn deliver(
    ground: Arc<Ground>,
    webhook: Arc<Webhook>,
    status: Arc<Mutex<Status>>,
) -> Result<()> {
    let mut ledger = Ledger::open(&ground, &webhook.of).await?;
    let mut stored = ledger.progress.position;
    let mut events = Events::open(&ground, &webhook.of, stored, &status).await?;
    let mut pending = Share::of(&ground, |counts| &counts.deliveries_pending);
    loop {
        ledger.show(&mut status.lock());
        pending.set(ledger.due.len());
        if ledger.progress.off.is_some() {
            return Ok(());
        }
        let (now, first) = (ground.now(), ledger.due.first().copied());
        let pause = first.map_or(IDLE, |(due, _)| ground.pause_until(due));
        let (number, mut delivery) = if now < ledger.progress.quiet_until {
            tokio::time::sleep(ground.pause_until(ledger.progress.quiet_until)).await;
            continue;
        } else if let Some((_, number)) = first.filter(|(due, _)| *due <= now) {
            ledger.due.pop_first();
            (number, ledger.delivery(number).await?)
        } else if ledger.due.len() >= RETRYING_MAX {
            tokio::time::sleep(pause).await;
            continue;
        } else if let Some((after, event)) = events.unsent.pop_front() {
            if event["subject"].as_str().and_then(fork_of).is_some() {
                continue;
            }
            let number = ledger.progress.next;
            (ledger.progress.position, ledger.progress.next) = (after, number + 1);
            (
                number,
                Delivery {
                    event,
                    state: DeliveryState::Retrying,
                    due: None,
                    failures: 0,
                    attempts: Vec::new(),
                },
            )
        } else {
            ledger.progress.position = events
                .fill(pause)
                .await?
                .unwrap_or(ledger.progress.position);
            if ledger.progress.position.is_far_from(stored) {
                ledger
                    .commit(JournalEdits::default(), Durability::Relaxed)
                    .await?;
                stored = ledger.progress.position;
            }
            continue;
        };
        // What was read with a key is not sent after its end.
        ground.files_of(&webhook.of.owner)?;
        let answer = send(&ground, &webhook, &delivery).await;
        judge(&ground, answer, &mut delivery, &mut ledger);
        ledger.note(number, &delivery).await?;
        stored = ledger.progress.position;
    }
}

async fn send(ground: &Ground, webhook: &Webhook, delivery: &Delivery) -> Result<HttpAnswer> {
    let now = ground.now();
    let old = webhook.old_secret.iter().filter(|(_, until)| now < *until);
    let letter = Letter {
        url: &webhook.of.url,
        id: &message_id(&webhook.of, &delivery.event),
        content_type: "application/cloudevents+json",
        body: encode(&delivery.event),
        timeout: TIMEOUT,
        answer_bytes_max: ANSWER_BYTES_MAX,
    };
    let secrets = std::iter::once(&webhook.secret).chain(old.map(|(secret, _)| secret));
    let request = letter.signed(now, secrets);
    ground.means.http.send(request).await
}

fn judge(
    ground: &Ground,
    answer: Result<HttpAnswer>,
    delivery: &mut Delivery,
    ledger: &mut Ledger,
) {
    let now = ground.now();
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
        .map(|pause| ground.jittered(*pause));
    delivery.failures += 1;
    if answer.as_ref().is_some_and(|answer| answer.status == GONE) {
        ledger.progress.off =
            Some("it is switched off, since its address answered 410; replay it to go on".into());
        pause = None;
    }
    if let Some(wanted) = answer.and_then(|answer| retry_after(&answer, now)) {
        ledger.progress.quiet_until = later(now, wanted);
        pause = pause.map(|pause| pause.max(wanted));
    }
    delivery.due = pause.map(|pause| later(now, pause));
    if pause.is_none() {
        delivery.state = DeliveryState::Dead;
        ground
            .means
            .counts
            .deliveries_dead
            .fetch_add(1, Ordering::Relaxed);
    }
}

/// Seconds or a date: RFC 9110, 10.2.3.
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

//! The stored delivery state of a webhook. Its entries are in the zone's `ProgressRecords`, under
//! `webhooks/ID/`:
//!
//! ```text
//! progress      the feed position and counters
//! sent/N        a delivery: all that are not delivered, and up to a thousand others
//! retrying/N    the time of the next attempt for delivery N
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nexus_api::path::{below, join};
use nexus_api::{DeliveryAttempt, DeliveryPage, DeliveryState};
use nexus_fs::{At, ProgressEdits, ProgressRecords, Session};
use nexus_kernel::{Durability, Error, Result, Revision, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;

use crate::context::{
    ListReader, NAME_BYTES, ZoneContext, decode, encode, from_ordinal, ordinal, read_entry,
};
use crate::position::Position;
use crate::subscription::{After, Status, SubscriptionSpec};

const DELIVERED_KEPT: usize = 1_000;
/// The space that is set aside for the further attempts of a delivery that will be retried.
const ATTEMPTS_BYTES: u64 = 3 << 10;
/// A webhook is disabled when it has this many dead letters.
const DEAD_MAX: u64 = 10_000;
/// How often successful deliveries are saved. A commit for each delivery would halve the throughput
/// of writers. Deliveries that a crash leaves unsaved are sent again.
const SAVED_EVERY: Duration = Duration::from_secs(1);
const PAGE: usize = 500;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Progress {
    pub position: Position,
    /// The number of the next delivery.
    pub next: u64,
    dead: u64,
    /// The reason that the webhook is disabled, if it is.
    pub off: Option<String>,
    /// The time before which nothing is sent, as the receiver requested with `Retry-After`.
    pub quiet_until: i64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Delivery {
    pub event: Value,
    pub state: DeliveryState,
    pub due: Option<i64>,
    /// The number of failed attempts since the event was first sent or last replayed.
    pub failures: usize,
    pub attempts: Vec<Attempt>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Attempt {
    pub time: i64,
    pub status: Option<u16>,
    pub answer: String,
}

pub(super) struct DeliveryLog {
    journal: ProgressRecords,
    prefix: String,
    pub progress: Progress,
    /// The due time and number of each delivery that is waiting for a retry.
    pub due: BTreeSet<(i64, u64)>,
    delivered: Sizes,
    undelivered: Sizes,
    /// The unsaved edits. `unsaved` counts the deliveries that they cover.
    edits: ProgressEdits,
    unsaved: usize,
    /// The time of the last save, and the position that was saved.
    saved: (Instant, Position),
}

/// The stored sizes of some deliveries.
#[derive(Default)]
struct Sizes {
    by_number: BTreeMap<u64, u64>,
    total: u64,
}

impl Sizes {
    fn remove(&mut self, number: u64) {
        self.total -= self.by_number.remove(&number).unwrap_or(0);
    }
}

/// Identifies the delivery that an attempt belongs to.
pub(super) enum AttemptTarget {
    /// The first attempt for the next event, with the feed position that follows the event.
    New(After),
    Again(u64),
}

impl Delivery {
    pub(super) fn of(event: Value) -> Self {
        Self {
            event,
            state: DeliveryState::Retrying,
            due: None,
            failures: 0,
            attempts: Vec::new(),
        }
    }
}

impl DeliveryLog {
    pub(super) fn prefix(of: &SubscriptionSpec) -> String {
        format!("webhooks/{}/", of.id)
    }

    pub(super) async fn open(context: &ZoneContext, of: &SubscriptionSpec) -> Result<Self> {
        let (journal, prefix) = (context.zone.journal(), Self::prefix(of));
        let stored = read_entry(&journal, &format!("{prefix}progress")).await?;
        let progress = stored.unwrap_or_else(|| Progress {
            position: Position::after(of.since),
            ..Progress::default()
        });
        let mut due = BTreeSet::new();
        for (number, time) in journal.all(&format!("{prefix}retrying/")).await? {
            due.insert((decode(&time)?, from_ordinal(&number)?));
        }
        let sent = format!("{prefix}sent/");
        let mut log = Self {
            journal: journal.clone(),
            prefix,
            edits: ProgressEdits::default(),
            unsaved: 0,
            saved: (Instant::now(), progress.position),
            progress,
            due,
            delivered: Sizes::default(),
            undelivered: Sizes::default(),
        };
        let mut stored = ListReader::new(&journal, &sent, None)?;
        while let Some((number, delivery)) = stored.next::<Delivery>(false).await? {
            log.count(number, delivery.state, &encode(&delivery));
        }
        Ok(log)
    }

    pub(super) fn show(&self, status: &mut Status) {
        status.revision = Some(self.progress.position.revision());
        status.retrying = self.due.len();
        status.problem.clone_from(&self.progress.off);
    }

    fn entry(&self, kind: &str, number: u64) -> String {
        format!("{}{kind}/{}", self.prefix, ordinal(number))
    }

    pub(super) async fn delivery(&self, number: u64) -> Result<Delivery> {
        let sent = read_entry(&self.journal, &self.entry("sent", number)).await?;
        sent.ok_or_else(|| {
            Error::corrupt(
                "the record of a delivery that is due for retry is missing; recreate the webhook",
            )
        })
    }

    /// Records the result of an attempt. A failure is saved immediately.
    pub(super) async fn note(&mut self, which: AttemptTarget, delivery: &Delivery) -> Result<()> {
        let number = match which {
            AttemptTarget::Again(number) => number,
            AttemptTarget::New(after) => {
                self.advance(after);
                self.progress.next += 1;
                self.progress.next - 1
            }
        };
        self.stage(number, delivery);
        self.progress.dead += u64::from(delivery.state == DeliveryState::Dead);
        if self.progress.dead >= DEAD_MAX {
            self.progress.off = Some(
                "the webhook is disabled because it has 10000 dead letters; replay them \
                     to resume"
                    .into(),
            );
        }
        match delivery.state == DeliveryState::Delivered && self.unsaved < PAGE {
            true => Ok(()),
            false => self.save().await,
        }
    }

    /// Deletes the oldest delivered events that exceed the limits, and returns whether there is room
    /// for a new event. Disables the webhook if dead letters take all the room.
    pub(super) fn fit_into(&mut self, bytes_max: u64) -> bool {
        while (self.delivered.by_number.len() > DELIVERED_KEPT
            || self.delivered.total + self.undelivered.total > bytes_max)
            && let Some(&oldest) = self.delivered.by_number.keys().next()
        {
            self.delivered.remove(oldest);
            self.edits.remove(&self.entry("sent", oldest));
            self.unsaved += 1;
        }
        let has_room = self.undelivered.total < bytes_max;
        if !has_room && self.due.is_empty() && self.progress.off.is_none() {
            self.progress.off = Some(
                "the webhook is disabled because its dead letters fill its share of the zone's \
                 storage; replay them to resume"
                    .into(),
            );
            self.unsaved += 1;
        }
        has_room
    }

    fn count(&mut self, number: u64, state: DeliveryState, record: &[u8]) {
        self.undelivered.remove(number);
        let (sizes, reserved) = match state {
            DeliveryState::Delivered => (&mut self.delivered, 0),
            DeliveryState::Retrying => (&mut self.undelivered, ATTEMPTS_BYTES),
            _ => (&mut self.undelivered, 0),
        };
        let bytes = NAME_BYTES + record.len() as u64 + reserved;
        sizes.by_number.insert(number, bytes);
        sizes.total += bytes;
    }

    fn stage(&mut self, number: u64, delivery: &Delivery) {
        let (record, retrying) = (encode(delivery), self.entry("retrying", number));
        self.count(number, delivery.state, &record);
        self.edits.put(&self.entry("sent", number), record);
        if let Some(time) = delivery.due {
            self.due.insert((time, number));
            self.edits.put(&retrying, encode(&time));
        } else if delivery.attempts.len() > 1 {
            self.edits.remove(&retrying);
        }
        self.unsaved += 1;
    }

    pub(super) fn advance(&mut self, after: After) {
        match after {
            After::Own(position) => self.progress.position = position,
            After::Mounted(mark) => {
                mark.stage(&mut self.edits);
                self.unsaved += 1;
            }
        }
    }

    /// Advances to `position`, up to which there is nothing to send.
    pub(super) async fn pass_to(&mut self, position: Position) -> Result<()> {
        self.progress.position = position;
        match position.is_far_from(self.saved.1) {
            true => self.commit(Durability::Relaxed).await,
            false => Ok(()),
        }
    }

    /// Saves the state if a save is due, and returns how soon to call this again.
    pub(super) async fn save_in_time(&mut self) -> Result<Duration> {
        let left = SAVED_EVERY.saturating_sub(self.saved.0.elapsed());
        if left.is_zero() {
            self.save().await?;
        }
        Ok(if self.unsaved == 0 {
            Duration::MAX
        } else {
            left
        })
    }

    pub(super) async fn save(&mut self) -> Result<()> {
        match self.unsaved {
            0 => Ok(()),
            _ => self.commit(Durability::Relaxed).await,
        }
    }

    async fn commit(&mut self, durability: Durability) -> Result<()> {
        let mut edits = std::mem::take(&mut self.edits);
        edits.put(&format!("{}progress", self.prefix), encode(&self.progress));
        (self.unsaved, self.saved) = (0, (Instant::now(), self.progress.position));
        self.journal.commit(edits, durability).await
    }

    /// Re-enables the webhook, and rewinds it to `after` if that is set. If `failed_at` is set,
    /// schedules every undelivered event for a retry at that time.
    pub(super) async fn rewind(
        &mut self,
        after: Option<Revision>,
        failed_at: Option<i64>,
    ) -> Result<()> {
        if let Some(now) = failed_at {
            (self.progress.dead, self.due) = (0, BTreeSet::new());
            for page in self
                .journal
                .all(&format!("{}sent/", self.prefix))
                .await?
                .chunks(PAGE)
            {
                for (number, entry) in page {
                    let old: Delivery = decode(entry)?;
                    if old.state != DeliveryState::Delivered {
                        let again = Delivery {
                            state: DeliveryState::Retrying,
                            due: Some(now),
                            failures: 0,
                            ..old
                        };
                        self.stage(from_ordinal(number)?, &again);
                    }
                }
                self.save().await?;
            }
        }
        (self.progress.off, self.progress.quiet_until) = (None, 0);
        if let Some(after) = after {
            self.progress.position = Position::after(after.0);
        }
        self.commit(Durability::Sync).await
    }
}

/// Returns the `webhook-id` header for an event.
pub(super) fn message_id(of: &SubscriptionSpec, event: &Value) -> String {
    format!("msg_{}_{}", of.id, event["id"].as_str().unwrap_or_default())
}

/// Returns whether the caller may still read the paths that an event refers to.
pub(super) async fn is_readable(
    context: &ZoneContext,
    files: &Session,
    event: &Value,
) -> Result<bool> {
    let data = &event["data"];
    // A proposal may have paths in several zones, which share only the time.
    let time = data["time"].as_str().and_then(|it| it.parse().ok());
    let revision = At::Revision(Revision(data["revision"].as_u64().unwrap_or_default()));
    let at = time
        .filter(|_| data["proposal"].is_object())
        .unwrap_or(revision);
    let listed = data["paths"].as_array().into_iter().flatten();
    let paths: Vec<&Value> = listed.chain([&data["path"], &data["old_path"]]).collect();
    // The id of a mounted zone's event ends with the way to that zone.
    let via = event["id"].as_str().unwrap_or_default().split('-').skip(2);
    let via: Vec<u64> = via.filter_map(|ino| ino.parse().ok()).collect();
    for path in paths.into_iter().filter_map(Value::as_str) {
        let may_read = match data["mount"].as_str().and_then(|top| below(path, top)) {
            Some(rest) => {
                context
                    .may_read_past_via(files, via.clone(), join("/", rest), at.clone())
                    .await?
            }
            None => {
                !path.starts_with('/') || context.may_read_past(files, path, at.clone()).await?
            }
        };
        if !may_read {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns one page of deliveries, omitting those whose changes are now hidden from the caller.
pub(super) async fn page(
    files: &Session,
    context: &ZoneContext,
    of: &SubscriptionSpec,
    state: Option<DeliveryState>,
    cursor: Option<String>,
    size: usize,
) -> Result<DeliveryPage> {
    let (prefix, mut deliveries) = (format!("{}sent/", DeliveryLog::prefix(of)), Vec::new());
    let journal = context.zone.journal();
    let mut list = ListReader::new(&journal, &prefix, cursor)?;
    while let Some((_, delivery)) = list.next::<Delivery>(deliveries.len() == size).await? {
        if state.is_none_or(|state| state == delivery.state)
            && is_readable(context, files, &delivery.event).await?
        {
            deliveries.push(to_api(of, delivery));
        }
    }
    let next = list.cursor;
    Ok(DeliveryPage { deliveries, next })
}

fn to_api(of: &SubscriptionSpec, delivery: Delivery) -> nexus_api::Delivery {
    let data = &delivery.event["data"];
    let text = |field: &str| data[field].as_str().unwrap_or_default().to_owned();
    let attempt = |Attempt {
                       time,
                       status,
                       answer,
                   }| DeliveryAttempt {
        time: Timestamp(time),
        status: status.map(u32::from),
        answer,
    };
    nexus_api::Delivery {
        id: message_id(of, &delivery.event),
        revision: Revision(data["revision"].as_u64().unwrap_or_default()),
        kind: text("kind"),
        path: text("path"),
        state: delivery.state,
        next: delivery.due.map(Timestamp),
        attempts: delivery.attempts.into_iter().map(attempt).collect(),
    }
}

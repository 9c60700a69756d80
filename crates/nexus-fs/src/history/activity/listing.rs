//! Finds the sessions of one page of activity, in one backward pass over the log.
//!
//! A named session is read through the session index. Work without a session has no index, so the
//! pass collects it in *groups*, and continues beyond the page until each group is complete. A group
//! belongs to the page that has its newest record.

use std::collections::{HashMap, HashSet};

use nexus_api::{ActivityPage, ListActivity};
use nexus_kernel::{Error, Result, Revision, Timestamp};
use nexus_service_api::check_actor;

use super::reader::{Reader, Work};
use super::{previous, summary};
use crate::history::log::{Heads, Record};
use crate::path;
use crate::session::Session;

const LIMIT_DEFAULT: usize = 30;
const LIMIT_MAX: usize = 1_000;
/// The pause that ends a group, in nanoseconds.
const PAUSE: i64 = 10 * 60 * 1_000_000_000;
/// The percentage of the budget for finding sessions. The rest is for completing their groups.
const SEARCH_SHARE: usize = 25;

struct Found {
    newest: Revision,
    name: Option<String>,
    /// The records of a group.
    work: Work,
}

/// A group to which older records may still belong.
#[derive(Clone, Copy)]
struct OpenGroup {
    oldest: Timestamp,
    /// The position in `found`, or `None` if the group belongs to an earlier page.
    index: Option<usize>,
}

#[derive(Default)]
struct Search {
    found: Vec<Found>,
    names: HashSet<String>,
    /// The open group of each actor.
    open: HashMap<String, OpenGroup>,
    /// The revision at which the next page starts.
    next: Option<Revision>,
}

pub(super) async fn page(files: &Session, query: &ListActivity) -> Result<ActivityPage> {
    let limit = query
        .limit
        .filter(|limit| *limit > 0)
        .unwrap_or(LIMIT_DEFAULT);
    if limit > LIMIT_MAX {
        return Err(Error::limit(
            "a page has at most 1000 sessions; request several smaller pages",
        )
        .with("limit", limit));
    }
    if let Some(actor) = &query.actor {
        check_actor(actor)?;
    }
    let unused = Reader::new(files, query.path_prefix.as_deref()).await?;
    let revision = unused.revision;
    let start = match &query.cursor {
        Some(cursor) => parse_cursor(cursor)?.min(revision),
        None => revision,
    };
    let mut search = Search::default();
    search.resume(unused.clone(), start).await?;
    search.run(unused.clone(), start, query, limit).await?;
    let (mut sessions, mut next, mut used) = (Vec::new(), search.next, 0);
    for found in search.found {
        if used >= 100 {
            next = Some(found.newest);
            break;
        }
        let mut reader = unused.clone();
        let work = match &found.name {
            Some(name) => reader.of_session(name).await?,
            None => found.work,
        };
        used += reader.used();
        let review = summary::review(files, &work, false).await?;
        sessions.extend(review.map(|review| review.summary));
    }
    Ok(ActivityPage {
        sessions,
        revision,
        next: next.map(|at| format!("a{}", at.0)),
    })
}

fn parse_cursor(cursor: &str) -> Result<Revision> {
    let number = cursor
        .strip_prefix('a')
        .and_then(|digits| digits.parse().ok());
    number.map(Revision).ok_or_else(|| {
        Error::invalid("unknown cursor; use the `next` value of a page of activity")
            .with("cursor", path::shown(cursor))
    })
}

const fn is_pause(earlier: Timestamp, later: Timestamp) -> bool {
    later.0.saturating_sub(earlier.0) >= PAUSE
}

impl Search {
    /// Finds the groups of earlier pages that may reach into this page.
    async fn resume(&mut self, mut reader: Reader<'_>, start: Revision) -> Result<()> {
        let mut heads = Heads::oldest_first(start, reader.revision);
        let mut actors: HashSet<String> = HashSet::new();
        let mut first: Option<Timestamp> = None;
        while let Some(head) = reader.head(&mut heads).await? {
            let time = head.record.time;
            if is_pause(*first.get_or_insert(time), time) || reader.is_exhausted() {
                break;
            }
            if !actors.contains(&head.record.actor)
                && let Some(record) = reader.visible(head).await?
            {
                actors.insert(record.actor.clone());
                if record.session.is_none() && record.operation.is_none() {
                    let group = OpenGroup {
                        oldest: time,
                        index: None,
                    };
                    self.open.insert(record.actor, group);
                }
            }
        }
        Ok(())
    }

    async fn run(
        &mut self,
        mut reader: Reader<'_>,
        start: Revision,
        query: &ListActivity,
        limit: usize,
    ) -> Result<()> {
        let since = Revision(query.since.unwrap_or(0));
        let mut heads = Heads::newest_first(None, Revision::ZERO, start);
        let mut unread = start;
        while let Some(head) = reader.head(&mut heads).await? {
            let Record { revision, time, .. } = head.record;
            let is_full = self.found.len() >= limit || reader.used() >= SEARCH_SHARE;
            if is_full && unread < start && revision > since {
                self.next.get_or_insert(unread);
            }
            unread = previous(revision);
            let is_on_page = self.next.is_none() && revision > since;
            if !is_on_page && !self.needs_more(time, reader.is_exhausted()) {
                break;
            }
            let (actor, name) = (&head.record.actor, head.record.session.as_ref());
            let may_be_new = is_on_page && name.is_none_or(|name| !self.names.contains(name));
            let has_part =
                |wanted: &String| wanted == actor || head.record.authors.contains(wanted);
            let is_wanted = query.actor.as_ref().is_none_or(has_part)
                && (may_be_new || self.open.contains_key(actor));
            if is_wanted && let Some(record) = reader.visible(head).await? {
                self.note(record, is_on_page);
            }
        }
        Ok(())
    }

    /// Returns whether to continue beyond the page, to complete a group with records from `time`.
    fn needs_more(&mut self, time: Timestamp, is_exhausted: bool) -> bool {
        self.open
            .retain(|_, group| group.index.is_some() && !is_pause(time, group.oldest));
        if is_exhausted {
            for index in self.open.drain().filter_map(|(_, group)| group.index) {
                self.found[index].work.truncated = true;
            }
        }
        !self.open.is_empty()
    }

    fn note(&mut self, record: Record, is_on_page: bool) {
        let open = self.open.remove(&record.actor);
        if let Some(name) = &record.session {
            if is_on_page && self.names.insert(name.clone()) {
                self.begin(&record);
            }
            return;
        }
        // An undo, restore or merge stands alone, so that it can be undone alone.
        let (oldest, is_alone) = (record.time, record.operation.is_some());
        let index = match open.filter(|_| !is_alone) {
            Some(group) if !is_pause(oldest, group.oldest) => group.index,
            _ if is_on_page => Some(self.begin(&record)),
            _ => return,
        };
        if !is_alone {
            self.open
                .insert(record.actor.clone(), OpenGroup { oldest, index });
        }
        if let Some(index) = index {
            self.found[index].work.records.push(record);
        }
    }

    fn begin(&mut self, record: &Record) -> usize {
        self.found.push(Found {
            newest: record.revision,
            name: record.session.clone(),
            work: Work::default(),
        });
        self.found.len() - 1
    }
}

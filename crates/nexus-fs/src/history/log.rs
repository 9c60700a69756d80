//! Queries on the operation log, with filters and with paging in both directions.

use futures::StreamExt;
use futures::stream::BoxStream;
use nexus_kernel::{Error, Freshness, KeyRange, Result, Revision, Scan};
use nexus_macros::compile_once;
use nexus_service_api::check_actor;

pub use nexus_tree::log::*;

use crate::keys;
use crate::path;
use crate::session::Session;
use crate::types::At;
use crate::types::parts::{self, PAGE_BYTES_MAX};

pub use nexus_tree::types::parts::record_in_parts;

/// The number of rows read at a time.
const PAGE: usize = 32;
/// The maximum number of records in one page of the log.
pub const LOG_LIMIT_MAX: usize = 10_000;
/// The maximum number of changes examined for one page. The page then ends early, with a cursor.
const LOOK_MAX: usize = 50_000;

/// Selects records of the operation log. A record must satisfy all given conditions. It matches if
/// any one of its changes does, and is returned with all the changes that the caller may see.
#[derive(Clone, Debug, Default)]
pub struct LogQuery {
    /// Only changes whose new or old path is this path or below it.
    pub path_prefix: Option<String>,
    /// Only changes of these kinds. An empty list selects all kinds.
    pub kinds: Vec<ChangeKind>,
    /// Only records by this actor, written as `kind:id`, and the merges of its work.
    pub actor: Option<String>,
    /// Only records made on behalf of this principal, written as `kind:id`.
    pub on_behalf_of: Option<String>,
    /// Only records made with the API key that has this public id.
    pub key_id: Option<String>,
    /// Only records made by this program.
    pub program: Option<String>,
    /// Only records of this session. An index finds them, however long the log is.
    pub session: Option<String>,
    /// Only records of the request with this id.
    pub request_id: Option<String>,
    /// Only records of this compound operation, such as `undo`, `restore` or `merge`.
    /// Administrators can also name a service, such as `keys`.
    pub operation: Option<String>,
    /// Only records after this point.
    pub since: Option<At>,
    /// Only records up to and including this point.
    pub until: Option<At>,
    /// Returns the newest records first.
    pub newest_first: bool,
    /// The maximum number of records in the page; 0 means 100.
    pub limit: usize,
    /// The `next` or `previous` cursor from a page of the same query.
    pub cursor: Option<String>,
}

/// One page of the log.
#[derive(Clone, Debug, PartialEq)]
pub struct LogPage {
    /// The records, in the requested order.
    pub records: Vec<Record>,
    /// The cursor of the next page, or `None` on the last page.
    pub next: Option<String>,
    /// The cursor of the previous page, or `None` on the first page.
    pub previous: Option<String>,
}

#[compile_once]
impl Session {
    /// Reads the operation log.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an invalid cursor, path, point or actor, and `LimitExceeded` if the
    /// limit is too large.
    pub async fn log(&self, query: LogQuery) -> Result<LogPage> {
        let limit = if query.limit == 0 { 100 } else { query.limit };
        if limit > LOG_LIMIT_MAX {
            return Err(
                Error::limit("the limit must be at most 10000 log records").with("limit", limit)
            );
        }
        let filter = Filter::new(&query)?;
        let mut rest = self.rest(&query).await?;
        let found = self.gather(&filter, &mut rest, limit).await?;
        Ok(rest.page(found))
    }

    /// Works like [`log`](Self::log), but splits a commit that is too large for one page. The
    /// commit continues on the next page as another record with the same revision.
    ///
    /// # Errors
    ///
    /// As [`log`](Self::log).
    pub async fn log_in_parts(&self, query: LogQuery) -> Result<LogPage> {
        let mut page = self.log(query).await?;
        if let [record] = &mut page.records[..]
            && let Some(next) = parts::split_off(record).first()
        {
            page.next = Some(format!("n{}.{}", record.revision, next.sequence));
        }
        Ok(page)
    }

    /// Streams every matching record, starting at the query's cursor.
    #[must_use]
    pub fn log_stream(&self, mut query: LogQuery) -> BoxStream<'static, Result<Record>> {
        let session = self.clone();
        let stream = async_stream::try_stream! {
            loop {
                let page = session.log(query.clone()).await?;
                for record in page.records {
                    yield record;
                }
                match page.next {
                    Some(next) => query.cursor = Some(next),
                    None => break,
                }
            }
        };
        stream.boxed()
    }

    async fn rest(&self, query: &LogQuery) -> Result<Remaining> {
        let after = match &query.since {
            Some(at) => self.point(at).await?,
            None => Revision::ZERO,
        };
        let until = match &query.until {
            Some(at) => self.point(at).await?,
            None => Revision(u64::MAX - 1),
        };
        let mut rest = Remaining {
            session: query.session.clone(),
            after,
            until,
            backward: query.newest_first,
            turned: false,
            goes_on: false,
            within: None,
        };
        if let Some(cursor) = &query.cursor {
            rest.go_to(parse_cursor(cursor)?);
        }
        Ok(rest)
    }

    async fn gather(
        &self,
        filter: &Filter<'_>,
        rest: &mut Remaining,
        limit: usize,
    ) -> Result<Found> {
        let mut found = Found::default();
        let (mut looked, mut bytes) = (0, 0);
        loop {
            let (rows, more) = self.log_rows(rest).await?;
            let mut rows = rows.into_iter();
            while let Some(row) = rows.next() {
                let revision = row.record.revision;
                looked += row.record.changes.len().max(1);
                if let Some(record) = self.matching(filter, row).await? {
                    let record = rest.unread(record);
                    bytes += parts::bytes(&record);
                    if bytes > PAGE_BYTES_MAX && !found.records.is_empty() {
                        found.more = true;
                        return Ok(found);
                    }
                    found.records.push(record);
                }
                rest.goes_on_after(revision);
                found.reach(revision);
                let full = found.records.len() >= limit || bytes >= PAGE_BYTES_MAX;
                if full || looked >= LOOK_MAX {
                    found.more = more || rows.len() > 0;
                    return Ok(found);
                }
            }
            self.caller.check_may_continue()?;
            if !more {
                return Ok(found);
            }
        }
    }

    /// Reads the next few candidate records, and returns whether more remain.
    async fn log_rows(&self, rest: &Remaining) -> Result<(Vec<Head>, bool)> {
        let metastore = &self.zone.metastore;
        let page = metastore.scan(rest.scan(), Freshness::Linearizable).await?;
        if rest.session.is_none() {
            let rows = page.entries.into_iter();
            let rows = rows.map(|entry| decode(&entry.key, entry.value.bytes));
            return Ok((rows.collect::<Result<_>>()?, page.more));
        }
        let revisions = page
            .entries
            .iter()
            .map(|entry| keys::last_number(&entry.key));
        let keys: Vec<_> = revisions.map(|r| keys::log(Revision(r))).collect();
        let values = metastore.get_many(&keys, Freshness::Linearizable).await?;
        // An index entry briefly outlives a record that retention has removed.
        let rows = keys.iter().zip(values);
        let rows = rows.filter_map(|(key, value)| Some(decode(key, value?.bytes)));
        Ok((rows.collect::<Result<_>>()?, page.more))
    }

    /// Returns the part of a record that the caller may see, if that part matches the filter.
    async fn matching(&self, filter: &Filter<'_>, head: Head) -> Result<Option<Record>> {
        if !filter.may_match(&head.record) {
            return Ok(None);
        }
        let Some(Whole { record, .. }) = head.whole(&*self.zone.metastore).await? else {
            return Ok(None);
        };
        if !record.service_rows.is_empty() {
            let is_told = filter.asks_for_service() && self.caller.administer().await.is_ok();
            return Ok(is_told.then_some(record));
        }
        let seen = self.visible_part(record).await?;
        Ok(seen.filter(|record| record.changes.iter().any(|one| filter.fits(one))))
    }
}

/// Reads the first row of each record in a part of the log, without checking permissions.
pub(crate) struct Heads {
    rest: Remaining,
    rows: std::vec::IntoIter<Head>,
    more: bool,
}

impl Heads {
    /// Selects the records after `after` and up to `until`, of one session if it is given.
    pub(crate) fn newest_first(session: Option<String>, after: Revision, until: Revision) -> Self {
        let rest = Remaining {
            session,
            after,
            until,
            backward: true,
            turned: false,
            goes_on: false,
            within: None,
        };
        Self {
            rest,
            rows: Vec::new().into_iter(),
            more: after < until,
        }
    }

    pub(crate) fn oldest_first(after: Revision, until: Revision) -> Self {
        let mut heads = Self::newest_first(None, after, until);
        heads.rest.backward = false;
        heads
    }

    pub(crate) async fn read(&mut self, files: &Session) -> Result<Option<Head>> {
        if self.more && self.rows.as_slice().is_empty() {
            files.caller.check_may_continue()?;
            let (rows, more) = files.log_rows(&self.rest).await?;
            if let Some(last) = rows.last() {
                self.rest.goes_on_after(last.record.revision);
            }
            (self.rows, self.more) = (rows.into_iter(), more);
        }
        Ok(self.rows.next())
    }
}

/// The records collected for one page.
#[derive(Default)]
struct Found {
    records: Vec<Record>,
    /// The revisions of the first and the last record examined.
    reached: Option<(Revision, Revision)>,
    more: bool,
}

impl Found {
    fn reach(&mut self, revision: Revision) {
        let (first, _) = self.reached.unwrap_or((revision, revision));
        self.reached = Some((first, revision));
    }
}

/// A position in the log and the direction in which to read from it.
#[derive(Clone, Copy)]
struct Cursor {
    at: Revision,
    back: bool,
    /// If set, the commit at `at` is still to be read, starting at this change.
    sequence: Option<u32>,
}

fn parse_cursor(cursor: &str) -> Result<Cursor> {
    let (back, digits) = match cursor.split_at_checked(1) {
        Some(("n", digits)) => (false, digits),
        Some(("p", digits)) => (true, digits),
        _ => (false, ""),
    };
    let place = match digits.split_once('.').filter(|_| !back) {
        Some((at, sequence)) => at.parse().and_then(|at| Ok((at, Some(sequence.parse()?)))),
        None => digits.parse().map(|at| (at, None)),
    };
    let parsed = |(at, sequence)| Cursor {
        at: Revision(at),
        back,
        sequence,
    };
    place.map(parsed).map_err(|_| {
        Error::invalid("unknown cursor; use a cursor from a page of this log query")
            .with("cursor", path::shown(cursor))
    })
}

/// The part of the log that a query has not read yet.
struct Remaining {
    session: Option<String>,
    after: Revision,
    until: Revision,
    /// Whether the scan reads the newest records first.
    backward: bool,
    /// Whether the scan runs against the requested order, to fetch the previous page.
    turned: bool,
    /// Whether there is a page in the direction that the scan came from.
    goes_on: bool,
    /// A partly read commit, and the first of its changes that is still unread.
    within: Option<(Revision, u32)>,
}

impl Remaining {
    fn go_to(&mut self, cursor: Cursor) {
        self.turned = cursor.back;
        self.backward ^= cursor.back;
        self.goes_on = true;
        self.within = cursor.sequence.map(|sequence| (cursor.at, sequence));
        self.goes_on_after(match (self.within, self.backward) {
            (None, _) => cursor.at,
            (Some(_), false) => Revision(cursor.at.0.saturating_sub(1)),
            (Some(_), true) => Revision(cursor.at.0.saturating_add(1)),
        });
    }

    fn unread(&self, mut record: Record) -> Record {
        if let Some((_, first)) = self.within.filter(|(at, _)| *at == record.revision) {
            record.changes.retain(|change| change.sequence >= first);
        }
        record
    }

    fn goes_on_after(&mut self, revision: Revision) {
        if self.backward {
            self.until = self.until.min(Revision(revision.0.saturating_sub(1)));
        } else {
            self.after = self.after.max(revision);
        }
    }

    fn scan(&self) -> Scan {
        let range = self.range();
        let scan = if self.backward {
            Scan::backward(range, PAGE)
        } else {
            Scan::forward(range, PAGE)
        };
        scan.bytes_max(HEADS_BYTES_MAX)
    }

    fn range(&self) -> KeyRange {
        let until = self.until.max(self.after);
        match &self.session {
            Some(session) => keys::session_log_between(session, self.after, until),
            None => keys::log_between(self.after, until),
        }
    }

    /// Builds the page, in the requested order and with cursors for both neighbouring pages.
    fn page(&self, mut found: Found) -> LogPage {
        let (first, last) = found.reached.unzip();
        let ahead = last.filter(|_| found.more);
        let behind = first.filter(|_| self.goes_on);
        let (next, previous) = if self.turned {
            found.records.reverse();
            (behind, ahead)
        } else {
            (ahead, behind)
        };
        LogPage {
            records: found.records,
            next: next.map(|at| format!("n{at}")),
            previous: previous.map(|at| format!("p{at}")),
        }
    }
}

/// The conditions of a query, without its position.
struct Filter<'q> {
    query: &'q LogQuery,
    prefix: Option<&'q str>,
}

impl<'q> Filter<'q> {
    fn new(query: &'q LogQuery) -> Result<Self> {
        for name in [&query.actor, &query.on_behalf_of].into_iter().flatten() {
            check_actor(name)?;
        }
        let prefix = query.path_prefix.as_deref();
        let prefix = prefix.map(path::normalize).transpose()?;
        Ok(Self { query, prefix })
    }

    /// Returns whether the commit's actor, session and other header fields match.
    fn may_match(&self, record: &Record) -> bool {
        let query = self.query;
        let pairs = [
            (&query.on_behalf_of, &record.on_behalf_of),
            (&query.key_id, &record.key_id),
            (&query.program, &record.program),
            (&query.session, &record.session),
            (&query.request_id, &record.request_id),
            (&query.operation, &record.operation),
        ];
        let actor = query.actor.as_ref();
        actor.is_none_or(|actor| *actor == record.actor || record.authors.contains(actor))
            && pairs
                .iter()
                .all(|(wanted, found)| wanted.is_none() || wanted == found)
    }

    /// Returns whether the query selects service commits: it names an operation, and no path or
    /// kind.
    fn asks_for_service(&self) -> bool {
        self.query.operation.is_some() && self.prefix.is_none() && self.query.kinds.is_empty()
    }

    fn fits(&self, change: &Change) -> bool {
        let within = |path: &str| {
            self.prefix
                .is_none_or(|prefix| path::is_within(path, prefix))
        };
        let kinds = &self.query.kinds;
        (kinds.is_empty() || kinds.contains(&change.kind))
            && (within(&change.path) || change.old_path.as_deref().is_some_and(within))
    }
}

//! Finds recorded reads by path, actor and session.

use std::collections::HashSet;

use nexus_api::{ListReads, ReadPage, RecordedRead};
use nexus_kernel::{Error, Result, Scan, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Action, check_actor};
use nexus_tree::read_log::{ReadBatch, ReadRecord, batches};

use super::{GAP, kept_since};
use crate::session::Session;
use crate::types::{At, Ino};
use crate::{keys, path, records};

const LIMIT_MAX: usize = 1_000;
/// The number of rows that are read at a time.
const PAGE: usize = 128;

/// The reads that a request selects.
struct Filter<'a> {
    request: &'a ListReads,
    /// The names of the requested path.
    names: Vec<&'a str>,
    /// The inodes on that path, each with its depth. A read is found from any of them by the remaining
    /// names, so it is found after renames, and after its file has been replaced or removed.
    anchors: Vec<(usize, u64)>,
    /// The files that the requested one has replaced, as when an editor saves.
    replaced: HashSet<u64>,
}

impl<'a> Filter<'a> {
    fn new(request: &'a ListReads, path: &'a str, chain: &[u64]) -> Self {
        Self {
            request,
            names: path::names(path).collect(),
            anchors: chain.iter().copied().enumerate().collect(),
            replaced: HashSet::new(),
        }
    }

    fn selects(&self, read: &ReadRecord) -> bool {
        let ListReads { actor, session, .. } = self.request;
        let is_theirs = (actor.as_ref().is_none_or(|it| *it == read.actor)
            || *actor == read.on_behalf_of)
            && (session.is_none() || *session == read.session);
        (is_theirs || read.action == GAP)
            && (read
                .chain
                .last()
                .is_some_and(|it| self.replaced.contains(it))
                || self.anchors.iter().any(|it| self.leads_to(*it, read)))
    }

    fn leads_to(&self, (depth, ino): (usize, u64), read: &ReadRecord) -> bool {
        let Some(then) = read.chain.iter().position(|it| *it == ino) else {
            return false;
        };
        let (mut below, is_of_a_tree) =
            (path::names(&read.path).skip(then), read.version.is_none());
        self.names
            .iter()
            .skip(depth)
            .all(|name| below.next().map_or(is_of_a_tree, |it| it == *name))
    }
}

fn to_api(read: ReadRecord) -> RecordedRead {
    RecordedRead {
        time: Timestamp(read.time),
        action: read.action,
        path: read.path,
        other_path: read.other_path,
        version: read.version,
        actor: read.actor,
        on_behalf_of: read.on_behalf_of,
        key_id: read.key_id,
        session: read.session,
        program: read.program,
    }
}

#[compile_once]
impl Session {
    /// Returns recorded reads, newest first.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` for an agent or without administrator rights, and `InvalidArgument` for a
    /// malformed request.
    pub async fn recorded_reads(&self, request: &ListReads) -> Result<ReadPage> {
        self.check_is_auditor().await?;
        let (view, path) = (
            self.view(At::Latest).await?,
            request.path.as_deref().unwrap_or("/"),
        );
        let place = self.caller.resolve(&view, path, true).await?;
        self.caller.permit_at(Action::Stat, &place).await?;
        let mut filter = Filter::new(request, &place.path, &place.chain);
        let mut next = place.found().ok().map(|it| it.ino);
        while let Some(ino) = next {
            self.caller.check_may_continue()?;
            let earlier = view.last_state(ino).await?.and_then(|it| it.follows);
            next = earlier
                .map(|it| it.ino)
                .filter(|it| filter.replaced.insert(*it));
        }
        self.find_reads(&filter).await
    }

    /// Returns the reads that this zone has recorded of a path beyond a mount point, which a split put in
    /// the place of the directory `former`.
    #[doc(hidden)]
    pub async fn reads_before_split(
        &self,
        request: &ListReads,
        point: Ino,
        former: Ino,
        rest: &str,
    ) -> Result<ReadPage> {
        self.check_is_auditor().await?;
        let (path, chain) = self.caller.place_of(point).await?;
        let mut filter = Filter::new(request, &path, &chain);
        filter.anchors.push((filter.names.len(), former.0));
        filter.names.extend(path::names(rest));
        self.find_reads(&filter).await
    }

    async fn find_reads(&self, filter: &Filter<'_>) -> Result<ReadPage> {
        let (request, limit) = (filter.request, filter.request.page_size());
        request.actor.as_deref().map_or(Ok(()), check_actor)?;
        if !(1..=LIMIT_MAX).contains(&limit) {
            return Err(Error::invalid("the limit must be between 1 and 1000").with("limit", limit));
        }
        let before = request.cursor.as_deref().map_or(Ok(i64::MAX), str::parse);
        let before = before
            .map_err(|_| Error::invalid("invalid cursor; pass the `next` of the previous page"))?;
        self.zone.reads.flush_into_reserve().await?;
        let mut page = ReadPage::default();
        for (id, rule) in self.zone.reads.rules() {
            let period = kept_since(&self.zone, &rule)..before;
            if period.is_empty() {
                continue;
            }
            let mut range = batches(id, period.start, before);
            // The batch that ends at the cursor or after it may begin before it.
            if let Some(row) = self.zone.first_row(batches(id, before, i64::MAX)).await? {
                range.end = keys::next_key(&row.key);
            }
            let (mut reads, mut more) = (Vec::new(), true);
            while more && reads.len() <= limit {
                self.caller.check_may_continue()?;
                let rows = self.zone.scan(Scan::backward(range.clone(), PAGE)).await?;
                more = rows.more;
                for row in rows.entries {
                    let mut batch: ReadBatch = records::decode(row.value.bytes)?;
                    batch
                        .reads
                        .retain(|it| period.contains(&it.time) && filter.selects(it));
                    reads.extend(batch.reads.into_iter().map(to_api));
                    range.end = row.key;
                }
                tokio::task::yield_now().await;
            }
            page.merge(ReadPage { reads, next: None }, limit);
        }
        Ok(page)
    }
}

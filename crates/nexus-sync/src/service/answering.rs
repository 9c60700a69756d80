//! Answers the requests of other sites.

use std::time::Duration;

use bytes::Bytes;
use nexus_federation::mechanisms::SiteId;
use nexus_kernel::{Error, Result};
use nexus_tree::records::{InodeRecord, encode};
use tokio::time::{Instant, timeout_at};

use super::Site;
use crate::messages::{
    FETCH_BYTES_MAX, PROBLEM_CHARS_MAX, Part, Pull, Question, Request, Response, check_path,
    decode, refused,
};
use crate::records::{FORMAT, Source};
use crate::store::Store;
use crate::zone::if_intact;

/// How long a pull waits for a change.
const WAIT: Duration = Duration::from_secs(20);
/// After a comparison, the changes that were made during it get this long to arrive. Other sites may have
/// to wait meanwhile.
const UNFINISHED_MAX: Duration = Duration::from_secs(30);
const RESTORED: &str = "has lost changes that it once had, as after a restore from a backup; they \
                        are sent again, but what was written there and never sent must be written \
                        again";

#[nexus_macros::declare_send]
impl Site {
    pub(crate) async fn answer(&self, from: SiteId, message: Bytes) -> Result<Bytes> {
        let request: Request = decode(message)?;
        let question = request
            .question
            .filter(|_| request.format == FORMAT)
            .ok_or_else(|| {
                Error::unsupported(
                    "the sites run incompatible versions of Nexus; upgrade the older one",
                )
            })?;
        if matches!(question, Question::Pull(_)) {
            self.agree_on_units(from, request.knows_units).await?;
        }
        let mut response = Response::default();
        match question {
            Question::Pull(pull) => {
                response = self.updates(from, pull).await?;
                self.flush().await?;
            }
            Question::More(vector) => {
                let mut cursor = self.other(from, |it| it.ahead.clone());
                let mut engine = self.engine.lock().await;
                response = engine.offer(&vector, &mut cursor).await?;
                response.erasures = Some(self.erasures().await?);
                drop(engine);
                self.other(from, |it| it.ahead = cursor);
                self.flush().await?;
            }
            Question::Rows(rows) => {
                let mut engine = self.scan().await;
                response = engine.rows_after(&rows.vector, &rows.after).await?;
                response.erasures = Some(self.erasures().await?);
                drop(engine);
                self.flush().await?;
            }
            Question::Rules(rules) => {
                self.take_rules(from, rules).await?;
                response.rules = Some(self.rules_for(from));
            }
            Question::Fetch(fetch) => response.parts = self.parts(fetch.parts).await?,
            Question::Layout(source) => {
                if let Some(record) = self.content(&source).await? {
                    response.layout = if_intact(self.store.tree.content.layout(&record).await)?;
                }
            }
        }
        Ok(encode(&response))
    }

    /// Starts units once all sites know them. From then on, a site that does not is refused.
    async fn agree_on_units(&self, from: SiteId, knows_units: bool) -> Result<()> {
        self.other(from, |it| it.knows_units = knows_units);
        let has_units = self.engine.lock().await.has_units();
        if has_units && !knows_units {
            return Err(Error::unsupported(
                "the other sites synchronise repositories and databases as units, which this version \
                 of Nexus cannot; upgrade this site",
            ));
        } else if !has_units && knows_units {
            let sites = self.other_sites().await?;
            if sites
                .iter()
                .all(|site| self.other(site.id, |it| it.knows_units))
            {
                self.scan().await.start_units().await?;
            }
        }
        Ok(())
    }

    async fn updates(&self, from: SiteId, pull: Pull) -> Result<Response> {
        self.other(from, |other| {
            if !pull.vector.covers_all(&other.acknowledged) {
                other.notice = Some((RESTORED, Instant::now()));
            }
            (other.acknowledged, other.vector) = (pull.vector.clone(), Some(pull.vector.clone()));
            other.reported = pull
                .problem
                .as_ref()
                .map(|it| it.chars().take(PROBLEM_CHARS_MAX).collect());
            other.skew = pull.time.saturating_sub(self.store.now());
        });
        let (deadline, mut changes) = (Instant::now() + WAIT, self.vector.subscribe());
        loop {
            let mut engine = match pull.waits {
                true => self.engine.lock().await,
                false => self.scan().await,
            };
            // The newest vector keeps the site's own changes from being sent back to it.
            let (vector, mut cursor) = self.other(from, |it| {
                (it.vector.clone().unwrap_or_default(), it.cursor.clone())
            });
            let is_stuck = self
                .receiving
                .try_lock()
                .is_ok_and(|since| since.is_none_or(|it| it.elapsed() > UNFINISHED_MAX));
            if is_stuck && engine.check_ready_for(&vector).is_err() {
                engine.adopt_unfinished().await?;
            }
            let mut page = engine.offer(&vector, &mut cursor).await?;
            page.erasures = Some(self.erasures().await?);
            self.other(from, |it| (it.ahead, it.cursor) = (cursor.clone(), cursor));
            drop(engine);
            let has_news = page.horizon.is_some() || !page.updates.is_empty();
            if has_news || !pull.waits || timeout_at(deadline, changes.changed()).await.is_err() {
                return Ok(page);
            }
        }
    }

    async fn parts(&self, parts: Vec<Part>) -> Result<Vec<Bytes>> {
        let (mut all, mut total) = (Vec::new(), 0_u64);
        for Part {
            source,
            offset,
            length,
        } in parts
        {
            total = total.saturating_add(length);
            if total > FETCH_BYTES_MAX || offset.saturating_add(length) > source.size {
                return Err(refused("a request for too many bytes"));
            }
            let (store, range) = (&self.store.tree.content, offset..offset + length);
            let read = match self.content(&source).await? {
                Some(record) => if_intact(store.bytes(&record, range).await)?,
                None => None,
            };
            all.push(read.unwrap_or_default());
        }
        Ok(all)
    }

    async fn content(&self, source: &Source) -> Result<Option<InodeRecord>> {
        check_path(&source.path)?;
        if let Some(record) = self.store.find(source).await? {
            return Ok(Some(record));
        }
        // An erasure empties the copies of a file in forks, and logs nothing about them.
        self.engine.lock().await.refresh(&source.path).await?;
        Ok(None)
    }
}

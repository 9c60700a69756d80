//! Notices that a zone's history was replaced, as by an older copy of the node's data folder. The
//! node then uses revision numbers again, so only the time of a commit tells the histories apart.

use nexus_client::{At, LeftOut, LogQuery, Result, Revision, TreeDiffQuery};

use super::state::Landmark;
use super::{Folder, is_fatal};

/// What has become of a zone's history up to the stored revision.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Past {
    Same,
    /// It has commits that the folder has not seen.
    Longer,
    /// It lacks a commit that the folder has seen.
    Lost,
}

/// Roles and retention can withhold the past, which says nothing about whether it was replaced.
fn if_shown<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(error) if !is_fatal(&error) => Ok(None),
        other => other.map(Some),
    }
}

impl Folder {
    /// Returns the last commit in a zone's part of the directory, if one page of the log shows it.
    pub(super) async fn landmark(&self, zone: &str, until: u64) -> Result<Option<Landmark>> {
        let query = LogQuery {
            path_prefix: Some(self.on_node(zone)),
            until: Some(At::revision(Revision(until))),
            newest_first: true,
            limit: 1,
            ..LogQuery::default()
        };
        // The zones that an answer leaves out are asked on their own.
        let client = self.client.clone().noting_left_out(LeftOut::default());
        let page = if_shown(client.log(query).await)?;
        let record = page.and_then(|it| it.records.into_iter().next());
        Ok(record.map(|it| Landmark {
            revision: it.revision.0,
            time: it.time.0,
        }))
    }

    pub(super) async fn past(&self, zone: &str, stored: u64) -> Result<Past> {
        // The node replaces the fork of a proposal at times.
        if !self.state.proposal.is_empty() {
            return Ok(Past::Same);
        }
        let known = self.state.landmarks.get(zone).copied();
        let found = self.landmark(zone, stored).await?;
        if let Some(known) = known
            && found != Some(known)
            && self.is_lost(zone, known).await?
        {
            return Ok(Past::Lost);
        }
        let revision = |landmark: Option<Landmark>| landmark.map(|it| it.revision);
        Ok(match revision(found) > revision(known) {
            true => Past::Longer,
            false => Past::Same,
        })
    }

    async fn is_lost(&self, zone: &str, known: Landmark) -> Result<bool> {
        let found = self.landmark(zone, known.revision).await?;
        if let Some(found) = found.filter(|it| it.revision == known.revision) {
            return Ok(found.time != known.time);
        }
        // The commit may only be hidden. In that case, the zone had reached its revision at its time.
        let time = jiff::Timestamp::from_nanosecond(known.time.into())
            .expect("64 bits of nanoseconds are a valid time");
        let query = TreeDiffQuery {
            path: self.on_node(zone),
            from: At::from(time.to_string()),
            limit: 1,
            ..TreeDiffQuery::default()
        };
        let client = self.client.clone().noting_left_out(LeftOut::default());
        let page = if_shown(client.diff_tree(query).await)?;
        Ok(page.is_some_and(|it| it.from.0 < known.revision))
    }
}

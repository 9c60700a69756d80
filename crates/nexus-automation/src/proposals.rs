//! Converts the commit of a proposal's review into the event that one subscriber receives.

use std::collections::BTreeSet;

use nexus_api::path::shown;
use nexus_dispatch::crossing::is_inaccessible;
use nexus_fs::{Record, Session};
use nexus_kernel::Result;
use nexus_service_api::reviews::{ProposalEvent, ProposedPath, REVIEWS};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::context::{ZoneContext, decode, rfc3339};
use crate::event::{Kinds, PROPOSAL_DECIDED, PROPOSAL_WAITING};
use crate::tree::Question;

/// The number of paths that an event lists.
const PATHS_MAX: usize = 100;

/// The proposals that a webhook, an exporter or a workflow wants to hear of.
pub(crate) struct Interest<'a> {
    pub kinds: &'a Kinds,
    pub actor: Option<&'a str>,
    pub selects: &'a (dyn Fn(&ProposedPath) -> bool + Sync),
}

#[derive(Deserialize)]
struct Row {
    event: ProposalEvent,
    #[serde(default)]
    is_silent: bool,
}

impl Interest<'_> {
    /// Returns the event of a commit, if it concerns a selected path that the caller of `files` may
    /// read.
    pub(crate) async fn event(
        &self,
        context: &ZoneContext,
        files: &Session,
        record: &Record,
    ) -> Result<Option<Value>> {
        let Some((id, event)) = stored(context, record).await? else {
            return Ok(None);
        };
        let (kind, actor, verdict) = match &event.decision {
            Some((reviewer, verdict)) => (PROPOSAL_DECIDED, reviewer, Some(verdict)),
            None => (PROPOSAL_WAITING, &event.author, None),
        };
        if !self.kinds.proposals.contains(&kind) || self.actor.is_some_and(|it| it != actor) {
            return Ok(None);
        }
        let earlier = self.visible(context, files, &event.announced).await;
        if !earlier.is_empty() {
            return Ok(None);
        }
        let paths = self.visible(context, files, &event.paths).await;
        Ok(paths.first().map(|path| {
            json!({
                "kind": kind,
                "path": path,
                "paths": paths,
                "revision": record.revision.0,
                "time": rfc3339(record.time.0),
                "actor": actor,
                "proposal": {
                    "id": id,
                    "author": event.author,
                    "delegator": event.delegator,
                    "title": event.title,
                    "state": event.state,
                    "verdict": verdict,
                },
            })
        }))
    }

    async fn visible(
        &self,
        context: &ZoneContext,
        files: &Session,
        all: &[ProposedPath],
    ) -> Vec<String> {
        let selected = all.iter().filter(|it| (self.selects)(it));
        let selected: BTreeSet<String> = selected.map(|it| it.existing.clone()).collect();
        let mut visible = Vec::new();
        for path in selected {
            match context.ask(files, &path, Question::MayRead).await {
                Ok(_) => visible.push(path),
                Err(why) if is_inaccessible(&why) => {}
                // A mounted zone that is down must not hold up all other events.
                Err(why) => {
                    let path = shown(&path);
                    tracing::warn!(%why, %path, "cannot check a path for the event of a proposal");
                }
            }
            if visible.len() == PATHS_MAX {
                break;
            }
        }
        visible
    }
}

/// Returns the proposal's id and the event that a commit stored, unless it has been erased since.
async fn stored(context: &ZoneContext, record: &Record) -> Result<Option<(String, ProposalEvent)>> {
    let written = record.service_rows.iter().find(|row| !row.removed);
    let Some((row, rows)) = written.zip(context.zone.settings().rows(REVIEWS)) else {
        return Ok(None);
    };
    match rows.get_at(&row.name, record.revision).await? {
        Some(found) if found.revision == record.revision => {
            let Row { event, is_silent } = decode::<Row>(&found.value)?;
            Ok((!is_silent).then(|| (row.name.clone(), event)))
        }
        _ => Ok(None),
    }
}

//! Recalls the global memories of mounted zones together with a zone's own memories.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use nexus_api::{
    At, Memory, MemoryScope, MemoryState, Recall, Recollection, Remember, RememberOutcome,
    Remembered, ask,
};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_ranking::{Query, tokens};
use nexus_service_api::Context;

use super::Router;
use super::merging::{ZONES_AT_ONCE, is_closed};
use crate::mounts::space::Point;

/// How long a mounted zone may take, in addition to the time that the caller waits for indexes. A
/// zone waits up to ten seconds for its first index.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// The number of quoted memories in a new text that are looked up.
const CITED_MAX: usize = 100;

#[compile_once]
impl Router {
    pub(super) async fn recall(&self, caller: &Caller, request: Recall) -> Result<Recollection> {
        let (who, now) = (&caller.context, At::latest());
        let directory = request.directory.as_deref().unwrap_or("/");
        let mut points = Vec::new();
        if request.state == MemoryState::Active
            && matches!(
                request.scope,
                MemoryScope::Mine | MemoryScope::Global | MemoryScope::All
            )
        {
            if let Some((point, rest)) = self.mount_on(who, directory, true).await? {
                let mut found = recall_beyond(who, &point, &rest, request.clone()).await?;
                merge(&mut found, Vec::new(), &request);
                return Ok(found);
            }
            points = self.below(who, directory, &now).await?.1;
        }
        let own = self
            .space
            .own()
            .dispatch(caller, AnyRequest::new(request.clone()));
        let mut own: Recollection = own.await?.into_inner();
        let asked = Vec::from_iter(
            points
                .iter()
                .map(|point| recall_beyond(who, point, "/", request.clone()).boxed()),
        );
        let answers: Vec<_> = stream::iter(asked).buffered(ZONES_AT_ONCE).collect().await;
        let mut others = Vec::new();
        for (point, answer) in points.iter().zip(answers) {
            let why = match answer {
                Ok(mut found) => {
                    found.missing.retain(|note| !own.missing.contains(note));
                    own.missing.extend(
                        found
                            .missing
                            .iter()
                            .map(|note| format!("{}: {note}", point.path)),
                    );
                    own.left_out = own.left_out.saturating_add(found.left_out);
                    others.extend((!found.memories.is_empty()).then_some(found.memories));
                    continue;
                }
                Err(error) if error.kind() == Kind::Unauthenticated => return Err(error),
                Err(error) if !is_closed(&error) => error.message().to_owned(),
                Err(error) if error.fact("operation").is_some() => {
                    "its node runs an earlier version of Nexus".to_owned()
                }
                Err(_) => continue,
            };
            own.missing.push(format!(
                "the global memories in {} were not recalled: {why}",
                point.path
            ));
        }
        if !others.is_empty() {
            merge(&mut own, others, &request);
        }
        Ok(own)
    }

    /// Drops the lines that only quote a mounted zone's memory, as a zone does for its own memories.
    pub(super) async fn remember(
        &self,
        caller: &Caller,
        mut request: Remember,
    ) -> Result<Remembered> {
        let (mut rest, mut recalled, mut lookups) = (String::new(), None, 0);
        for line in request.text.split_inclusive('\n') {
            let cited = line
                .trim_end()
                .strip_suffix(']')
                .and_then(|it| it.rsplit_once(" [/"));
            if let Some((said, path)) = cited.filter(|_| lookups < CITED_MAX) {
                lookups += 1;
                if let Some(memory) = self.quoted(&caller.context, said, format!("/{path}")).await {
                    recalled = Some(memory);
                    continue;
                }
            }
            rest += line;
        }
        if let Some(memory) = recalled.filter(|_| Query::new(&rest).is_none()) {
            return Ok(Remembered {
                memory,
                outcome: RememberOutcome::Recalled,
            });
        }
        request.text = rest;
        self.in_one_zone(caller, request).await
    }

    /// Returns the mounted memory at `path` if it has this text. If its zone does not answer, the text
    /// counts as new, so that nothing is lost.
    async fn quoted(&self, who: &Context, said: &str, path: String) -> Option<Memory> {
        let (point, rest) = self.mount_on(who, &path, true).await.ok()??;
        let query = said.strip_suffix(" […]").map(str::to_owned);
        let request = ask!(Recall {
            query,
            limit: Some(1)
        });
        let memory = recall_beyond(who, &point, &rest, request)
            .await
            .ok()?
            .memories
            .pop()?;
        let forms = [
            said,
            said.trim_start_matches("- "),
            said.trim_start_matches("* "),
        ];
        forms
            .iter()
            .any(|it| Memory::cite(it, &path) == memory.cited())
            .then_some(memory)
    }
}

/// Recalls the global memories in a directory below a mount point.
#[compile_once]
async fn recall_beyond(
    who: &Context,
    point: &Point,
    directory: &str,
    mut request: Recall,
) -> Result<Recollection> {
    (request.scope, request.directory) = (MemoryScope::Global, Some(directory.to_owned()));
    let within = ANSWER_WITHIN + Duration::from_millis(request.wait_ms.unwrap_or(0));
    let answer = tokio::time::timeout(within, point.call(who, request)).await;
    let mut found = answer
        .map_err(|_| Error::unavailable("the mounted zone did not answer in time; try again"))??;
    for memory in &mut found.memories {
        memory.mount = Some(point.path.clone());
    }
    Ok(found)
}

/// Adds the memories of other zones to `own`, within the request's limit and token budget.
///
/// The scores of different zones are not comparable. Memories with more of the query's words
/// therefore come first, but each zone's own order is kept.
fn merge(own: &mut Recollection, others: Vec<Vec<Memory>>, request: &Recall) {
    let query = request.query.as_deref().and_then(Query::new);
    let limit = request.limit.unwrap_or(Recall::LIMIT_DEFAULT);
    let (mut all, mut seen) = (Vec::new(), HashSet::new());
    for mut memories in [std::mem::take(&mut own.memories)]
        .into_iter()
        .chain(others)
    {
        memories.truncate(limit);
        // Several mounts can lead to the same memory.
        memories.retain(|it| seen.insert((it.valid_from, it.text.clone())) || it.mount.is_none());
        let mut words = 0;
        for (rank, memory) in memories.into_iter().enumerate().rev() {
            words = query
                .as_ref()
                .map_or(0, |query| query.found_in(&[&memory.text]).len())
                .max(words);
            all.push(((Reverse(words), rank), memory));
        }
    }
    all.sort_by_key(|(order, _)| *order);
    if query.is_none() {
        all.sort_by_key(|(_, memory)| Reverse((memory.pinned, memory.valid_from)));
    }
    let (budget, mut spent) = (request.tokens.unwrap_or(Recall::TOKENS_DEFAULT), 0);
    for (rank, (_, mut memory)) in (1_u32..).zip(all).take(limit) {
        memory.score = memory.score.map(|_| 1.0 / f64::from(rank));
        match spent + tokens(&memory.cited()) {
            more if more <= budget => {
                spent = more;
                own.memories.push(memory);
            }
            _ => own.left_out = own.left_out.saturating_add(1),
        }
    }
    own.tokens = spent as u32;
}

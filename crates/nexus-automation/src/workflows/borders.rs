//! Keeps the steps of a workflow from starting to act in a zone of another owner.

use std::time::Duration;

use nexus_api::ZONE_MOUNT;
use nexus_fs::{At, is_within};
use nexus_kernel::{Error, Kind, Result};

use super::actions::{Attempt, WAITS_MAX};
use crate::mounts::{Scope, Survey};

fn not_crossed(border: String) -> Error {
    Error::denied(
        "the workflow did not cross this mount when it was enabled; enable it again to let it cross",
    )
    .with(ZONE_MOUNT, border)
}

impl Attempt<'_> {
    /// Returns whether a path leads through a mount. Fails at a border if an earlier release enabled the
    /// workflow, or if the workflow's own file has come to be beyond that border.
    pub(super) async fn crosses(&self, path: &str) -> Result<bool> {
        let (context, own) = (self.context, &self.workflow.path);
        if !context.has_mounts() {
            return Ok(false);
        }
        let Some((point, rest)) = self.files.mount_on(path, At::Latest, true).await? else {
            return Ok(false);
        };
        let Some((runner, _)) = self.recorded else {
            return Ok(true);
        };
        let how = runner.catalog.rows.get(own);
        let known = how.as_ref().and_then(|how| how.borders.as_ref());
        if known.is_some() && !is_within(own, &point.path) {
            return Ok(true);
        }
        let resolved = format!("{}{}", point.path, rest.trim_end_matches('/'));
        for border in self.survey(Scope::at(&resolved)?).await?.named {
            if known.is_none_or(|known| is_within(own, &border) && !known.contains(&border)) {
                return Err(not_crossed(border));
            }
        }
        Ok(true)
    }

    /// Fails if an earlier release enabled the workflow, and a directory contains a border.
    pub(super) async fn check_below(&self, path: &str) -> Result<()> {
        let how = self.recorded()?.0.catalog.rows.get(&self.workflow.path);
        if how.is_some_and(|how| how.borders.is_some()) {
            return Ok(());
        }
        let border = self.survey(Scope::below(path)?).await?.borders.pop();
        border.map_or(Ok(()), |border| Err(not_crossed(border)))
    }

    async fn survey(&self, scope: Scope) -> Result<Survey> {
        let tree = self.context.client(&self.files)?;
        let mut waits = 0..WAITS_MAX;
        loop {
            let survey = scope.survey(&tree).await;
            match survey.problem {
                None => return Ok(survey),
                Some(why) if why.kind() == Kind::Unavailable && waits.next().is_some() => {}
                Some(why) => return Err(why),
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}

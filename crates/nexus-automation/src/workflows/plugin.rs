//! The `plugin` step, which calls a plugin and then commits the plugin's changes.

use futures::FutureExt;
use nexus_api::ask;
use nexus_dispatch::AnyRequest;
use nexus_fs::{BatchStep, WriteOptions};
use nexus_kernel::{Durability, Error, Result};
use serde_json::{Value, json};

use super::actions::Attempt;
use super::fingerprints::unchanged;
use super::{sources, step};
use crate::plugins::Change;

impl Attempt<'_> {
    pub(super) async fn plugin(&self, step: &step::Plugin) -> Result<Value> {
        let plugins = &self.recorded()?.0.plugins;
        let plugin = plugins
            .with_step(&self.files, &step.name, &step.step)
            .await?;
        let input = self.scope.fill(&json!(step.with))?;
        let approved = self.check_approved("/").await?;
        let performing = plugin.step(&self.files, &self.workflow.directory, &step.step, &input);
        let (result, effects) = performing.await?;
        let result = result.map_err(|why| sources::with_paths(&why, &effects.read))?;
        self.check_untouched(&approved).await?;
        let changes = effects.changes();
        let paths = Vec::from_iter(changes.iter().map(|change| &change.path));
        let output = json!({ "result": result, "read": effects.read, "changed": paths });
        if changes.is_empty() {
            return Ok(output);
        }
        for path in &paths {
            if Box::pin(self.prepare_write(path)).await?.is_some() {
                let why = "a plugin cannot change a file after its approval; let the plugin run before \
                           the approval, or write to another path";
                return Err(Error::denied(why).with("path", path));
            }
        }
        let files = self.finishing(&output)?;
        let steps = changes.iter().map(in_this_zone).collect::<Result<_>>()?;
        let here = files.batch(steps, Durability::Sync);
        let here = here.map(|changed| Ok(changed?.swap_remove(0))).boxed();
        let request = || AnyRequest::new(Change::batch(&changes));
        self.change(&paths, here, &request).await?;
        Ok(output)
    }
}

fn in_this_zone(change: &Change) -> Result<BatchStep> {
    let (path, (precondition, _)) = (change.path.clone(), unchanged(change.seen.as_ref())?);
    Ok(match change.content.clone() {
        Some(content) => BatchStep::Write {
            path,
            content,
            options: ask!(WriteOptions {
                parents: true,
                precondition
            }),
        },
        None => BatchStep::Remove {
            path,
            recursive: false,
            if_match: change.etag().map(str::parse).transpose()?,
        },
    })
}

//! Keeps a split from stranding the work in earlier forks, which cannot be merged into the new zone.

use std::collections::BTreeSet;

use nexus_api::proposal_paths;
use nexus_fs::Ino;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use crate::records::SplitKind;
use crate::site::Site;

/// The maximum number of forks that a message names.
const NAMED_MAX: usize = 20;

/// Refuses to make a subzone of a directory that a fork or a run is working on. Otherwise returns a
/// warning about its forks, if it has any.
#[compile_once]
pub(super) async fn check(site: &Site, top: Ino, kind: SplitKind) -> Result<Option<String>> {
    if kind != SplitKind::Subzone {
        return Ok(None);
    }
    let files = site.state.files(&Context::system());
    let (mut runs, mut changed, mut idle) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let (mut proposals, mut unaffected) = (BTreeSet::new(), BTreeSet::new());
    for (root, has_changes) in files.forks_reaching(top).await? {
        let fork = site.whole_fork(root).await?;
        if let Some(id) = fork.as_ref().and_then(|it| proposal_at(&it.0)) {
            match has_changes {
                true => proposals.insert(id.to_owned()),
                false => unaffected.insert(id.to_owned()),
            };
            continue;
        }
        match fork {
            Some((path, true)) => runs.insert(path),
            Some((path, _)) if has_changes => changed.insert(path),
            Some((path, _)) => idle.insert(path),
            None => false,
        };
    }
    let ids = runs.iter().filter_map(|path| proposal_paths::id_of(path));
    proposals.extend(ids.map(str::to_owned));
    runs.retain(|path| !proposal_paths::contains(path));
    let advice = [
        named(
            "have these proposals, which change it, accepted or rejected with `nexus proposals`",
            &proposals,
        ),
        named(
            "merge these forks with `nexus merge`, or remove them with `nexus rm -r`",
            &changed,
        ),
        named(
            "have these runs kept and dropped with `nexus run keep` and `nexus run drop`, or remove \
             abandoned ones with `nexus rm -r`",
            &runs,
        ),
    ];
    let advice: Vec<String> = advice.into_iter().flatten().collect();
    if advice.is_empty() {
        let warning = "later changes in these forks cannot be merged into the new zone, so replace them \
                       with new forks";
        let reading = "these open proposals can only read the new zone, so give new keys to their agents \
                       if they must change it";
        let warnings = [named(warning, &idle), named(reading, &unaffected)];
        return Ok(warnings
            .into_iter()
            .flatten()
            .reduce(|one, other| format!("{one}; {other}")));
    }
    Err(Error::conflict(format!(
        "the directory was not split, because the work in its forks could not be merged afterwards; \
         first {}",
        advice.join("; and ")
    )))
}

/// Returns the id of the proposal whose fork has this path in the tree.
fn proposal_at(path: &str) -> Option<&str> {
    proposal_paths::id_of(&path[path.rfind('/')?..])
}

fn named(text: &str, forks: &BTreeSet<String>) -> Option<String> {
    let first: Vec<&str> = forks.iter().take(NAMED_MAX).map(String::as_str).collect();
    let more = if forks.len() > NAMED_MAX {
        " and others"
    } else {
        ""
    };
    (!first.is_empty()).then(|| format!("{text}: {}{more}", first.join(", ")))
}

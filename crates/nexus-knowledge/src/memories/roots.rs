//! The directories whose files count as memories.

use nexus_api::path::{below, is_within, join};
use nexus_api::personal::Placement;
use nexus_kernel::{Error, Result};
use nexus_service_api::{Principal, Service, ServiceRows};
use serde_json::Value;

use super::{COMMON, DIRECTORIES_MAX, NAME};

/// The service in whose one row the sharing service keeps the tree around a subzone.
pub(crate) const SURROUNDINGS: Service = Service {
    name: "placement",
    secret: false,
};

/// The root directories whose files count as memories for one caller. Its methods take and return
/// paths of the zone.
#[derive(Clone)]
pub(crate) struct Roots {
    pub placement: Placement,
    /// Their paths in the tree, sorted. A root may be above a subzone.
    pub in_tree: Vec<String>,
}

impl Roots {
    /// Returns the roots of a caller, or else those that all users of the tree have.
    pub(super) async fn of(
        who: Option<&Principal>,
        registered: &dyn ServiceRows,
        surroundings: &dyn ServiceRows,
    ) -> Result<Self> {
        let (placement, mut in_tree) = match who {
            Some(who) if !who.placement().is_subzone() => (Placement::default(), Vec::new()),
            _ => inherited(surroundings).await?,
        };
        let rows = registered.list(None, DIRECTORIES_MAX).await?;
        in_tree.extend(
            rows.iter()
                .map(|row| placement.in_tree(&row.name).into_owned()),
        );
        in_tree.extend(who.map(|who| who.at_home(NAME)));
        in_tree.push(COMMON.to_owned());
        in_tree.sort();
        in_tree.dedup();
        Ok(Self { placement, in_tree })
    }

    /// Returns `path` relative to the innermost root that contains it.
    pub(super) fn within(&self, path: &str) -> Option<String> {
        let path = self.placement.in_tree(path);
        let rests = self.in_tree.iter().filter_map(|root| below(&path, root));
        rests.min_by_key(|rest| rest.len()).map(str::to_owned)
    }

    /// Returns the paths in `directory` below which there can be memories, or only global ones.
    pub(super) fn parts_of(&self, directory: &str, only_global: bool) -> Vec<String> {
        let overlap = |root: &String| {
            let root = if only_global {
                join(root, "global")
            } else {
                root.clone()
            };
            match self.placement.part_of(&root)? {
                part if is_within(directory, part) => Some(directory.to_owned()),
                part => below(part, directory).map(|_| part.to_owned()),
            }
        };
        let mut parts = Vec::from_iter(self.in_tree.iter().filter_map(overlap));
        parts.dedup();
        parts
    }

    pub(super) fn check(&self, path: &str) -> Result<String> {
        self.within(path).ok_or_else(|| {
            Error::invalid(
                "this path is not in a memory directory; use a path below /memories, or ask \
                 an administrator to register its directory",
            )
            .with("path", path.escape_debug())
        })
    }
}

async fn inherited(surroundings: &dyn ServiceRows) -> Result<(Placement, Vec<String>)> {
    let Some(row) = surroundings.list(None, 1).await?.pop() else {
        return Ok(Default::default());
    };
    let read = serde_json::from_slice::<Value>(&row.value).and_then(|row| {
        serde_json::from_value(serde_json::json!([row["placement"], row["registered"]]))
    });
    read.map_err(|why| {
        Error::corrupt(
            "a subzone's record of its place cannot be read; run the version that wrote it",
        )
        .because(why)
    })
}

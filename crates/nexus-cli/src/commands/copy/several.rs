//! Works out the destinations when `nexus cp` is given several sources.

use std::collections::HashSet;

use nexus_client::{Client, Error, Result};

use super::refuse_at;
use crate::commands::names::is_directory;
use crate::location::{Location, join};
use crate::os::LocalNames;

/// Returns the destination of each source: its own name inside `directory`, which must exist.
pub(super) async fn places(
    client: &Client,
    sources: &[&Location],
    directory: &Location,
) -> Result<Vec<Location>> {
    let is_there = match directory {
        Location::Remote { path, .. } => {
            path.point
                .as_deref()
                .map_or(Ok(()), |point| refuse_at(&point.into()))?;
            is_directory(client, path.as_str()).await?
        }
        Location::Local(folder) => folder.is_dir(),
        Location::Standard => false,
    };
    if !is_there {
        return Err(Error::wrong_type(
            "with several sources, the last path must be an existing directory; create it \
             first",
        ));
    }
    let (mut names, mut local) = (HashSet::new(), LocalNames::new());
    let place = |source: &&Location| {
        let name = match source {
            Location::Remote { path, .. } => path.path.name(),
            Location::Local(path) => path.file_name().and_then(|name| name.to_str()),
            Location::Standard => None,
        };
        let name = name.filter(|name| names.insert((*name).to_owned()));
        let name = name.ok_or_else(|| {
            Error::invalid(
                "with several sources, each must have a distinct UTF-8 name; copy them one at \
                 a time",
            )
        })?;
        Ok(match directory {
            Location::Remote { path, .. } => {
                let Ok(path) = join(path.as_str(), name).parse();
                let directory = false;
                Location::Remote { path, directory }
            }
            Location::Local(folder) => {
                local.admit(name)?;
                Location::Local(folder.join(name))
            }
            Location::Standard => Location::Standard,
        })
    };
    sources.iter().map(place).collect()
}

//! Lists the directories of the view. The offset of an entry is the hash of its name, so a reader
//! needs no state and misses nothing when entries are added or removed.

use std::ffi::{OsStr, OsString};
use std::sync::Arc;
use std::time::Duration;

use fuser::{Errno, FileAttr};

use super::attributes::number_of;
use super::nodes::Ino;
use super::{Done, RequiredAccess, Stop, View};
use crate::paths::parent;

/// Names sorted by offset. The offsets start after those of `.` and `..`.
pub(super) type Listing = Arc<[(u64, OsString)]>;

impl View {
    /// Passes the entries after an offset to `add`, until `add` reports that an entry did not fit.
    pub(super) fn list(
        &mut self,
        directory: Ino,
        after: u64,
        add: &mut impl FnMut(u64, &OsStr, &FileAttr, Duration) -> bool,
    ) -> Done<()> {
        let (own, lasts) = self.get_attributes(directory)?;
        let path = self.nodes.get(directory)?.path();
        self.permit(&path, RequiredAccess::Read)?;
        if after == 0 || !self.listings.contains_key(&directory) {
            self.watch(directory)?;
            let names = self.names(&path)?.into_iter();
            let mut listing: Vec<_> = names.map(|name| (number_of(&name) + 3, name)).collect();
            listing.sort_unstable();
            self.listings.insert(directory, listing.into());
        }
        let above = FileAttr {
            ino: self.nodes.at(parent(&path)).unwrap_or(directory),
            ..own
        };
        for (place, name, attributes) in [(1, ".", own), (2, "..", above)] {
            if place > after && add(place, name.as_ref(), &attributes, lasts) {
                return Ok(());
            }
        }
        let listing = Arc::clone(&self.listings[&directory]);
        let rest = &listing[listing.partition_point(|(place, _)| *place <= after)..];
        if rest.is_empty() {
            self.listings.remove(&directory);
        }
        for (place, name) in rest {
            let (attributes, lasts) = match self.look_up(directory, name) {
                Ok((Some(attributes), lasts)) => (attributes, lasts),
                Ok((None, _)) => continue,
                // Skip another user's mount or a disconnected one, so that the other entries are
                // still listed.
                Err(Stop::Failed(Errno::EACCES | Errno::ENOTCONN | Errno::ESTALE)) => continue,
                Err(stop) => return Err(stop),
            };
            if add(*place, name, &attributes, lasts) {
                self.forget(attributes.ino, 1);
                break;
            }
        }
        Ok(())
    }
}

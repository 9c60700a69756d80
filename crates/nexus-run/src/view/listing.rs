//! Lists the directories of the view. The offset of an entry is the hash of its name, so a reader
//! needs no state and misses nothing when entries are added or removed.

use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::fs::DirEntry;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fuser::{Errno, FileAttr};

use super::attributes::number_of;
use super::nodes::Ino;
use super::{Done, RequiredAccess, Stop, View, VisibleEntry};
use crate::files::real;
use crate::paths::parent;

/// Names sorted by offset. The offsets start after those of `.` and `..`.
pub(super) type Listing = Arc<[(u64, OsString, Option<DirEntry>)]>;

/// A listing holds a descriptor, and a reader may never finish it.
const LISTINGS_MAX: usize = 64;

impl View {
    /// Returns the visible names in a directory, unsorted, with the entries of those that are not staged.
    pub(super) fn entries(
        &self,
        directory: &Path,
    ) -> io::Result<Vec<(OsString, Option<DirEntry>)>> {
        let staged: HashSet<_> = self.run.state.stage.children(directory).collect();
        let real = if self.shows_real(directory) {
            real::entries(directory)?
        } else {
            Vec::new()
        };
        let real = real
            .into_iter()
            .map(|entry| (entry.file_name(), Some(entry)));
        let mut entries: Vec<_> = real
            .filter(|(name, _)| !staged.contains(name.as_os_str()))
            .collect();
        for name in staged {
            entries.extend(
                self.at(&directory.join(name))?
                    .map(|_| (name.to_owned(), None)),
            );
        }
        let above = Some(self.verdict(directory));
        entries.retain(|(name, real)| {
            let path = directory.join(name);
            !(self.is_hidden(&path, above) || real.is_some() && self.is_pinned(&path))
        });
        Ok(entries)
    }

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
            let entries = self.entries(&path)?.into_iter();
            let mut listing: Vec<_> = entries
                .map(|(name, real)| (number_of(&name) + 3, name, real))
                .collect();
            listing.sort_unstable_by_key(|(place, ..)| *place);
            if self.listings.len() >= LISTINGS_MAX {
                self.listings.clear();
            }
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
        let rest = &listing[listing.partition_point(|(place, ..)| *place <= after)..];
        if rest.is_empty() {
            self.listings.remove(&directory);
        }
        let lasts = self.watch(directory)?;
        for (place, name, real) in rest {
            let child = path.join(name);
            // Real entries are found through the open directory, which is much faster than by their paths.
            let real = real
                .as_ref()
                .filter(|_| self.run.state.stage.get(&child).is_none() && !self.is_pinned(&child));
            let found = match real.map(DirEntry::metadata) {
                Some(Ok(found)) => self.hold(&child, &VisibleEntry::Real(found), lasts),
                _ => self.look_up(directory, name),
            };
            let (attributes, lasts) = match found {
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

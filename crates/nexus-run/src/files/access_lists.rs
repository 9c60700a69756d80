//! Reads and sets POSIX access control lists. With a list, the group bits of a mode are the most that any of its
//! entries grants, so an entry that is created again with the mode alone would give its group that access.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{XattrFlags, fgetxattr, fremovexattr, fsetxattr, lgetxattr};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::real;

pub(crate) const ACCESS: &str = "system.posix_acl_access";
pub(crate) const DEFAULT: &str = "system.posix_acl_default";

/// The lists of a directory, as the kernel encodes them. A list that it lacks is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct AccessLists {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) access: Vec<u8>,
    /// The list that new entries inherit.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) default: Vec<u8>,
}

impl AccessLists {
    /// Returns the lists of a real directory.
    pub(crate) fn of(directory: &Path) -> Box<Self> {
        let list = |name: &str| read(|into| lgetxattr(directory, name, into)).unwrap_or_default();
        let [access, default] = [ACCESS, DEFAULT].map(list);
        Box::new(Self { access, default })
    }

    /// Replaces the lists of a real directory.
    pub(crate) fn set_on(&self, directory: &Path) -> io::Result<()> {
        if *Self::of(directory) == *self {
            return Ok(());
        }
        let opened = real::open(directory)?;
        for (name, list) in [(ACCESS, &self.access), (DEFAULT, &self.default)] {
            let set = match list.is_empty() {
                true => fremovexattr(&opened, name),
                false => fsetxattr(&opened, name, list, XattrFlags::empty()),
            };
            match set {
                // As with `mv`, a filesystem that has no lists gets the mode alone.
                Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

/// Returns the list of a file, if it has one.
pub(crate) fn of_file(file: &File) -> Option<Vec<u8>> {
    read(|into| fgetxattr(file, ACCESS, into))
}

fn read(get: impl Fn(&mut [u8]) -> rustix::io::Result<usize>) -> Option<Vec<u8>> {
    // Most entries have none, which an empty buffer shows.
    get(&mut []).ok()?;
    let mut buffer = vec![0; 64 << 10];
    let size = get(&mut buffer).ok()?;
    Some(buffer[..size].to_vec())
}

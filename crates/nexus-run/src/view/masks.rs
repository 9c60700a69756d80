//! [`Masks`]: keeps a copy from giving its group what an access control list gave only to others.
//!
//! The group bits of an entry with a list are the list's mask. `rsync -p` sets that mode on its copy, but the view
//! cannot show it the list. Unless [its source is known](super::originals), an entry that gets such a mode is therefore
//! limited to what the group had.

use std::collections::HashMap;

use fuser::{FileAttr, FileType};

use crate::file_state::FileState;
use crate::files::access_lists::AccessLists;

/// By mode, and by whether they are directories, the least that the group may do with the entries that have a list.
#[derive(Default)]
pub(super) struct Masks(HashMap<(u32, bool), u8>);

impl Masks {
    /// Notes an entry that the command has been shown.
    pub(super) fn note(&mut self, shown: &FileAttr, lists: &AccessLists) {
        let (mode, mask) = (u32::from(shown.perm), (shown.perm >> 3) as u8 & 7);
        // Most modes give the group nothing that others lack.
        if u32::from(mask) & !mode == 0 {
            return;
        }
        if let Some(group) = lists.group_bits().filter(|group| mask & !group != 0) {
            let key = (mode, shown.kind == FileType::Directory);
            *self.0.entry(key).or_insert(group) &= group;
        }
    }

    /// Limits the group of an entry that the command has written, and has just given its mode.
    pub(super) fn limit(&self, copy: &mut FileState) {
        if let Some(&group) = self.0.get(&(copy.mode, copy.is_directory()))
            && !copy.has_access_list()
            && let Some(lists) = &mut copy.access_lists
        {
            lists.limit_group(group);
        }
    }
}

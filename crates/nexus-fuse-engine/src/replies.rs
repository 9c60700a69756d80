//! Builds the FUSE replies for entries, attributes, extended attributes and directory listings.

use std::ffi::OsStr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use fuser::{
    Errno, FileAttr, FileHandle, FopenFlags, Generation, INodeNo, ReplyAttr, ReplyCreate,
    ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyXattr,
};
use nexus_types::{Ino, Stat};

use crate::attributes::{attributes, file_type};
use crate::bridge::{ErrorReply, IncrementalReply};
use crate::files::Opened;
use crate::filesystem::ZoneFilesystem;
use crate::history::{attributes_kept_for, name_kept_for};
use crate::kernel_names::Key;
use crate::listing::{Listed, Sink};
use crate::mounted::Core;
use crate::names::key;

/// The generation is constant because inode numbers are never reused.
const GENERATION: Generation = Generation(0);

/// The reply for a name that does not exist: inode number 0. The kernel ignores the other fields.
const NO_ENTRY: FileAttr = FileAttr {
    ino: INodeNo(0),
    size: 0,
    blocks: 0,
    atime: SystemTime::UNIX_EPOCH,
    mtime: SystemTime::UNIX_EPOCH,
    ctime: SystemTime::UNIX_EPOCH,
    crtime: SystemTime::UNIX_EPOCH,
    kind: fuser::FileType::RegularFile,
    perm: 0,
    nlink: 0,
    uid: 0,
    gid: 0,
    rdev: 0,
    blksize: 0,
    flags: 0,
};

/// A request whose reply gives names to the kernel.
pub(crate) struct Naming {
    core: Arc<Core>,
    asked: Instant,
}

impl Naming {
    /// Notes that the kernel gets a name or its absence, and returns how long it may cache that.
    fn give(&self, key: Key, found: Option<&Stat>) -> Duration {
        if let Some(stat) = found {
            self.core.files.uncached.shown(stat);
        }
        let (names, cache_for) = (&self.core.kernel_names, self.core.options.cache_for);
        match name_kept_for(key.0, found.map(|stat| stat.ino)) {
            Some(kept_for) => kept_for,
            None if self.core.never_changes(key.0) => cache_for,
            None if found.is_some_and(|stat| self.core.stale_retries.may_cache(stat.ino)) => {
                names.give(key, found, self.asked, cache_for)
            }
            None => names.give(key, found, self.asked, Duration::ZERO),
        }
    }

    /// Replies with an entry or its absence.
    fn reply(&self, reply: ReplyEntry, key: Key, found: Option<&Stat>) {
        let kept_for = name_kept_for(key.0, found.map(|stat| stat.ino));
        let kept_for = kept_for.unwrap_or(self.core.options.cache_for);
        let (name_for, attributes) = (self.give(key, found), found.map_or(NO_ENTRY, attributes));
        reply.entry_with_ttls(&kept_for, &name_for, &attributes, GENERATION);
    }
}

impl ZoneFilesystem {
    pub(crate) fn naming(&self) -> Naming {
        Naming {
            core: self.core(),
            asked: Instant::now(),
        }
    }

    pub(crate) fn cache_for(&self) -> Duration {
        self.core.options.cache_for
    }

    pub(crate) fn entry(
        &self,
        parent: INodeNo,
        name: &OsStr,
    ) -> impl FnOnce(ReplyEntry, Stat) + Send + use<> {
        let (naming, key) = (self.naming(), key(parent, name));
        move |reply, stat| naming.reply(reply, key, Some(&stat))
    }

    pub(crate) fn found(&self, key: Key) -> impl FnOnce(ReplyEntry, Option<Stat>) + Send + use<> {
        let naming = self.naming();
        move |reply, found| {
            if let Some(stat) = &found {
                naming.core.states.told(stat.ino);
            }
            naming.reply(reply, key, found.as_ref());
        }
    }

    pub(crate) fn created(
        &self,
        key: Key,
    ) -> impl FnOnce(ReplyCreate, (Stat, Opened)) + Send + use<> {
        let (naming, cache_for) = (self.naming(), self.cache_for());
        move |reply, (stat, Opened { file, hints, .. })| {
            let (name_for, attributes) = (naming.give(key, Some(&stat)), attributes(&stat));
            reply.created_with_ttls(&cache_for, &name_for, &attributes, GENERATION, file, hints);
        }
    }

    pub(crate) fn attr(&self) -> impl FnOnce(ReplyAttr, Stat) + Send + use<> {
        let (cache_for, files) = (self.cache_for(), Arc::clone(&self.core.files));
        move |reply, stat| {
            files.uncached.shown(&stat);
            let cache_for = attributes_kept_for(stat.ino).unwrap_or(cache_for);
            reply.attr(&cache_for, &attributes(&stat));
        }
    }
}

pub(crate) fn done(reply: ReplyEmpty, (): ()) {
    reply.ok();
}

pub(crate) fn opened(reply: ReplyOpen, (file, hints): (FileHandle, FopenFlags)) {
    reply.opened(file, hints);
}

/// Replies with an extended attribute value, or with only its length if `size` is 0.
pub(crate) fn sized(reply: ReplyXattr, value: &[u8], size: u32) {
    let length = value.len() as u32;
    match size {
        0 => reply.size(length),
        room if room < length => reply.error(Errno::ERANGE),
        _ => reply.data(value),
    }
}

impl Sink for ReplyDirectory {
    fn add(&mut self, entry: &Listed) -> bool {
        let special = entry.stat.as_ref().and_then(|stat| stat.special);
        let (ino, kind) = (INodeNo(entry.ino.0), file_type(entry.kind, special));
        ReplyDirectory::add(self, ino, entry.offset, kind, &entry.name)
    }
}

impl IncrementalReply for ReplyDirectory {
    fn filled(self) {
        self.ok();
    }
}

/// A `readdirplus` reply.
pub(crate) struct Plus {
    pub(crate) reply: ReplyDirectoryPlus,
    pub(crate) directory: Ino,
    pub(crate) naming: Naming,
}

impl ErrorReply for Plus {
    fn refuse(self, errno: Errno) {
        self.reply.error(errno);
    }
}

impl IncrementalReply for Plus {
    fn filled(self) {
        self.reply.ok();
    }
}

impl Sink for Plus {
    fn add(&mut self, entry: &Listed) -> bool {
        // If attributes are missing, the kernel requests them separately.
        let attributes = entry.stat.as_ref().map_or(NO_ENTRY, attributes);
        let (ino, name) = (INodeNo(entry.ino.0), &entry.name);
        // The kernel neither caches `.` and `..` nor increments their lookup counts.
        let is_entry = entry.stat.is_some() && !matches!(name.as_str(), "." | "..");
        let valid_for = match attributes_kept_for(self.directory) {
            Some(kept_for) => kept_for,
            None if is_entry => {
                let key = (self.directory, Arc::from(name.as_str()));
                self.naming.give(key, entry.stat.as_ref())
            }
            None => Duration::ZERO,
        };
        let full = self
            .reply
            .add(ino, entry.offset, name, &valid_for, &attributes, GENERATION);
        if !full && is_entry {
            self.naming.core.states.told(entry.ino);
        }
        full
    }
}

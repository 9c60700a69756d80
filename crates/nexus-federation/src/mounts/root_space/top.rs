//! The top directory of a composed root. It is not stored, so its answers are made here.

use futures::{StreamExt, stream};
use nexus_api::*;
use nexus_dispatch::requests::{DeleteUpload, Feed, GetUpload, Raw, Silent, Watch};
use nexus_dispatch::{Answering, AnyAnswer, AnyRequest, Caller, Dispatcher, Items};
use nexus_fs::{Ino, PathPattern, normalize};
use nexus_kernel::{Error, Result, Revision, Timestamp};
use nexus_proto::{Field, Wire, v1};

use super::RootSpace;
use crate::mounts::router::CURSOR;

/// Returns the attributes of a directory that is not stored.
pub(crate) fn directory_stat(ino: u64, is_mount: bool) -> Stat {
    Stat {
        ino,
        kind: FileKind::Directory,
        size: 0,
        etag: None,
        version: 0,
        revision: Revision::ZERO,
        mode: 0o755,
        uid: 0,
        gid: 0,
        owner: "system:system".to_owned(),
        links: 1,
        created: Timestamp::EPOCH,
        modified: Timestamp::EPOCH,
        changed: Timestamp::EPOCH,
        accessed: Timestamp::EPOCH,
        target: None,
        external: false,
        mount: is_mount,
        special: None,
    }
}

/// Returns the requested page of a directory that is not stored. `entries` are sorted by name.
pub(crate) fn page_of(mut entries: Vec<DirEntry>, list: &ListDirectory) -> EntryPage {
    let after = list
        .cursor
        .as_deref()
        .and_then(|cursor| cursor.strip_prefix(CURSOR));
    let after = after
        .and_then(|path| path.split('/').next())
        .unwrap_or_default();
    entries.retain(|entry| entry.name() > after);
    let limit = list
        .limit
        .unwrap_or(nexus_fs::ListOptions::default().limit)
        .max(1);
    let next = (entries.len() > limit).then(|| [CURSOR, entries[limit - 1].name()].concat());
    entries.truncate(limit);
    entries
        .iter_mut()
        .for_each(|entry| _ = entry.stat.take_if(|_| !list.details));
    EntryPage {
        entries,
        next,
        unreachable: Vec::new(),
    }
}

fn not_found(path: &str) -> Error {
    Error::not_found("no such file or directory").with("path", path)
}

fn check_top(path: &str) -> Result<()> {
    match normalize(path)? {
        "/" => Ok(()),
        path => Err(not_found(path)),
    }
}

/// Returns whether an operation names no files, and is served by the caller's home zone.
fn is_about_the_caller(request: &AnyRequest) -> bool {
    macro_rules! is_any {
        ($($type:ty),*) => { false $(|| request.get::<$type>().is_some())* };
    }
    is_any!(
        Whoami,
        Heartbeat,
        nexus_api::CreateS3Credential,
        nexus_api::AddS3Host,
        GetRevision,
        MergeTexts,
        Sync,
        GetUpload,
        DeleteUpload,
        ListUploads,
        CancelUpload,
        Items<WatchTree>,
        Raw<v1::OpenLockerRequest>,
        Raw<v1::KeepLockerAliveRequest>,
        Raw<v1::KeepAliveRequest>
    )
}

impl Dispatcher for RootSpace {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        if is_about_the_caller(&request) {
            return self.site.own.dispatch(caller, request);
        }
        let answer = self.by_path(&request).or_else(|| self.by_inode(&request));
        let answer = answer.unwrap_or_else(|| match request.path_within("/") {
            Some(path) if request.row.right == Right::Read && check_top(path).is_err() => {
                Err(not_found(path))
            }
            _ => Err(Error::denied(
                "your root consists only of the directories that an administrator has put in it; \
                 work in one of them",
            )
            .with("operation", request.row.name)),
        });
        Box::pin(std::future::ready(answer))
    }
}

impl RootSpace {
    fn entries(&self) -> Vec<DirEntry> {
        let entries = self.points().into_iter().map(|point| DirEntry {
            path: point.path,
            ino: point.mount.ino,
            kind: FileKind::Directory,
            stat: Some(directory_stat(point.mount.ino, true)),
        });
        entries.collect()
    }

    fn stat(&self, path: &str) -> Result<Stat> {
        let path = normalize(path)?;
        let entry = self.entries().into_iter().find(|entry| entry.path == path);
        match entry.and_then(|entry| entry.stat) {
            Some(stat) => Ok(stat),
            None => check_top(path).map(|()| directory_stat(Ino::ROOT.0, false)),
        }
    }

    fn by_path(&self, request: &AnyRequest) -> Option<Result<AnyAnswer>> {
        Some(if let Some(stat) = request.get::<StatPath>() {
            self.stat(&stat.path).map(AnyAnswer::new)
        } else if let Some(list) = request.get::<ListDirectory>() {
            check_top(&list.path).map(|()| AnyAnswer::new(page_of(self.entries(), list)))
        } else if request.get::<FindByTag>().is_some() || request.get::<FindByMetadata>().is_some()
        {
            Ok(AnyAnswer::new(page_of(
                Vec::new(),
                &ListDirectory::default(),
            )))
        } else if let Some(measure) = request.get::<MeasureUsage>() {
            let directories = 1 + self.entries().len() as u64;
            let usage = Usage {
                directories,
                inodes: directories,
                ..Usage::default()
            };
            check_top(&measure.path).map(|()| AnyAnswer::new(usage))
        } else if let Some(Items(glob)) = request.get::<Items<Glob>>() {
            check_top(&glob.path)
                .and_then(|()| PathPattern::new(&glob.pattern, "/"))
                .map(|pattern| {
                    let matches = self
                        .entries()
                        .into_iter()
                        .filter(move |it| pattern.matches(&it.path));
                    AnyAnswer::new(stream::iter(matches.map(Ok::<_, Error>)).boxed())
                })
        } else if let Some(Items(grep)) = request.get::<Items<Grep>>() {
            check_top(&grep.path)
                .map(|()| AnyAnswer::new(stream::empty::<Result<GrepMatch>>().boxed()))
        } else if let Some(search) = request.get::<SearchPassages>() {
            let nothing = SearchAnswer::default();
            check_top(search.path.as_deref().unwrap_or("/")).map(|()| AnyAnswer::new(nothing))
        } else if let Some(recall) = request.get::<Recall>() {
            check_top(recall.directory.as_deref().unwrap_or("/"))
                .map(|()| AnyAnswer::new(Recollection::default()))
        } else if let Some(list) = request.get::<ListDeleted>() {
            let nothing = DeletionPage {
                deletions: Vec::new(),
                next: None,
            };
            check_top(&list.path).map(|()| AnyAnswer::new(nothing))
        } else if request.get::<Watch>().is_some() {
            Ok(AnyAnswer::new(
                Box::new(Silent(FeedPosition::default())) as Box<dyn Feed>
            ))
        } else {
            request.get::<Undo>()?;
            Err(Error::not_found(
                "there is nothing to undo here; name a session, or a directory with --path",
            ))
        })
    }

    /// Answers a FUSE mount.
    fn by_inode(&self, request: &AnyRequest) -> Option<Result<AnyAnswer>> {
        Some(
            if let Some(Raw(lookup)) = request.get::<Raw<v1::LookupRequest>>() {
                self.stat(&format!("/{}", lookup.name)).map(AnyAnswer::new)
            } else if let Some(Raw(asked)) = request.get::<Raw<v1::GetAttributesRequest>>() {
                let entry = self
                    .entries()
                    .into_iter()
                    .find(|entry| entry.ino == asked.ino);
                match entry {
                    None if asked.ino != Ino::ROOT.0 => {
                        Err(Error::not_found("no such inode").with("ino", asked.ino))
                    }
                    entry => Ok(AnyAnswer::new(directory_stat(asked.ino, entry.is_some()))),
                }
            } else if let Some(Raw(read)) = request.get::<Raw<v1::ReadDirectoryRequest>>() {
                let entries = self
                    .entries()
                    .into_iter()
                    .filter(|entry| *entry.name() > *read.after);
                let entries = entries
                    .take(read.limit as usize)
                    .map(|entry| v1::DirectoryEntry {
                        name: entry.name().to_owned(),
                        ino: entry.ino,
                        kind: entry.kind.give(),
                        stat: entry.stat.filter(|_| read.details).map(Wire::into_message),
                    });
                Ok(AnyAnswer::new(Raw(v1::DirectoryPage {
                    entries: entries.collect(),
                })))
            } else if request.get::<Raw<v1::LeaseDirectoryRequest>>().is_some() {
                Ok(AnyAnswer::new(Raw(v1::LeasedDirectory::default())))
            } else if request.get::<Raw<v1::ParentOfRequest>>().is_some() {
                Ok(AnyAnswer::new(Raw(v1::ParentOfResponse {
                    ino: Ino::ROOT.0,
                })))
            } else if let Some(Raw(asked)) = request.get::<Raw<v1::GetMetadataValueRequest>>() {
                Err(Error::not_found("no such metadata key").with("key", asked.key.escape_debug()))
            } else {
                request.get::<Raw<v1::ListMetadataKeysRequest>>()?;
                Ok(AnyAnswer::new(Raw(v1::MetadataKeys::default())))
            },
        )
    }
}

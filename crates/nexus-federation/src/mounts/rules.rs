//! The table of the operations that cross a mount, with the parts of each request that are
//! rewritten there. An operation that is not listed is never sent to another zone, and is never
//! served to a guest.

use std::any::TypeId;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use nexus_api::*;
use nexus_dispatch::requests::{
    Body, InBucket, ListVersionSources, OpenFile, Raw, ReadFile, RemoveDirectory, Watch, WriteFile,
};
use nexus_dispatch::{AnyAnswer, AnyRequest, Items, Request};
use nexus_kernel::{Durability, Result};
use nexus_proto::v1;
use nexus_types::objects;

use crate::mounts::answers::Outward;
use crate::mounts::mapping::Mapping;
use crate::transactions::{BatchPart, LocateZones};

/// The fields of a request that depend on the zone that it is sent to.
#[derive(Default)]
pub(crate) struct Parts<'a> {
    /// Each path, and whether the operation enters a mount point or symbolic link at its end.
    pub paths: Vec<(&'a mut String, bool)>,
    /// A lock's resource, unless it is a path.
    pub resource: Option<&'a mut String>,
    /// Principals, as `kind:id`.
    pub names: Vec<&'a mut String>,
    /// The subject of a role, as the user typed it.
    pub subject: Option<&'a mut String>,
    /// Absolute globs.
    pub globs: Vec<&'a mut String>,
    pub at: At,
    /// Whether a change may be acknowledged before it is durable.
    pub is_relaxed: bool,
}

impl<'a> Parts<'a> {
    /// Adds paths that name what the operation works in or on.
    fn enters(mut self, paths: impl IntoIterator<Item = &'a mut String>) -> Self {
        self.paths
            .extend(paths.into_iter().map(|path| (path, true)));
        self
    }

    /// Adds paths that name a directory entry itself.
    fn entries(mut self, paths: impl IntoIterator<Item = &'a mut String>) -> Self {
        self.paths
            .extend(paths.into_iter().map(|path| (path, false)));
        self
    }

    fn searches(self, path: &'a mut String) -> Self {
        if path.is_empty() {
            path.push('/');
        }
        self.enters([path])
    }

    fn lock(self, resource: &'a mut String) -> Self {
        match resource.starts_with('/') {
            true => self.enters([resource]),
            false => Self {
                resource: Some(resource),
                ..self
            },
        }
    }

    fn names(mut self, names: impl IntoIterator<Item = &'a mut String>) -> Self {
        self.names.extend(names);
        self
    }

    fn subject(mut self, subject: &'a mut String) -> Self {
        self.subject = Some(subject);
        self
    }

    fn globs(mut self, globs: impl IntoIterator<Item = &'a mut String>) -> Self {
        self.globs
            .extend(globs.into_iter().filter(|glob| glob.starts_with('/')));
        self
    }

    fn at(mut self, at: &At) -> Self {
        self.at.clone_from(at);
        self
    }

    fn durability(mut self, durability: Durability) -> Self {
        self.is_relaxed = durability == Durability::Relaxed;
        self
    }

    pub(crate) fn step(self, step: &'a mut BatchStep) -> Self {
        match step {
            BatchStep::Write { path, .. } | BatchStep::Mkdir { path, .. } => self.enters([path]),
            BatchStep::Remove { path, .. } => self.entries([path]),
            BatchStep::Rename { from, to, .. } => self.entries([from, to]),
            BatchStep::Copy { from, to, .. } => self.enters([from, to]),
        }
    }

    fn part(self, part: &'a mut BatchPart) -> Self {
        let steps = part.batch.0.steps.iter_mut().zip(&part.transfers);
        steps.fold(self, |parts, (step, transfer)| {
            let mut parts = parts.step(step);
            if let (Some(_), Some((_, enters))) = (transfer, parts.paths.last_mut()) {
                *enters = false;
            }
            parts
        })
    }

    fn log(self, log: &'a mut ReadLog) -> Self {
        let names = log.actor.iter_mut().chain(&mut log.on_behalf_of);
        self.enters(&mut log.path_prefix).names(names)
    }
}

/// How one type of request crosses a mount.
pub(crate) struct Rule {
    pub parts: fn(&mut AnyRequest) -> Parts<'_>,
    pub answer: fn(&mut AnyAnswer, &Arc<Mapping>) -> Result<()>,
    /// Copies the request, if it can be sent twice.
    pub duplicate: fn(&AnyRequest) -> Option<AnyRequest>,
}

pub(crate) fn rule_of(request: &AnyRequest) -> Option<&'static Rule> {
    static RULES: LazyLock<Rules> = LazyLock::new(|| {
        let mut rules = Rules::new();
        for add in [
            reads,
            changes,
            history,
            locks_and_roles,
            buckets,
            tasks,
            inodes,
        ] {
            add(&mut rules);
        }
        rules
    });
    RULES.get(&request.operation())
}

type Rules = HashMap<TypeId, Rule>;

/// Adds rules, each written as `Request => parts;`. The expression sees the request as `$r` and
/// empty [`Parts`] as `$p`. `by` names the function that copies a request that is not `Clone`.
macro_rules! rules {
    ($rules:ident, |$r:ident, $p:ident| $($type:ty $(, by $copy:ident)? => $parts:expr;)*) => {$(
        $rules.insert(TypeId::of::<$type>(), Rule {
            parts: |request| {
                let $r = request.get_mut::<$type>().expect("a rule is found by its type");
                let ($p, _) = (Parts::default(), &$r);
                $parts
            },
            answer: outward::<$type>,
            duplicate: rules!(@copy $type $(, $copy)?),
        });
    )*};
    (@copy $type:ty) => { clone::<$type> };
    (@copy $type:ty, $copy:ident) => { $copy };
}

fn outward<R: Operation<Answer: Outward>>(
    answer: &mut AnyAnswer,
    mapping: &Arc<Mapping>,
) -> Result<()> {
    let answer = answer.get_mut::<R::Answer>();
    answer
        .expect("a response has its declared type")
        .outward(mapping)
}

fn clone<R: Request + Clone>(request: &AnyRequest) -> Option<AnyRequest> {
    request.get::<R>().cloned().map(AnyRequest::new)
}

fn never(_: &AnyRequest) -> Option<AnyRequest> {
    None
}

fn clone_write(request: &AnyRequest) -> Option<AnyRequest> {
    let write = request.get::<WriteFile>()?;
    let Body::Whole(bytes) = &write.body else {
        return None;
    };
    Some(AnyRequest::new(WriteFile {
        path: write.path.clone(),
        body: Body::Whole(bytes.clone()),
        options: write.options.clone(),
    }))
}

fn reads(rules: &mut Rules) {
    rules! { rules, |r, p|
        StatPath => match r.no_follow {
            true => p.entries([&mut r.path]).at(&r.at),
            false => p.enters([&mut r.path]).at(&r.at),
        };
        ListDirectory => p.enters([&mut r.path]).at(&r.at);
        MeasureUsage => p.enters([&mut r.path]).at(&r.at);
        ListQuotas => p.searches(r.path.get_or_insert_default());
        ListInodeQuotas => p;
        CheckSpace => p.enters([&mut r.path]);
        FindDuplicates => p.enters([&mut r.path]);
        OpenFile => p.enters([&mut r.path]).at(&r.options.at);
        ReadFile => p.enters([&mut r.0.path]).at(&r.0.options.at);
        GetMetadata => p.enters([&mut r.path]).at(&r.at);
        GetTags => p.enters([&mut r.path]).at(&r.at);
        FindByTag => p.searches(r.path_prefix.get_or_insert_default());
        FindByMetadata => p.searches(r.path_prefix.get_or_insert_default());
        Items<Glob> => p.searches(&mut r.0.path).globs([&mut r.0.pattern]).at(&r.0.at);
        Items<Grep> => p.searches(&mut r.0.path).globs(&mut r.0.file_pattern).at(&r.0.at);
        SearchPassages => p.enters(&mut r.path).globs(&mut r.include).at(&r.at);
        GetSearchStatus => p.enters(&mut r.path);
        Recall => p.searches(r.directory.get_or_insert_default());
        ReadText => p.enters([&mut r.path]).at(&r.at);
        ListMounts => p.enters(&mut r.path);
        Watch, by never => {
            // The patterns of a watch are relative to the root, which is the mounted directory.
            let relative = r.query.patterns.iter_mut().filter(|glob| !glob.starts_with('/'));
            relative.for_each(|glob| glob.insert(0, '/'));
            p.globs(&mut r.query.patterns).names(&mut r.query.actor)
        };
    }
}

fn changes(rules: &mut Rules) {
    rules! { rules, |r, p|
        WriteFile, by clone_write => p.enters([&mut r.path]).durability(r.options.durability);
        Append => p.enters([&mut r.path]).durability(r.options.durability);
        WriteBasedOn => p.enters([&mut r.path]).durability(r.options.durability);
        EditFile => p.enters([&mut r.path]).durability(r.durability);
        MakeDirectory => p.enters([&mut r.path]).durability(r.durability);
        ChangeAttributes => p.enters([&mut r.path]).durability(r.durability);
        SetMetadata => p.enters([&mut r.path]).durability(r.durability);
        SetTags => p.enters([&mut r.path]).durability(r.durability);
        Copy => p.enters([&mut r.from, &mut r.to]).durability(r.durability);
        Rename => p.entries([&mut r.from, &mut r.to]).durability(r.durability);
        MakeSymlink => p.entries([&mut r.path]).durability(r.durability);
        MakeHardLink => p.entries([&mut r.existing, &mut r.path]).durability(r.durability);
        Remove => p.entries([&mut r.path]).durability(r.durability);
        RemoveDirectory => p.entries([&mut r.path]);
        Batch => r.steps.iter_mut().fold(p, Parts::step).durability(r.durability);
        BatchPart, by never => p.part(r);
        LocateZones => Parts { paths: r.0.iter_mut().map(|it| (&mut it.0, it.1)).collect(), ..p };
        Sync => p;
    }
}

fn history(rules: &mut Rules) {
    rules! { rules, |r, p|
        GetRevision => p;
        WaitForReplication => p.enters([&mut r.path]);
        ListVersions => p.enters([&mut r.path]);
        ListSaves => p.enters([&mut r.path]);
        ListDeleted => p.enters([&mut r.path]);
        ListVersionSources => p.enters([&mut r.path]);
        ListConflicts => p.enters([&mut r.path]);
        ResolveConflict => p.entries([&mut r.path]).entries(&mut r.restore_to);
        Rollback => p.enters([&mut r.path]).durability(r.durability);
        ListActivity => p.searches(r.path_prefix.get_or_insert_default()).names(&mut r.actor);
        ReviewSession => p.searches(r.path_prefix.get_or_insert_default()).names(&mut r.actor);
        ListLastChanges => p.entries(&mut r.paths).at(&r.at);
        ReadLog => p.log(r);
        Items<ReadLog> => p.log(&mut r.0);
        DiffFiles => match &r.from {
            VersionAt::At(at) => p.enters([&mut r.path]).enters(&mut r.to_path).at(at),
            VersionAt::Version(_) => p.enters([&mut r.path]).enters(&mut r.to_path),
        };
        DiffTrees => p.enters([&mut r.path]).enters(&mut r.to_path).at(&r.from);
        TraceLineage => p.enters([&mut r.path]).at(&r.at);
        Undo => p.enters(&mut r.path_prefix).entries(&mut r.discard).entries(&mut r.paths)
            .names(&mut r.actor).names(&mut r.sub_agents).durability(r.durability);
        GetUndoJob => p.searches(&mut r.path);
        Restore => {
            let absolute = r.paths.iter_mut().filter(|path| path.starts_with('/'));
            p.enters([&mut r.path]).enters(absolute).at(&r.at).durability(r.durability)
        };
    }
}

fn locks_and_roles(rules: &mut Rules) {
    rules! { rules, |r, p|
        AcquireLock => p.lock(&mut r.resource);
        ExtendLock => p.lock(&mut r.resource);
        ReleaseLock => p.lock(&mut r.resource);
        InspectLock => p.lock(&mut r.resource);
        ForceUnlock => p.lock(&mut r.resource);
        ListLocks => p.enters(&mut r.path_prefix).names(&mut r.holder);
        Share => p.enters([&mut r.path]).subject(&mut r.with);
        Unshare => p.enters([&mut r.path]).subject(&mut r.with);
        ExplainAccess => p.enters([&mut r.path]).subject(&mut r.subject).names(&mut r.groups);
        Restrict => p.enters([&mut r.path]);
        GetSharing => p.enters([&mut r.path]);
    }
}

fn tasks(rules: &mut Rules) {
    rules! { rules, |r, p|
        SubmitTask => p.enters([&mut r.queue]);
        NextTask => p.enters([&mut r.queue]);
        HeartbeatTask => p.enters([&mut r.queue]);
        FailTask => p.enters([&mut r.queue]);
        CancelTask => p.enters([&mut r.queue]);
        RetryTask => p.enters([&mut r.queue]);
        GetTask => p.enters([&mut r.queue]);
        ListTasks => p.enters([&mut r.queue]);
        ClearQueue => p.enters([&mut r.queue]);
        SubmitTasks => p.enters(r.tasks.iter_mut().map(|task| &mut task.queue));
        CompleteTask => r.steps.iter_mut().fold(p.enters([&mut r.queue]), Parts::step);
        ListQueues => p.searches(r.path_prefix.get_or_insert_default());
        ShareQueue => p.enters([&mut r.queue]).names(&mut r.submitters).names(&mut r.workers);
    }
}

/// Adds the requests of the S3 gateway. They follow the bucket, and not the keys in it.
fn buckets(rules: &mut Rules) {
    fn source_of(copy: Option<&mut objects::CopiedFrom>) -> Option<&mut String> {
        copy?.path.as_mut()
    }
    macro_rules! in_bucket {
        ($($request:ident)*) => {
            rules! { rules, |r, p| $(InBucket<objects::$request>, by never => p.enters([&mut r.bucket]);)* }
        };
    }
    in_bucket! {
        ReadObject ListObjects TagObject DeleteObjects BeginMultipart GetMultipart ListMultiparts
        CompleteMultipart AbortMultipart
    }
    rules! { rules, |r, p|
        InBucket<objects::DeleteBucket>, by never => p.entries([&mut r.bucket]);
        InBucket<objects::PutObject>, by never => match &mut r.request.content {
            objects::ObjectContent::Shared(source, ..) => p.enters([&mut r.bucket, source]),
            _ => p.enters([&mut r.bucket]).entries(source_of(r.request.copied_from.as_mut())),
        };
        InBucket<objects::PutPart>, by never =>
            p.enters([&mut r.bucket]).entries(source_of(r.request.copied_from.as_mut()));
    }
}

/// Adds the operations of FUSE mounts, which have no paths and cross only with
/// [`Caller::via`](nexus_dispatch::Caller::via).
fn inodes(rules: &mut Rules) {
    macro_rules! without_paths {
        ($($message:ident)*) => { rules! { rules, |r, p| $(Raw<v1::$message>, by never => p;)* } };
    }
    without_paths! {
        LookupRequest GetAttributesRequest SetInodeAttributesRequest MakeRequest RemoveNameRequest
        RenameNameRequest LinkNameRequest ReadDirectoryRequest ParentOfRequest
        GetMetadataValueRequest ListMetadataKeysRequest SetMetadataValueRequest
        InodeVersionsRequest AsOfRequest ReadPastRequest OpenRequest ReadHandleRequest
        WriteHandleRequest CloseRequest KeepAliveRequest OpenLockerRequest KeepLockerAliveRequest
        WriteUnderLocksRequest SetFileLockRequest TestFileLockRequest
        WriteAndGetAttributesRequest LeaseDirectoryRequest AwaitRecallRequest LeaseSubtreeRequest
        AwaitSubtreeRecallRequest ReleaseSubtreesRequest ReserveInodesRequest ApplyDeferredRequest
        OpenAheadRequest
    }
}

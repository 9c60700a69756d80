//! A tree with mount points, and what happens to a request at one of them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use nexus_api::crossing::Rewriter;
use nexus_api::{At, ExplainAccess, Right, StatPath, ZONE_MOUNT, ask};
use nexus_dispatch::{Answering, AnyAnswer, AnyRequest, Caller, Dispatcher, Request};
use nexus_kernel::{Durability, Error, Kind, Outcome, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Fence};

use crate::mounts::mapping::{Mapping, Side, split_resource};
use crate::mounts::names;
use crate::mounts::rules::OUTDATED_RULES;
use crate::records::{MountRecord, Target};
use crate::site::Site;

/// A tree that a caller sees: a zone, or a composed root. Its methods return only the mount points
/// that the caller may see.
#[async_trait]
pub(crate) trait Space: Send + Sync + 'static {
    /// Returns the dispatcher for the part of the tree that is not mounted.
    fn own(&self) -> &dyn Dispatcher;

    /// Returns the zone that stores the tree's mounts.
    fn site(&self) -> &Site;

    /// Returns whether the tree is a composed root, whose paths are not those of its site.
    fn is_composed(&self) -> bool {
        false
    }

    /// Returns whether a directory is about to be replaced by a mount point.
    fn is_splitting(&self) -> bool {
        false
    }

    /// Returns the mount point that a path passes through, and the path below it.
    async fn locate(
        &self,
        who: &Context,
        path: &str,
        at: &At,
        enters: bool,
    ) -> Result<Option<(Point, String)>>;

    /// Returns the resolved path of a directory, and the mount points below it in listing order.
    async fn below(&self, who: &Context, path: &str, at: &At) -> Result<(String, Vec<Point>)>;

    /// Returns the mount point with this inode number.
    async fn point(&self, who: &Context, ino: u64) -> Result<Point>;
}

/// A mount point.
#[derive(Clone, nexus_macros::SendSync)]
pub(crate) struct Point {
    pub path: String,
    pub mount: Arc<MountRecord>,
    /// The zone that stores the mount.
    pub site: Arc<Site>,
}

#[compile_once]
impl Point {
    /// Sends a request whose paths are relative to the mounted directory. The response has the
    /// caller's paths.
    pub(crate) async fn dispatch(&self, caller: &Caller, request: AnyRequest) -> Result<AnyAnswer> {
        let mapping = self.mapping(self.path.clone(), Some(self.mount.ino));
        let mut caller = caller.clone();
        match request.row.right {
            Right::Read => caller.context.fences.clear(),
            _ => caller
                .context
                .fences
                .iter_mut()
                .try_for_each(|fence| self.pass_fence(fence))?,
        }
        self.send(mapping, caller, request).await
    }

    /// Sends the request of a caller that named this mount first in [`Caller::via`].
    pub(crate) async fn dispatch_via(
        &self,
        caller: &Caller,
        request: AnyRequest,
    ) -> Result<AnyAnswer> {
        // A request that crosses by its path states the numbering of another zone.
        if let Target::Zone(name) = &self.mount.target {
            let id = caller.context.request_id.as_deref();
            self.site.node.check_numbering(name, id, false)?;
        }
        let mut caller = caller.clone();
        caller.via.remove(0);
        self.send(self.mapping("/".to_owned(), None), caller, request)
            .await
    }

    fn mapping(&self, outer: String, ino: Option<u64>) -> Arc<Mapping> {
        let target = self.mount.label();
        Arc::new(Mapping {
            outer,
            inner: "/".to_owned(),
            side: Side::MountPoint { target, ino },
            _keeps: None,
        })
    }

    async fn send(
        &self,
        mapping: Arc<Mapping>,
        caller: Caller,
        mut request: AnyRequest,
    ) -> Result<AnyAnswer> {
        if !request.policy.at_mount.crosses() {
            return Err(self.not_reached(&request));
        }
        self.check_may_propose(&caller.context, &request)?;
        if let (Some(why), Target::Zone(_)) =
            (request.get_mut::<ExplainAccess>(), &self.mount.target)
        {
            // The mounted zone reports a name that is wrong, or that only it knows.
            let groups = self.site.state.shares.groups_abroad(&why.subject).await;
            why.groups.extend(groups.unwrap_or_default());
        }
        if super::links::is_for_link(&caller.context) {
            let finds_target = request
                .get::<nexus_dispatch::requests::FindLinkTarget>()
                .is_some();
            super::links::check_passage(&caller.context, self, finds_target).await?;
        }
        let (rewrite, mut parts) = (request.rewrite, request.parts());
        if let Some(subject) = parts
            .subject
            .take()
            .filter(|_| self.mount.label().is_some())
        {
            *subject = self.site.full_name(subject).await?;
            parts.names.push(subject);
        }
        // The target knows everybody who comes from a shared zone under that zone's name.
        if let (Some(_), Some(target)) = (self.mount.site(), self.mount.label()) {
            parts.names.retain(|name| names::is_of(&target, name));
        }
        parts
            .names
            .into_iter()
            .for_each(|name| mapping.inward_name(name));
        let is_relaxed = parts
            .durability
            .is_some_and(|it| *it == Durability::Relaxed);
        let sending: Answering<'_> = Box::pin(self.site.send_through(self, caller, request));
        let answer = sending.await;
        if answer
            .as_ref()
            .is_err_and(|error| error.fact(OUTDATED_RULES).is_some())
        {
            let subzone = self.site.state.subzone_at(&self.mount);
            let subzone = subzone.unwrap_or_else(|| Arc::clone(&self.mount));
            self.site.forget_handed_down(&subzone).await;
        }
        let is_refused = |error: &Error| error.outcome() == Outcome::NotApplied;
        if is_relaxed && !answer.as_ref().is_err_and(is_refused) {
            self.mount
                .relaxed_writes
                .made
                .fetch_add(1, Ordering::AcqRel);
        }
        let mut answer = answer.map_err(|error| self.confine_link(mapping.error(error)))?;
        rewrite(&mut answer, &(mapping as Arc<dyn Rewriter>))?;
        Ok(answer)
    }

    /// Keeps a symbolic link beyond a border from leading into the caller's tree.
    fn confine_link(&self, mut error: Error) -> Error {
        if !self.mount.is_subzone() && !self.mount.is_subfork() {
            let targets = error.context_mut().filter(|it| it.0 == nexus_fs::LEADS_TO);
            targets.for_each(|(_, target)| target.clear());
        }
        error
    }

    /// Rewrites a fence for the mounted zone. A commit can check only the leases of its own zone.
    fn pass_fence(&self, fence: &mut Fence) -> Result<()> {
        let mut resource = fence.resource.to_string();
        match split_resource(&fence.resource) {
            Some((inner, point)) if point == self.mount.ino => inner.clone_into(&mut resource),
            _ if crate::mounts::mapping::rebase(&mut resource, &self.path, "/") => {}
            _ => {
                return Err(self.across(
                    "a lock fences only changes in its own zone; lock a path in the same zone",
                ));
            }
        }
        fence.resource = resource.into();
        Ok(())
    }

    /// Returns a point from before the split as a revision, if the subzone has that history.
    pub(crate) async fn before_split(&self, who: &Context, at: &At) -> Result<Option<At>> {
        let (Some(split), Ok(when)) = (self.mount.split, nexus_fs::At::try_from(at)) else {
            return Ok(None);
        };
        match self
            .site
            .state
            .files(who)
            .revision_in_subzone(split.former, &when)
            .await
        {
            // The point may be one of the subzone's own.
            Err(error) if matches!(error.kind(), Kind::NotFound | Kind::InvalidArgument) => {
                Ok(None)
            }
            // Both zones commit during the pause. No file changes then, but the numbers are already their own.
            found => Ok(found?
                .filter(|it| it.0 <= split.revision || at_beyond(at).is_some())
                .map(|it| At::revision(Revision(it.0.min(split.revision))))),
        }
    }

    /// Like [`before_split`](Self::before_split), if the directory had the mount point's path then.
    pub(crate) async fn in_place_at(&self, who: &Context, at: &At) -> Result<Option<At>> {
        let Some((split, at)) = self.mount.split.zip(self.before_split(who, at).await?) else {
            return Ok(None);
        };
        let files = self.site.state.files(&Context::system());
        let then = files.lstat(&self.path, nexus_fs::At::try_from(&at)?).await;
        Ok(then.is_ok_and(|it| it.ino.0 == split.former).then_some(at))
    }

    /// Checks that the mounted directory answers, and that the caller may see it.
    pub(crate) async fn probe(&self, who: &Context) -> Result<()> {
        let path = "/".to_owned();
        self.call(who, ask!(StatPath { path })).await.map(drop)
    }

    /// Returns whether the mounted files may be on another node of this cluster, now or later.
    pub(crate) fn may_leave_node(&self) -> bool {
        !matches!(self.mount.target, Target::Peer(_)) && self.site.has_members()
    }

    /// Returns the error for an operation that would have to be atomic across this mount.
    pub(crate) fn across(&self, message: &'static str) -> Error {
        Error::unsupported(message).with(ZONE_MOUNT, &self.path)
    }

    /// Returns the error for an operation that does not cross mounts.
    pub(crate) fn not_reached(&self, request: &AnyRequest) -> Error {
        self.across(
            "the path is in a mounted zone, which this operation does not reach; run it in that \
             zone, whose name `nexus zones mounts` shows",
        )
        .with("operation", request.row.name)
    }
}

impl Point {
    /// Like [`dispatch`](Self::dispatch), but returns only the body. For a part of the caller's response,
    /// use `Router::call_at`, which keeps the replication level and the mounts that were left out.
    pub(crate) async fn call<R: Request>(&self, who: &Context, request: R) -> Result<R::Answer> {
        let caller = Caller::new(who.clone());
        Ok(self
            .dispatch(&caller, AnyRequest::new(request))
            .await?
            .into_inner())
    }
}

pub(crate) fn snapshot_name(at: &At) -> Option<&str> {
    matches!(nexus_fs::At::try_from(at), Ok(nexus_fs::At::Snapshot(_))).then(|| at.as_str())
}

/// Returns the point in history at which a walk continues in the mounts that `Router::below` found at
/// `at`. A snapshot has the same name in each zone that it includes.
pub(crate) fn at_below(at: &At) -> At {
    snapshot_name(at).map_or_else(|| at_beyond(at).unwrap_or_default(), At::from)
}

/// Returns a point in history as any other zone understands it. A time crosses every
/// mount, but a revision or a snapshot belongs to one zone.
pub(crate) fn at_beyond(at: &At) -> Option<At> {
    match nexus_fs::At::try_from(at).ok()? {
        nexus_fs::At::Latest | nexus_fs::At::AtLeast(_) => Some(At::latest()),
        nexus_fs::At::Time(_) | nexus_fs::At::Ago(_) => Some(at.clone()),
        nexus_fs::At::Snapshot(name) if &*name == "yesterday" => Some("24h".into()),
        _ => None,
    }
}

//! Public links in a tree of zones. A link is stored in its creator's zone, and reads through mounts as
//! its creator. It passes the borders on its own path, and no others.

use async_trait::async_trait;
use nexus_api::path::is_within;
use nexus_api::{LinkCheck, LinkTarget};
use nexus_dispatch::requests::FindLinkTarget;
use nexus_dispatch::{Answering, AnyRequest, Caller, Dispatcher};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_services::links::LinkTargets;

use crate::mounts::space::Point;
use crate::records::Target;
use crate::site::Site;

/// The program name by which every zone on the path recognises the requests of a link.
const PROGRAM: &str = "nexus-public-link";

/// The stored files of a zone and its mounts, as public links see them.
pub struct LinkedTree(Site);

impl Site {
    /// Returns the tree for public links, if the zone has mounts.
    #[must_use]
    pub fn linked_tree(self) -> Option<LinkedTree> {
        self.state.has_mounts().then_some(LinkedTree(self))
    }
}

impl Dispatcher for LinkedTree {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        let mut caller = caller.clone();
        caller.context.program = Some(PROGRAM.into());
        Box::pin(async move { self.0.serve_tree(&caller, request).await })
    }
}

#[async_trait]
impl LinkTargets for LinkedTree {
    async fn find(&self, who: &Context, path: &str, check: LinkCheck) -> Result<LinkTarget> {
        let (caller, path) = (Caller::new(who.clone()), path.to_owned());
        let request = AnyRequest::new(FindLinkTarget { path, check });
        Ok(self.dispatch(&caller, request).await?.into_inner())
    }
}

/// Returns whether a request is made for a public link.
pub(crate) fn is_for_link(who: &Context) -> bool {
    who.program.as_deref() == Some(PROGRAM)
}

/// Refuses a link's request at a mount that the link must not pass. The reader's prefix is the link's
/// path, so this also holds for symbolic links.
#[compile_once]
pub(crate) async fn check_passage(who: &Context, point: &Point, finds_target: bool) -> Result<()> {
    if finds_target && matches!(point.mount.target, Target::Peer(_)) {
        return Err(point.across(
            "a link cannot show the files of another cluster; ask their owner for a link, or copy them",
        ));
    }
    let is_on_path = finds_target
        || who
            .principal
            .prefixes()
            .any(|path| is_within(path, &point.path));
    let shares = &point.site.state.shares;
    match (is_on_path || point.mount.is_subzone()) && shares.may_link_through(point.mount.ino).await? {
        true => Ok(()),
        false => Err(Error::denied(
            "a link shows neither the fork of a run nor a zone that is mounted below it; link another path",
        )
        .with("path", &point.path)),
    }
}

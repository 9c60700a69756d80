//! Serves the requests of a proposing key. Those on files go to its proposal, with their paths mapped
//! into its fork. All others go to the shared tree, where the key can only read.

use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

use nexus_api::crossing::Rewriter;
use nexus_api::path::{is_within, parent};
use nexus_api::proposal_paths::fork_path;
use nexus_api::{
    GetSharing, ListDirectory, ListMounts, MakeFork, Rights, SearchAnswer, StatPath, Undo, ask,
    run_forks,
};
use nexus_dispatch::requests::{Feed, FindMissingGlobBase, Raw, Watch};
use nexus_dispatch::{Answering, AnyAnswer, AnyRequest, Caller};
use nexus_fs::{At, Ino, MountPoint};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_proto::v1::GetAttributesRequest;
use nexus_service_api::helpers::none_if;
use nexus_service_api::{Context, Principal};

use super::{following, waiting};
use crate::mounts::globs;
use crate::mounts::itinerary::Itinerary;
use crate::mounts::mapping::{Mapping, Side, rebase};
use crate::mounts::router::Router;
use crate::site::Site;

/// The operations that a proposal takes. A watch is among them, because it must report the key's
/// later changes.
static OPENS: LazyLock<HashSet<&str>> = LazyLock::new(|| {
    "write append write_based_on edit batch mkdir rename copy symlink hard_link remove rmdir
     set_attributes set_metadata set_tags rollback undo restore fork merge update_fork
     begin_upload continue_upload acquire_lock extend_lock release_lock force_unlock watch
     put_object tag_object delete_objects delete_bucket
     begin_multipart put_part complete_multipart abort_multipart"
        .split_whitespace()
        .collect()
});

/// The operations that show a proposal once it is open.
static SHOWS: LazyLock<HashSet<&str>> = LazyLock::new(|| {
    "stat list usage duplicates read read_text metadata tags find_by_tag find_by_metadata
     glob grep find_missing_glob_base list_mounts check_space list_inode_quotas sync
     versions version_sources saves log list_deleted list_activity review_session last_changes
     diff diff_session diff_tree blame lineage undo_job list_forks review_merge inspect_lock list_locks
     read_object list_objects get_multipart list_multiparts inspect"
        .split_whitespace()
        .collect()
});

const NOT_INCLUDED: &str = "your proposed changes are not included, because they have not been \
    accepted yet; grep and read show them";

/// Returns whether a request is one of a mount's, which name inodes.
pub(super) fn is_by_inode(request: &AnyRequest) -> bool {
    request.row.name.starts_with("Inodes/")
}

/// Returns whether a request reads everything below its path.
fn walks(request: &AnyRequest) -> bool {
    ["glob", "grep", "usage"].contains(&request.row.name)
        || request
            .get::<ListDirectory>()
            .is_some_and(|it| it.recursive)
}

/// Refuses to create a run fork. A review would not show it, a rejection would destroy it, and the proposal
/// could not follow the shared tree while it exists.
fn check_starts_no_run(request: &AnyRequest) -> Result<()> {
    let fork = request.get::<MakeFork>();
    let name = fork.and_then(|it| it.to.trim_end_matches('/').rsplit('/').next());
    if name.is_some_and(run_forks::is_name) {
        return Err(Error::unsupported(
            "a key that can only propose cannot start a run or a sandbox on a node; run the command \
             in a mount (`nexus mount`) or a folder (`nexus run --in-folder`), where its changes become \
             part of the proposal",
        ));
    }
    Ok(())
}

#[compile_once]
impl Site {
    pub(crate) async fn serve_proposer(
        &self,
        caller: &Caller,
        id: &str,
        mut request: AnyRequest,
    ) -> Result<AnyAnswer> {
        if self.state.is_relaying() {
            return Err(Itinerary::decline());
        }
        check_starts_no_run(&request)?;
        let (who, name) = (&caller.context, request.row.name);
        let opens = is_by_inode(&request) || OPENS.contains(name);
        // A client has entered a subfork by the number of its mount point.
        let is_entered = ["list_conflicts", "revision"].contains(&name) && !caller.via.is_empty();
        let asks_origin = request.get::<GetSharing>().is_some_and(|it| it.origin);
        let shows = SHOWS.contains(name) || is_entered || asks_origin;
        // The other sites of a zone would not know that the key proposes.
        let top = match (opens || shows) && !self.state.is_shared() {
            true => self.use_proposal(who, id, opens).await?,
            false => None,
        };
        let Some(top) = top else {
            return self.serve_shared(caller, id, request).await;
        };
        let (fork, stores) = (fork_path(id), self.state.files(who).store_paths().await?);
        if !opens && caller.via.is_empty() && self.lacks(&fork, &stores, &mut request).await? {
            return self.serve_shared(caller, id, request).await;
        }
        let mut warnings = self.stores_passed(who, stores, &mut request).await;
        let author = Self::entering(who, id);
        warnings.extend(self.follow_fork(&author, &fork, top).await);
        let changing = self.begin_change(id, waiting::may_change(&request)).await;
        if let Some(changing) = &changing {
            changing.check_has_fork()?;
            Box::pin(self.note_writer(who, id)).await?;
        }
        let inside: Answering<'_> = Box::pin(self.serve_inside(caller, (id, top), request));
        let mut answer = inside.await?;
        answer.warnings.extend(warnings);
        Ok(answer)
    }

    /// Returns whether a read is of something that only the shared tree has: an attached store, or a state
    /// from before the fork.
    async fn lacks(&self, fork: &str, stores: &[String], request: &mut AnyRequest) -> Result<bool> {
        let (at, first) = {
            let parts = request.parts();
            let is_in_store = |path: &str| stores.iter().any(|store| is_within(path, store));
            if parts.paths.iter().any(|(path, _)| is_in_store(path)) {
                return Ok(true);
            }
            let first = parts.paths.first();
            let first = first.map(|(path, enters)| (format!("{fork}{path}"), *enters));
            (At::try_from(&parts.at)?, first)
        };
        // The revisions of a session's diff come from a review of the proposal, and may be a subzone's.
        if matches!(at, At::Latest | At::AtLeast(_)) || request.row.name == "diff_session" {
            return Ok(false);
        }
        let system = self.state.files(&Context::system());
        if let (At::Revision(revision) | At::Operation(revision), Some((path, enters))) =
            (&at, first)
            && let Some((point, rest)) = system.mount_on(&path, At::Latest, enters).await?
        {
            return Box::pin(self.lacks_beyond(&point, &rest, enters, *revision)).await;
        }
        Ok(none_if(Kind::NotFound, system.lstat(fork, at).await)?.is_none())
    }

    /// Like [`lacks`](Self::lacks) for a path through a mount point, where the revision is one of the last
    /// zone on that path. The subfork existed then if the path did, or a directory above it in that zone.
    async fn lacks_beyond(
        &self,
        point: &MountPoint,
        rest: &str,
        mut enters: bool,
        revision: Revision,
    ) -> Result<bool> {
        if self.state.mount(point.ino.0).is_none() {
            // It is only inherited, so it leads to the same files in both trees.
            return Ok(true);
        }
        let (router, system) = (Router::new(Arc::new(self.clone())), Context::system());
        let mut path = format!("{}{}", point.path, rest.trim_end_matches('/'));
        loop {
            let then = ask!(StatPath {
                path: path.clone(),
                at: nexus_api::At::revision(revision),
                no_follow: !enters
            });
            match router.call(&system, then).await.err() {
                Some(error) if error.kind() == Kind::NotFound => {}
                Some(error) if error.kind() == Kind::Unavailable => return Err(error),
                // The request itself reports any other error, with the caller's paths.
                _ => return Ok(false),
            }
            if path.len() <= point.path.len() {
                return Ok(true);
            }
            // Without `no_follow`, this would describe the mounted directory instead of the mount point.
            let now = ask!(StatPath {
                path: path.clone(),
                no_follow: true
            });
            match router.call(&system, now).await {
                Ok(found) if found.mount && enters => return Ok(true),
                Err(error) if error.kind() == Kind::Unavailable => return Err(error),
                _ => (path, enters) = (parent(&path).to_owned(), true),
            }
        }
    }

    /// Returns a warning for each attached store below the start of a walk.
    async fn stores_passed(
        &self,
        who: &Context,
        mut stores: Vec<String>,
        request: &mut AnyRequest,
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        if stores.is_empty() || !walks(request) {
            return warnings;
        }
        {
            let starts = request.parts().paths;
            stores.retain(|store| starts.iter().any(|(start, _)| is_within(store, start)));
        }
        let files = self.state.files(who);
        for store in stores {
            if files.lstat(&store, At::Latest).await.is_ok() {
                warnings.push(format!(
                    "the attached store {store} may be incomplete here; repeat the request with that path"
                ));
            }
        }
        warnings
    }

    /// Serves a request on the shared tree, and says so if the caller could expect its own changes.
    async fn serve_shared(
        &self,
        caller: &Caller,
        id: &str,
        request: AnyRequest,
    ) -> Result<AnyAnswer> {
        let name = request.row.name;
        let mut answer = self.serve_tree(caller, request).await?;
        if self.state.proposals.records.get(id).is_some() {
            if let Some(found) = answer.get_mut::<SearchAnswer>() {
                found.missing.push(NOT_INCLUDED.to_owned());
            } else if ["build_context", "diff", "diff_tree"].contains(&name) {
                answer.warnings.push(NOT_INCLUDED.to_owned());
            }
        }
        Ok(answer)
    }

    async fn serve_inside(
        &self,
        caller: &Caller,
        (id, top): (&str, Ino),
        mut request: AnyRequest,
    ) -> Result<AnyAnswer> {
        let mut caller = caller.clone();
        // The authorizer confines the changes of a proposing principal to its proposal.
        let writer = Principal {
            rights: Rights::ReadWrite,
            ..Principal::clone(&caller.context.principal)
        };
        caller.context.principal = Arc::new(writer.entering_proposal(id));
        if !caller.via.is_empty() {
            return self.serve_tree(&caller, request).await;
        }
        let mapping = Arc::new(Mapping {
            outer: "/".to_owned(),
            inner: fork_path(id),
            side: Side::Proposal,
            _keeps: None,
        });
        let watched = request.get::<Watch>().map(|it| it.query.patterns.clone());
        if let Some(undo) = request.get_mut::<Undo>() {
            undo.path_prefix.get_or_insert_with(|| "/".to_owned());
        } else if let Some(list) = request.get_mut::<ListMounts>() {
            list.path.get_or_insert_with(|| "/".to_owned());
        }
        mapping.inward_request(&mut caller.context, &mut request)?;
        if let Some(Raw(asked)) = request.get_mut::<Raw<GetAttributesRequest>>()
            && asked.ino == Ino::ROOT.0
        {
            // This is how a mount learns its root.
            asked.ino = top.0;
        } else if let Some(glob) = request.get_mut::<FindMissingGlobBase>()
            && glob.pattern.starts_with('/')
        {
            glob.pattern = globs::within(&mapping.inner, &glob.pattern);
        }
        if let (Some(patterns), Some(watch)) = (watched, request.get_mut::<Watch>()) {
            self.watch_shared_too(&caller.context, watch, patterns)
                .await?;
        }
        let (rewrite, finds_base) = (
            request.rewrite,
            request.get::<FindMissingGlobBase>().is_some(),
        );
        let answer = self.serve_tree(&caller, request).await;
        let mut answer = answer.map_err(|error| mapping.error(error))?;
        if let Some(feed) = answer.get_mut::<Box<dyn Feed>>() {
            following::follow_with(feed, self.clone(), id, top);
        } else if finds_base && let Some(Some(base)) = answer.get_mut::<Option<String>>() {
            rebase(base, &mapping.inner, "/");
        }
        rewrite(&mut answer, &(mapping as Arc<dyn Rewriter>))?;
        // A request without a path finds a mount point in both trees.
        let mut named = HashSet::new();
        answer.left_out.retain(|path| named.insert(path.clone()));
        Ok(answer)
    }

    /// Extends a watch to the changes of others, unless it leads into another zone.
    async fn watch_shared_too(
        &self,
        who: &Context,
        watch: &mut Watch,
        patterns: Vec<String>,
    ) -> Result<()> {
        let files = self.state.files(who);
        if let Some(start) = watch.query.patterns.first().map(|it| globs::start_of(it))
            && files.mount_on(&start, At::Latest, true).await?.is_none()
        {
            watch.query.patterns.extend(patterns);
        }
        Ok(())
    }
}

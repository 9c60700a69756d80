//! Reviews the merge of a fork that has subforks, and divides a request among its zones.
//!
//! Each zone reviews its own part. The parts follow one another in the pages, and their tokens are joined.

use std::sync::Arc;

use nexus_api::crossing::Outward;
use nexus_api::path::is_within;
use nexus_api::{
    Merge, MergeEntry, MergeResolution, MergeReview, ReviewMerge, Right, SelectedEntry, ask,
};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;

use crate::mounts::forking::mapping;
use crate::mounts::mapping::rebase;
use crate::mounts::names;
use crate::mounts::space::Point;
use crate::records::MountRecord;
use crate::site::Site;
use crate::transport::calls::Call;
use crate::transport::claim::Claim;
use crate::transport::messages::{ForkCall, SubforkMerge};
use crate::transport::sent::{Proto, SentContext};

/// The old and the new path of a directory that a merge moves.
type Move = (String, String);

/// A subfork, and the mount point that it is merged into.
pub(super) struct Part {
    pub subfork: Arc<MountRecord>,
    pub target: Point,
}

impl Part {
    /// Returns the request for the subzone, and takes the resolutions that concern it out of `request`.
    pub(super) fn take_request(&self, request: &mut Merge) -> Merge {
        let mut there = request.clone();
        there.fork.clone_from(&self.subfork.directory);
        there.into = Some(self.target.mount.directory.clone());
        there.resolutions = self.take_resolutions(&mut request.resolutions);
        there
    }

    fn take_resolutions(&self, all: &mut Vec<MergeResolution>) -> Vec<MergeResolution> {
        let (outer, inner) = (&self.target.path, &self.target.mount.directory);
        Vec::from_iter(all.extract_if(.., |it| rebase(&mut it.path, outer, inner)))
    }

    /// Returns the path of the mount point after the merge, and the new path of the moved directory that takes
    /// it there.
    fn destination<'m>(&self, moves: &'m [Move]) -> (String, Option<&'m String>) {
        let mut path = self.target.path.clone();
        let carriers = moves.iter().filter(|(from, _)| is_within(&path, from));
        let carrier = carriers.max_by_key(|(from, _)| from.len());
        if let Some((from, to)) = carrier {
            rebase(&mut path, from, to);
        }
        (path, carrier.map(|(_, to)| to))
    }

    /// Returns the paths in the subzone that a review's `paths` select, or `None` if they select nothing there.
    fn paths(&self, paths: &[String], moves: &[Move]) -> Option<Vec<String>> {
        let (destination, mut inside) = (self.destination(moves).0, Vec::new());
        for path in paths {
            for point in [&self.target.path, &destination] {
                let mut path = path.clone();
                if is_within(point, &path) {
                    return Some(Vec::new());
                } else if rebase(&mut path, point, &self.target.mount.directory) {
                    inside.push(path);
                }
            }
        }
        (paths.is_empty() || !inside.is_empty()).then_some(inside)
    }

    /// Gives an entry of the subzone the path that it has once the mount point has moved.
    fn follow(&self, entry: &mut MergeEntry, moves: &[Move]) {
        let (destination, Some(carrier)) = self.destination(moves) else {
            return;
        };
        if entry.before.is_some() && entry.old_path.is_none() {
            entry.old_path = Some(entry.path.clone());
        }
        for path in entry
            .needs
            .iter_mut()
            .chain(&mut entry.carries)
            .chain([&mut entry.path])
        {
            rebase(path, &self.target.path, &destination);
        }
        entry.needs.push(carrier.clone());
    }
}

/// Takes the entries of a subzone out of a selection. They all have digests, and their paths after the merge.
pub(super) fn selection_in(
    part: &Part,
    moves: &[Move],
    only: &mut Option<Vec<SelectedEntry>>,
) -> Result<Option<Vec<SelectedEntry>>> {
    let Some(only) = only else {
        return Ok(None);
    };
    let ((destination, carrier), inner) = (part.destination(moves), &part.target.mount.directory);
    let is_inside = |it: &mut SelectedEntry| {
        Some(&it.path) != carrier && rebase(&mut it.path, &destination, inner)
    };
    let inside = Vec::from_iter(only.extract_if(.., is_inside));
    match carrier.filter(|to| !inside.is_empty() && only.iter().all(|it| it.path != **to)) {
        Some(missing) => Err(Error::conflict(
            "the chosen entries cannot be merged without others, so nothing was merged; choose those too",
        )
        .with("needs", missing)),
        None => Ok(Some(inside)),
    }
}

/// Describes a call to a subzone. The reviewer of a private fork need not be able to enter it: the system then
/// asks whether it has changes, and the refusal is returned too.
pub(super) async fn subfork_call<R>(
    who: &Context,
    part: &Part,
    request: R,
    is_private: bool,
) -> Result<(Box<SubforkMerge<R>>, Option<Error>)> {
    let (mut who, mut refusal) = (who.clone(), None);
    let claim = Claim::within_cluster(&who, &part.target, Right::Change).await;
    let claim = match claim {
        Err(error) if is_private && error.kind() == Kind::PermissionDenied => {
            (who, refusal) = (Context::system(), Some(error));
            Claim::within_cluster(&who, &part.target, Right::Change).await?
        }
        claim => claim?,
    };
    let call = SubforkMerge {
        fork: part.subfork.reference.clone(),
        into: part.target.mount.reference.clone(),
        claim,
        who: SentContext(who),
        request: Proto(request),
        keeps_roles: false,
        is_private,
    };
    Ok((Box::new(call), refusal))
}

fn review_of(merge: &Merge) -> ReviewMerge {
    ask!(ReviewMerge {
        fork: merge.fork.clone(),
        into: merge.into.clone(),
        strategy: merge.strategy,
        resolutions: merge.resolutions.clone(),
    })
}

#[compile_once]
impl Site {
    /// Reviews the merge of a fork and its subforks. With `is_private`, the caller cannot open the fork.
    pub(crate) async fn review_with_subzones(
        &self,
        who: &Context,
        request: ReviewMerge,
        is_private: bool,
    ) -> Result<MergeReview> {
        let (limit, (skipped, token)) = (request.page_size()?, request.position()?);
        let (fork, into) = (request.fork.clone(), request.into.clone());
        let merge = ask!(Merge { fork, into });
        let parts = Box::pin(self.subforks_to_merge(who, &merge, is_private)).await?;
        let (mut here, mut resolutions) = (request.clone(), Vec::new());
        for part in &parts {
            resolutions.push(part.take_resolutions(&mut here.resolutions));
        }
        let files = self.state.files(who);
        let (mut review, moves) = files.review_without_mounts(&here, is_private).await?;
        for (part, resolutions) in parts.iter().zip(resolutions) {
            let (earlier, shown) = (review.total as usize, review.entries.len());
            let bytes: usize = review.entries.iter().map(MergeEntry::bytes).sum();
            let paths = part.paths(&request.paths, &moves);
            let has_room = skipped.saturating_add(shown) >= earlier
                && shown < limit
                && bytes < ReviewMerge::PAGE_BYTES;
            let (is_counted, is_listed) = (paths.is_some(), paths.is_some() && has_room);
            let there = ask!(ReviewMerge {
                fork: part.subfork.directory.clone(),
                into: Some(part.target.mount.directory.clone()),
                strategy: request.strategy,
                resolutions,
                paths: paths.unwrap_or_default(),
                diffs: request.diffs && is_listed,
                limit: Some(if is_listed { limit - shown } else { 1 }),
                cursor: token.map(|it| ReviewMerge::cursor_at(skipped.saturating_sub(earlier), it)),
            });
            let mut found = Box::pin(self.review_subfork(who, part, there, is_private)).await?;
            if is_listed {
                found
                    .entries
                    .iter_mut()
                    .for_each(|it| part.follow(it, &moves));
                review.entries.append(&mut found.entries);
            }
            if token.is_none() {
                review.token = format!("{}.{}", review.token, found.token);
            }
            review.total += if is_counted { found.total } else { 0 };
            review.hidden += found.hidden;
            review.unresolved += found.unresolved;
            review.backups.append(&mut found.backups);
            review.copied_links.append(&mut found.copied_links);
            review.new_readers.append(&mut found.new_readers);
        }
        review.set_next(skipped);
        Ok(review)
    }

    async fn review_subfork(
        &self,
        who: &Context,
        part: &Part,
        request: ReviewMerge,
        is_private: bool,
    ) -> Result<MergeReview> {
        let (mut call, refusal) = subfork_call(who, part, request, is_private).await?;
        if let Some(refusal) = &refusal {
            if !call.request.0.resolutions.is_empty() {
                return Err(Error::denied(refusal.message().to_owned()));
            }
            (call.request.0.paths, call.request.0.diffs) = (Vec::new(), false);
        }
        let zone = part.subfork.label().ok_or_else(mount_ended)?;
        let found = self
            .call::<Proto<MergeReview>>(&zone, Call::Fork(ForkCall::Review(call)))
            .await;
        let mapping = mapping(&part.target.mount, &part.target.path);
        let Proto(mut review) = found.map_err(|error| match refusal.is_some() {
            true => Error::new(
                error.kind(),
                "a zone that you cannot enter has failed the review; try again",
            ),
            false => mapping.error(error),
        })?;
        if refusal.is_some() {
            review.hidden += std::mem::take(&mut review.total);
            (review.entries, review.backups, review.unresolved) = (Vec::new(), Vec::new(), 0);
            (review.copied_links, review.new_readers) = (Vec::new(), Vec::new());
        }
        // This call does not pass the subzone's entrance, which takes the first step for a name.
        let entries = review.entries.iter_mut();
        for author in entries.filter_map(|entry| entry.author.as_mut()) {
            *author = names::of_actor(author, |id| names::leaving(&self.state.name, id));
        }
        review.outward(&mapping)?;
        Ok(review)
    }

    pub(super) async fn review_as_guest(
        &self,
        call: SubforkMerge<ReviewMerge>,
    ) -> Result<MergeReview> {
        let is_private = call.is_private;
        let (who, mut request) = self.admit_to_both(call).await?;
        match Box::pin(self.review_with_subzones(&who, request.clone(), is_private)).await {
            // The caller needs no role in a subzone in which the fork changes nothing.
            Err(error) if matches!(error.kind(), Kind::PermissionDenied | Kind::NotFound) => {
                (request.paths, request.diffs) = (Vec::new(), false);
                let system = Context::system();
                match Box::pin(self.review_with_subzones(&system, request, false)).await {
                    Ok(review) if review.total == 0 && review.backups.is_empty() => Ok(review),
                    _ => Err(error),
                }
            }
            review => review,
        }
    }

    /// Returns the directories of this zone that a merge would move.
    pub(super) async fn moves_of(
        &self,
        who: &Context,
        merge: &Merge,
        parts: &[Part],
        is_private: bool,
    ) -> Result<Vec<Move>> {
        let mut request = review_of(merge);
        for part in parts {
            part.take_resolutions(&mut request.resolutions);
        }
        let files = self.state.files(who);
        Ok(files.review_without_mounts(&request, is_private).await?.1)
    }

    /// Replaces each chosen path that has no digest by the entries that it selects, in whichever zones.
    pub(super) async fn add_digests(
        &self,
        who: &Context,
        merge: &mut Merge,
        is_private: bool,
    ) -> Result<()> {
        let mut request = review_of(merge);
        let Some(only) = &mut merge.only else {
            return Ok(());
        };
        request.paths = only
            .extract_if(.., |it| it.digest.is_none())
            .map(|it| it.path)
            .collect();
        if request.paths.is_empty() {
            return Ok(());
        }
        if is_private && merge.reviewed.is_none() {
            return Err(Error::invalid(
                "give the review's token, or the digest of each chosen entry",
            ));
        }
        let mut unmatched = request.paths.clone();
        request.limit = Some(ReviewMerge::LIMIT_MAX);
        loop {
            let page =
                Box::pin(self.review_with_subzones(who, request.clone(), is_private)).await?;
            for MergeEntry {
                path,
                old_path,
                digest,
                ..
            } in page.entries
            {
                unmatched
                    .retain(|top| !old_path.iter().chain([&path]).any(|it| is_within(it, top)));
                only.push(SelectedEntry {
                    path,
                    digest: Some(digest),
                });
            }
            request.cursor = page.next;
            if request.cursor.is_none() {
                break;
            }
        }
        match unmatched.first() {
            None => Ok(()),
            Some(path) => Err(Error::conflict(
                "the fork has no unmerged change at this path, so nothing was merged; review it again",
            )
            .with("changed", path)),
        }
    }
}

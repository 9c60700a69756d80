//! Lists and shows proposals. A proposal is visible to its author, and to the people who may make at
//! least one of its changes.

use std::ops::Bound;

use nexus_api::path::shown;
use nexus_api::{
    AcceptProposal, ListProposals, NewReaders, Proposal, ProposalPage, ProposalReview,
    ProposalState, ProposalVerdict, ReviewMerge, ReviewProposal, ask,
};
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::helpers::none_if;
use nexus_services::identity::Voucher;

use super::git_refs;
use super::review::Decision;
use super::survey::Survey;
use crate::site::Site;

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1_000;
/// The maximum number of paths that the warnings of one kind name.
const NAMED_MAX: usize = 100;
/// No token or digest of a merge has this character.
const MARK: char = '+';

/// Returns the id of the caller's own proposal.
pub(super) fn own_id(who: &Context) -> Result<&str> {
    who.principal.proposal().ok_or_else(|| {
        Error::denied(
            "this key does not propose, so it has no proposal; use a key with `--rights propose`",
        )
    })
}

pub(super) fn no_such_proposal(id: &str) -> Error {
    Error::not_found("no proposal with this id waits for you; see `nexus proposals`")
        .with("proposal", shown(id))
}

/// Returns what a review that shows a warning appends to its token and its digests.
fn mark_of(warning: &str) -> String {
    format!("{MARK}{}", &blake3::hash(warning.as_bytes()).to_hex()[..8])
}

/// Returns the warnings about what a merge does beyond its listed changes, for a review and for an acceptance.
pub(super) fn merge_warnings(new_readers: &[NewReaders], copied_links: &[String]) -> Vec<String> {
    let opened = new_readers.iter().map(|it| {
        let (path, readers) = (&it.path, it.readers.join(", "));
        format!("The proposal makes {path} readable by {readers}, unlike its original.")
    });
    let copied = copied_links
        .iter()
        .map(|path| format!("The hard link {path} becomes a separate file in the shared tree."));
    let mut warnings = Vec::new();
    for mut kind in [Vec::from_iter(opened), Vec::from_iter(copied)] {
        let more = kind.len().saturating_sub(NAMED_MAX);
        kind.truncate(NAMED_MAX);
        kind.extend((more > 0).then(|| format!("The same applies to {more} more paths.")));
        warnings.append(&mut kind);
    }
    warnings
}

#[compile_once]
impl Site {
    /// Lists the proposals that wait for the caller.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller is a person whose key may write.
    pub async fn list_proposals(&self, who: &Context, ask: ListProposals) -> Result<ProposalPage> {
        self.check_reviewer(who)?;
        let limit = ask.limit.filter(|it| *it > 0).unwrap_or(LIMIT_DEFAULT);
        if limit > LIMIT_MAX {
            let message = "a page has at most 1,000 proposals; request several smaller pages";
            return Err(Error::limit(message).with("limit", limit));
        }
        let after = ask.cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let open = self.state.proposals.records.all();
        let rest = open.range::<String, _>((after, Bound::Unbounded));
        let ids: Vec<String> = rest.take(limit + 1).map(|(id, _)| id.clone()).collect();
        let mut page = ProposalPage {
            proposals: Vec::new(),
            unexamined: 0,
            next: (ids.len() > limit).then(|| ids[limit - 1].clone()),
        };
        for id in ids.iter().take(limit) {
            who.check_deadline(self.state.clock.now())?;
            match self.waiting_for(who, id).await {
                Ok(Some(survey)) => page
                    .proposals
                    .push(self.describe_proposal(who, id, &survey).await?),
                Ok(None) => {}
                // It was closed meanwhile.
                Err(_) if self.state.proposals.records.get(id).is_none() => {}
                Err(error) if error.kind() == Kind::Unauthenticated => return Err(error),
                Err(error) if self.answers_for(who, id).await => {
                    let mut proposal = self.describe_proposal(who, id, &Survey::default()).await?;
                    Proposal::ANY_VERSION.clone_into(&mut proposal.version);
                    proposal.state = ProposalState::Open;
                    let warning = format!("The proposal cannot be examined: {}.", error.message());
                    proposal.warnings.push(warning);
                    page.proposals.push(proposal);
                }
                Err(_) => page.unexamined += 1,
            }
        }
        Ok(page)
    }

    /// Shows what accepting a proposal would change.
    ///
    /// # Errors
    ///
    /// `NotFound` unless the proposal waits for the caller or is its own, and `Conflict` if it was decided.
    pub async fn review_proposal(
        &self,
        who: &Context,
        it: ReviewProposal,
    ) -> Result<ProposalReview> {
        self.recover_decision(&it.id).await;
        // The version is read first, so that it never covers a change that the review lacks.
        let survey = match who.principal.proposal() == Some(it.id.as_str()) {
            true => Some(self.survey(who, &it.id).await?)
                .filter(|survey| !survey.is_empty())
                .ok_or_else(|| no_such_proposal(&it.id))?,
            false => self.to_decide(who, &it.id).await?,
        };
        // The marks are read before the warnings, so that they never cover one that the review lacks.
        let warnings = self.binding_warnings(who, &it.id).await?;
        let marks: String = warnings.iter().map(String::as_str).map(mark_of).collect();
        let mut proposal = self.describe_proposal(who, &it.id, &survey).await?;
        let contested = Box::pin(self.contested_refs(who, &it.id, &survey.in_conflict)).await?;
        let repacked = Box::pin(self.repack_warnings(who, &survey.in_conflict)).await?;
        proposal.warnings.extend(repacked);
        proposal.warnings.extend(git_refs::warnings(&contested));
        let request =
            ask!(ReviewMerge { ..it.{diffs, paths, strategy, resolutions, limit, cursor} });
        let mut review = self.review_page(who, &it.id, request).await?;
        let of_merge = merge_warnings(&review.new_readers, &review.copied_links);
        proposal.warnings.extend(of_merge);
        review.token.push_str(&marks);
        for entry in &mut review.entries {
            entry.digest.push_str(&marks);
        }
        Ok(ProposalReview { proposal, review })
    }

    /// Checks that an acceptance comes from a review that showed the present warnings, and leaves the
    /// merge's own token and digests in it.
    pub(super) async fn check_warning_was_shown(
        &self,
        who: &Context,
        it: &mut AcceptProposal,
    ) -> Result<()> {
        let warnings = self.binding_warnings(who, &it.id).await?;
        let entries = it.only.iter_mut().flatten();
        let digests = entries.filter_map(|entry| entry.digest.as_mut());
        for value in digests.chain(&mut it.reviewed) {
            let start = value.find(MARK).unwrap_or(value.len());
            let shown = value.split_off(start);
            if let Some(warning) = warnings.iter().find(|text| !shown.contains(&mark_of(text))) {
                return Err(Error::conflict(format!(
                    "nothing was accepted, because your review did not show the warning \"{warning}\"; \
                     review the proposal again"
                )));
            }
        }
        Ok(())
    }

    /// Shows the proposal of the caller's key.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the key does not propose.
    pub async fn own_proposal(&self, who: &Context) -> Result<Proposal> {
        let id = own_id(who)?;
        self.recover_decision(id).await;
        let survey = self.survey(who, id).await?;
        self.describe_proposal(who, id, &survey).await
    }

    async fn waiting_for(&self, who: &Context, id: &str) -> Result<Option<Survey>> {
        let survey = self.survey(who, id).await?;
        let allowed = self.first_path(who, &survey, true).await?;
        Ok(allowed.map(|_| survey))
    }

    /// Returns the changes that wait for a reviewer, or an error that says why none do.
    pub(super) async fn to_decide(&self, who: &Context, id: &str) -> Result<Survey> {
        self.check_reviewer(who)?;
        if let Some(survey) = self.waiting_for(who, id).await? {
            return Ok(survey);
        }
        let review = self.state.proposals.reviews.get(id);
        if let Some(event) = review.as_ref().map(|review| &review.event)
            && let Some((by, verdict)) = &event.decision
        {
            for path in &event.paths {
                if self.check_may_write(who, &path.existing).await.is_ok() {
                    let message =
                        "the proposal was already decided, and nothing in it waits for you";
                    let error = Error::conflict(message).with("verdict", verdict.in_words());
                    return Err(error.with("by", by));
                }
            }
        }
        Err(no_such_proposal(id))
    }

    /// Returns whether the caller is an administrator or has delegated the author's key. These people
    /// deal with a proposal that cannot be examined.
    pub(super) async fn answers_for(&self, who: &Context, id: &str) -> bool {
        let opened = self.state.proposals.records.get(id);
        let is_delegator = opened.is_some_and(|it| it.delegator == Some(who.principal.actor()));
        is_delegator || self.check_administrator(who).await.is_ok()
    }

    pub(super) async fn describe_proposal(
        &self,
        who: &Context,
        id: &str,
        survey: &Survey,
    ) -> Result<Proposal> {
        let proposals = &self.state.proposals;
        let (opened, review) = (proposals.records.get(id), proposals.reviews.get(id));
        let (author, delegator) = match (&opened, &review) {
            (Some(it), _) => (it.author.clone(), it.delegator.clone()),
            (None, Some(it)) => (it.event.author.clone(), it.event.delegator.clone()),
            (None, None) => (who.principal.actor(), None),
        };
        let event = review.as_ref().map(|review| &review.event);
        let event = event.filter(|it| it.state != ProposalState::Empty && !survey.is_empty());
        let times = [
            opened.map(|it| it.created),
            review.as_ref().map(|it| it.since),
        ];
        let since = times.into_iter().flatten().max();
        let is_author = who.principal.proposal() == Some(id);
        let decisions = review.iter().flat_map(|review| &review.decisions);
        let decisions = decisions.take_while(|it| is_author || !it.is_final());
        let decisions = decisions.map(Decision::to_api).collect();
        let mut warnings = self.binding_warnings(who, id).await?;
        if survey.hidden > 0 {
            warnings.push("The proposal has more changes, which you may not read.".to_owned());
        }
        Ok(Proposal {
            id: id.to_owned(),
            author,
            delegator,
            title: event.and_then(|event| event.title.clone()),
            state: match survey.is_empty() {
                true => ProposalState::Empty,
                false => event.map_or(ProposalState::Open, |event| event.state),
            },
            since: since.map_or_else(|| self.state.clock.now(), Timestamp),
            files: survey.files,
            hidden: survey.hidden,
            conflicts: survey.in_conflict.len() as u64,
            version: survey.version.clone(),
            warnings,
            decisions,
        })
    }

    /// Returns the warnings that the caller's review must have shown before an acceptance.
    async fn binding_warnings(&self, who: &Context, id: &str) -> Result<Vec<String>> {
        // The other keys are delegated from the author's, and end with it.
        let about_keys = match self.key_warning(id).await? {
            Some(warning) => Some(warning.to_owned()),
            None => self.writers_warning(id).await?,
        };
        let returned = self.return_warning(who, id);
        Ok(about_keys.into_iter().chain(returned).collect())
    }

    /// Tells a reviewer if another one has sent the present changes back. The time tells returns apart.
    fn return_warning(&self, who: &Context, id: &str) -> Option<String> {
        let review = self.state.proposals.reviews.get(id)?;
        if who.principal.proposal() == Some(id) {
            return None;
        }
        let caller = who.principal.actor();
        let mut decisions = review.decisions.iter().take_while(|it| !it.is_final());
        let last =
            decisions.find(|it| it.verdict == ProposalVerdict::Returned && it.by != caller)?;
        let (by, time) = (
            &last.by,
            nexus_api::time::format_rfc3339(Timestamp(last.time)),
        );
        Some(format!("The proposal was sent back by {by} at {time}."))
    }

    /// Returns a warning if the proposing key no longer works.
    pub(super) async fn key_warning(&self, id: &str) -> Result<Option<&'static str>> {
        if let Some(warning) = self.end_of_key(id).await? {
            return Ok(Some(warning));
        }
        let key = Voucher::Key(id.to_owned());
        let people = self.node.people();
        let is_refused = people.is_ok_and(|people| people.bearer(&key).is_none());
        Ok(is_refused
            .then_some("The author, or the holder of its rights, was suspended or removed."))
    }

    /// Says so if a key, or one that it was delegated from, was deleted or revoked or has expired.
    pub(super) async fn end_of_key(&self, id: &str) -> Result<Option<&'static str>> {
        let (system, now) = (Context::system(), self.state.clock.now());
        let mut next = Some(id.to_owned());
        while let Some(id) = next {
            match none_if(Kind::NotFound, self.state.keys.get(&system, &id).await)? {
                None => return Ok(Some("The author's key was deleted.")),
                Some(key) if key.revoked.is_some() => {
                    return Ok(Some("The author's key was revoked."));
                }
                Some(key) if key.expires.is_some_and(|it| it <= now) => {
                    return Ok(Some("The author's key has expired."));
                }
                Some(key) => next = key.delegated_by,
            }
        }
        Ok(None)
    }
}

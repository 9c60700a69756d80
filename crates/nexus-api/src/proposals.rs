//! Requests that submit, review and decide proposals: the changes of a key that may only propose.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::merge_review::{MergeReview, SelectedEntry};
use crate::operation::operations;
use crate::workspaces::{MergeResolution, MergeStrategy};

operations! { "proposals":
    ListProposals => ProposalPage: "list_proposals", Get "/api/v2/proposals", "Proposals/List" [Zone; Stays];
    ReviewProposal => ProposalReview:
        "review_proposal", Post "/api/v2/proposals/review", "Proposals/Review", reading [Zone; Stays];
    AcceptProposal => DecidedProposal:
        "accept_proposal", Post "/api/v2/proposals/accept", "Proposals/Accept" [Zone; Stays];
    RejectProposal => DecidedProposal:
        "reject_proposal", Post "/api/v2/proposals/reject", "Proposals/Reject" [Zone; Stays];
    ReturnProposal => DecidedProposal:
        "return_proposal", Post "/api/v2/proposals/return", "Proposals/Return" [Zone; Stays];
    SubmitProposal => Proposal: "submit_proposal", Post "/api/v2/proposals/submit", "Proposals/Submit" [Zone; Stays];
    GetOwnProposal => Proposal: "get_own_proposal", Get "/api/v2/proposals/own", "Proposals/GetOwn" [Zone; Stays];
}

/// The changes of a proposing key that no person has accepted yet.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Proposal {
    /// The public id of the proposing key. A key has one proposal at a time.
    pub id: String,
    /// The principal that proposes, as `kind:id`.
    pub author: String,
    /// The principal that delegated the author's key, as `kind:id`.
    pub delegator: Option<String>,
    /// The title with which the author submitted the proposal.
    pub title: Option<String>,
    /// Who should act next.
    pub state: ProposalState,
    /// When the proposal entered this state.
    #[serde_as(as = "Rfc3339")]
    pub since: Timestamp,
    /// The number of changed files and directories that the caller may read.
    pub files: u64,
    /// The number of further changes, which the caller may not read.
    pub hidden: u64,
    /// The number of conflicts with what others have changed.
    pub conflicts: u64,
    /// A value that changes whenever the proposed changes do. A rejection must name it.
    pub version: String,
    /// What a reviewer should know before deciding, as sentences.
    pub warnings: Vec<String>,
    /// The last few decisions about the changes of this key, newest first. Other readers than the
    /// author get only the decisions about the changes that still wait.
    pub decisions: Vec<ProposalDecision>,
}

impl Proposal {
    /// The `version` with which a rejection drops whatever the proposal has.
    pub const ANY_VERSION: &str = "*";
}

/// The state of a proposal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum ProposalState {
    /// No change waits.
    #[default]
    Empty,
    /// Changes wait, and the author has not said that they are complete.
    Open,
    /// The author has asked for a review.
    Submitted,
    /// A reviewer has sent the proposal back, and the author has not changed it since.
    Returned,
}

impl ProposalState {
    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Open => "open",
            Self::Submitted => "submitted",
            Self::Returned => "returned",
        }
    }
}

/// What a reviewer decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum ProposalVerdict {
    /// All changes are now in the shared tree.
    Accepted,
    /// Some changes are now in the shared tree, and the others still wait.
    PartlyAccepted,
    /// All changes were dropped.
    Rejected,
    /// The changes stay in the proposal, and the author is asked to revise them.
    Returned,
}

impl ProposalVerdict {
    /// Returns the verdict in words, such as `partly accepted`.
    #[must_use]
    pub const fn in_words(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::PartlyAccepted => "partly accepted",
            Self::Rejected => "rejected",
            Self::Returned => "sent back",
        }
    }
}

/// One decision of a reviewer.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ProposalDecision {
    /// What was decided.
    pub verdict: ProposalVerdict,
    /// The reviewer, as `kind:id`.
    pub by: String,
    /// When it was decided.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// The reviewer's comment for the author.
    pub comment: Option<String>,
    /// The number of files and directories that the decision concerned.
    pub files: u64,
    /// For an acceptance, its commit. For a rejection, the last revision at which the author can read
    /// the dropped changes.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
}

/// A page of proposals.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ProposalPage {
    /// The proposals, ordered by id.
    pub proposals: Vec<Proposal>,
    /// The number of proposals that are too large to examine, or lie in a zone that is down. They may
    /// wait for you too. Administrators and delegators get them in the list, with a warning.
    pub unexamined: u64,
    /// The `cursor` for the next page. Absent on the last page. A short page can have one.
    pub next: Option<String>,
}

/// A proposal, and what accepting it would change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ProposalReview {
    /// The proposal.
    pub proposal: Proposal,
    /// The changes to the shared tree.
    pub review: MergeReview,
}

/// A decision, and what it has left of the proposal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DecidedProposal {
    /// The proposal after the decision.
    pub proposal: Proposal,
    /// The decision.
    pub decision: ProposalDecision,
}

/// List the proposals that wait for a review.
///
/// The list is for people. It has the proposals with at least one change that you may make yourself.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListProposals {
    /// The maximum number of proposals to examine, at most 1,000. Defaults to 100.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Show what accepting a proposal would change.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReviewProposal {
    /// The id of the proposal.
    pub id: String,
    /// Include the diff of each file.
    #[serde(default)]
    pub diffs: bool,
    /// Only show the changes at or below these paths.
    #[serde(default)]
    pub paths: Vec<String>,
    /// How to handle conflicts: `report` (the default), `markers`, `ours` (the shared tree wins) or
    /// `theirs` (the proposal wins).
    #[serde(default)]
    pub strategy: MergeStrategy,
    /// How to resolve the conflicts at individual paths.
    #[serde(default)]
    pub resolutions: Vec<MergeResolution>,
    /// The maximum number of changes to return, at most 1,000. Defaults to 100.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Accept the changes of a proposal that you have reviewed.
///
/// Only a person can accept, and only changes that they may make themselves. The request fails with
/// `conflict` if the result is no longer the one that was reviewed.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AcceptProposal {
    /// The id of the proposal.
    pub id: String,
    /// The `token` of the review. It is required unless every item of `only` has a digest.
    pub reviewed: Option<String>,
    /// Accept only these changes. The others keep waiting.
    pub only: Option<Vec<SelectedEntry>>,
    /// The `strategy` of the review.
    #[serde(default)]
    pub strategy: MergeStrategy,
    /// The `resolutions` of the review.
    #[serde(default)]
    pub resolutions: Vec<MergeResolution>,
    /// A comment for the author, of at most 4,000 bytes.
    pub comment: Option<String>,
}

/// Reject a proposal, and drop its changes.
///
/// Only a person who may make all its changes can reject it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RejectProposal {
    /// The id of the proposal.
    pub id: String,
    /// The `version` of the proposal that you have seen. The request fails with `conflict` if the
    /// proposal has changed since. `*` also drops changes that you have not seen.
    pub version: String,
    /// A comment for the author, of at most 4,000 bytes.
    pub comment: Option<String>,
}

/// Send a proposal back to its author with a comment. Its changes are kept.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReturnProposal {
    /// The id of the proposal.
    pub id: String,
    /// What the author should change, in at most 4,000 bytes.
    pub comment: String,
}

/// Ask for a review of the changes that your key has proposed.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SubmitProposal {
    /// What the changes do, in one line of at most 200 bytes.
    pub title: String,
}

/// Show the proposal of your key, with the verdicts and comments of its reviewers.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetOwnProposal {}

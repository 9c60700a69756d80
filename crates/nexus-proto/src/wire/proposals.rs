//! Protobuf conversions for proposals.

use nexus_api::{ProposalState, ProposalVerdict};

use super::{enumerations, messages, requests};

enumerations! {
    ProposalState = ProposalState { Empty, Open, Submitted, Returned };
    ProposalVerdict = ProposalVerdict { Accepted, PartlyAccepted, Rejected, Returned };
}

messages! {
    Proposal = Proposal {
        id, author, delegator, title, state, since = since_ns, files, hidden, conflicts, version,
        warnings, decisions,
    }
    ProposalDecision = ProposalDecision { verdict, by, time = time_ns, comment, files, revision, }
    ProposalPage = ListProposalsResponse { proposals, unexamined, next, }
    ProposalReview = ProposalReview { proposal, review, }
    DecidedProposal = DecidedProposal { proposal, decision, }
}

requests! {
    ListProposals = ListProposalsRequest { limit, cursor, }
    ReviewProposal = ReviewProposalRequest {
        id, diffs, paths, strategy, resolutions, limit, cursor,
    }
    AcceptProposal = AcceptProposalRequest { id, reviewed, only, strategy, resolutions, comment, }
    RejectProposal = RejectProposalRequest { id, version, comment, }
    ReturnProposal = ReturnProposalRequest { id, comment, }
    SubmitProposal = SubmitProposalRequest { title, }
    GetOwnProposal = GetOwnProposalRequest {}
}

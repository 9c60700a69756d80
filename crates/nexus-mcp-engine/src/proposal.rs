//! The tool `proposal`, and the note that tells a model that its changes are only proposed. Both
//! exist only for a key that proposes.

use nexus_api::{GetOwnProposal, Proposal, ProposalState, SubmitProposal, ask};
use nexus_kernel::Result;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::answer::Answer;
use crate::tools::{Call, tools};

pub(crate) const NOTE: &str = "[proposed: your changes to files stay private until a person accepts \
     them; when you are done, call `proposal` with a title]";

tools! { TOOLS:
    proposal, Adds, show_or_submit, Submit:
        "Your changes to files are a proposal: you see them, but others do only after a person \
         accepts them. Call this without arguments to read the reviewers' verdicts and comments, \
         for example before a task. Call it with a `title` when you are done, to ask for a review.";
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Submit {
    /// What your changes do, in one line.
    title: Option<String>,
}

async fn show_or_submit(call: &Call<'_>, submit: Submit) -> Result<Answer> {
    let proposal = match submit.title {
        Some(title) => call.files.call(ask!(SubmitProposal { title })).await?,
        None => call.files.call(GetOwnProposal::default()).await?,
    };
    Ok(Answer::Text(describe(&proposal)))
}

fn describe(proposal: &Proposal) -> String {
    let (id, files) = (&proposal.id, proposal.files);
    let mut lines = vec![match proposal.state {
        ProposalState::Empty => "No change of yours waits for a review.".to_owned(),
        ProposalState::Open => format!("Proposal {id} is not submitted. Changed paths: {files}."),
        ProposalState::Submitted => {
            format!("Proposal {id} waits for a person's review. Changed paths: {files}.")
        }
        ProposalState::Returned => {
            format!("Proposal {id} was sent back. Revise the files, and submit it again.")
        }
    }];
    lines.extend(proposal.warnings.iter().cloned());
    if proposal.conflicts > 0 {
        let conflicts = proposal.conflicts;
        lines.push(format!(
            "Paths that conflict with the changes of others: {conflicts}."
        ));
    }
    for decision in &proposal.decisions {
        let (time, verdict) = (
            nexus_api::time::format_rfc3339(decision.time),
            decision.verdict.in_words(),
        );
        let comment = decision.comment.as_ref().map(|it| format!(": {it}"));
        let (by, comment) = (&decision.by, comment.unwrap_or_default());
        lines.push(format!("{time} {verdict} by {by}{comment}"));
    }
    lines.join("\n")
}

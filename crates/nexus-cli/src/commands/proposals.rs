//! `nexus proposals`: lists, shows and decides the changes that proposing keys have made.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use nexus_api::{
    AcceptProposal, DecidedProposal, GetOwnProposal, ListProposals, MergeStrategy, Proposal,
    ProposalDecision, ProposalReview, RejectProposal, ReturnProposal, ReviewMerge, ReviewProposal,
    SelectedEntry, SubmitProposal, ask,
};
use nexus_client::{Client, Error, Result};

use super::workspace::review::entry as entry_lines;
use crate::app::App;
use crate::format::{count, printable, printable_lines};
use crate::location::RemotePath;
use crate::report::{confirmation, note, warn, warn_all};
use crate::style::Style;

mod seen;

use seen::{Change, Seen, is_chosen};

#[derive(Args, Debug)]
#[command(after_help = "\
The changes of a key with `--rights propose` stay private until a person accepts them. `show`
remembers what it has printed, and `accept` and `reject` refuse whatever you have not seen.

Examples:
  nexus proposals                                  List what waits for you
  nexus proposals show 3f9a1c27b0de                Read the changes
  nexus proposals accept 3f9a1c27b0de              Accept all of them
  nexus proposals accept 3f9a1c27b0de /docs        Accept those below /docs
  nexus proposals return 3f9a1c27b0de -m 'Add a test'")]
pub struct Proposals {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the proposals that wait for your review
    List,
    /// Show what accepting a proposal would change
    Show(Chosen),
    /// Accept the changes that you have seen
    Accept {
        #[command(flatten)]
        chosen: Chosen,
        /// The token of a review that was made elsewhere, instead of what `show` has printed here
        #[arg(long, value_name = "TOKEN")]
        reviewed: Option<String>,
        /// A comment for the author
        #[arg(short = 'm', long, value_name = "TEXT")]
        comment: Option<String>,
    },
    /// Drop all changes of a proposal
    Reject {
        /// The id of the proposal
        id: String,
        /// Also drop changes that you have not seen
        #[arg(long)]
        force: bool,
        /// A comment for the author
        #[arg(short = 'm', long, value_name = "TEXT")]
        comment: Option<String>,
    },
    /// Send a proposal back to its author, who keeps the changes
    Return {
        /// The id of the proposal
        id: String,
        /// What the author should change
        #[arg(short = 'm', long, value_name = "TEXT")]
        comment: String,
    },
    /// Ask for a review of your own changes
    Submit {
        /// What the changes do, in one line
        title: String,
    },
    /// Show your own proposal, with the verdicts and comments of its reviewers
    Status,
}

#[derive(Args, Debug)]
struct Chosen {
    /// The id of the proposal
    id: String,
    /// Only the changes at or below these paths
    paths: Vec<RemotePath>,
    /// How to handle conflicts: report, markers, ours (the shared tree wins) or theirs (the proposal wins)
    #[arg(long, value_name = "STRATEGY", default_value = "report")]
    strategy: MergeStrategy,
}

impl Proposals {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let decided = match self.action.unwrap_or(Action::List) {
            Action::List => return list(app, &client).await,
            Action::Show(chosen) => return chosen.show(app, &client).await,
            Action::Submit { title } => {
                let own = client.call(ask!(SubmitProposal { title })).await?;
                return show_proposal(app, &own);
            }
            Action::Status => {
                let own = client.call(GetOwnProposal::default()).await?;
                return show_proposal(app, &own);
            }
            Action::Accept {
                chosen,
                reviewed,
                comment,
            } => {
                let mut request = match reviewed {
                    Some(token) => chosen.reviewed_as(token),
                    None => chosen.as_seen(&client).await?,
                };
                request.comment = comment;
                let decided = client.call(request).await?;
                forget(&chosen.id, &chosen.paths);
                decided
            }
            Action::Reject { id, force, comment } => {
                let version = match force {
                    true => Proposal::ANY_VERSION.to_owned(),
                    false => seen_version(&client, &id).await?,
                };
                let request = ask!(RejectProposal {
                    id,
                    version,
                    comment
                });
                let decided = client.call(request).await?;
                forget(&decided.proposal.id, &[]);
                decided
            }
            Action::Return { id, comment } => {
                client.call(ask!(ReturnProposal { id, comment })).await?
            }
        };
        warn_all(&decided.proposal.warnings);
        app.out
            .show_value(&decided, |_| confirmation(outcome(&decided)))
    }
}

/// The decision stands, so a failure is only a warning.
fn forget(id: &str, chosen: &[RemotePath]) {
    if let Err(error) = Seen::forget(id, chosen) {
        warn(&error.to_string());
    }
}

async fn list(app: &mut App, client: &Client) -> Result<()> {
    let (mut cursor, mut is_empty) = (None, true);
    loop {
        let page = client.call(ask!(ListProposals { cursor })).await?;
        for proposal in &page.proposals {
            app.out.show_value(proposal, |style| {
                let warnings = proposal.warnings.iter().map(|it| format!("  {it}"));
                printable_lines(std::iter::once(line(proposal, style)).chain(warnings))
            })?;
            is_empty = false;
        }
        if page.unexamined > 0 {
            let missing = count(page.unexamined, "proposal");
            warn(&format!(
                "{missing} could not be examined; an administrator's list says why"
            ));
        }
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }
    if is_empty && !app.out.is_json() {
        note("no proposal waits for you");
    }
    Ok(())
}

impl Chosen {
    async fn page(
        &self,
        client: &Client,
        diffs: bool,
        cursor: Option<String>,
    ) -> Result<ProposalReview> {
        let request = ask!(ReviewProposal {
            id: self.id.clone(),
            paths: self.paths.iter().map(ToString::to_string).collect(),
            strategy: self.strategy,
            limit: Some(ReviewMerge::LIMIT_MAX),
            diffs,
            cursor
        });
        client.call(request).await
    }

    async fn show(self, app: &mut App, client: &Client) -> Result<()> {
        let mut page = self.page(client, true, None).await?;
        let mut seen = Seen {
            version: self.paths.is_empty().then(|| page.proposal.version.clone()),
            warnings: page.proposal.warnings.clone(),
            changes: BTreeSet::new(),
        };
        if !app.out.is_json() {
            show_proposal(app, &page.proposal)?;
        }
        loop {
            let entries = &page.review.entries;
            app.out.show_value(&page, |style| {
                let lines = entries.iter().flat_map(|it| entry_lines(it, style));
                lines.collect::<Vec<_>>().join("\n")
            })?;
            let changes = entries
                .iter()
                .map(|it| (it.path.clone(), it.digest.clone()));
            seen.changes.extend(changes);
            match page.review.next.take() {
                Some(next) => page = self.page(client, true, Some(next)).await?,
                None => break,
            }
        }
        app.out.flush()?;
        if page.review.unresolved > 0 {
            note(self.advice_on_conflicts(client).await);
        }
        if let Err(error) = seen.remember(&self.id, &self.paths) {
            warn(&error.to_string());
            let token = &page.review.token;
            warn(&format!(
                "this review is not remembered; accept it with the same arguments and \
                 `--reviewed {token}`"
            ));
        }
        Ok(())
    }

    /// The kind of a conflict does not tell whether the proposal can win it, so this asks the node.
    async fn advice_on_conflicts(&self, client: &Client) -> &'static str {
        let request = ask!(ReviewProposal {
            id: self.id.clone(),
            strategy: MergeStrategy::Theirs,
            limit: Some(1)
        });
        match client.call(request).await {
            Ok(page) if page.review.unresolved > 0 => {
                "the proposal cannot win all of its conflicts; keep the shared tree's side with \
                 `--strategy ours`, accept other paths, or send it back"
            }
            _ => "add `--strategy theirs` to see the proposal's side of the conflicts",
        }
    }

    fn reviewed_as(&self, token: String) -> AcceptProposal {
        let select = |path: &RemotePath| SelectedEntry {
            path: path.to_string(),
            digest: None,
        };
        ask!(AcceptProposal {
            only: (!self.paths.is_empty()).then(|| self.paths.iter().map(select).collect()),
            reviewed: Some(token),
            strategy: self.strategy,
            id: self.id.clone()
        })
    }

    /// Returns the request for the chosen changes, if they are those that `show` has last printed.
    async fn as_seen(&self, client: &Client) -> Result<AcceptProposal> {
        let seen = Seen::of(&self.id)?;
        let (mut present, mut cursor) = (BTreeSet::<Change>::new(), None);
        let token = loop {
            let ProposalReview { proposal, review } = self.page(client, false, cursor).await?;
            let mut warnings = proposal.warnings.iter();
            if let Some(warning) = warnings.find(|it| !seen.warnings.contains(*it)) {
                return Err(self.unseen().with("warning", warning));
            }
            present.extend(review.entries.into_iter().map(|it| (it.path, it.digest)));
            cursor = review.next;
            if cursor.is_none() {
                break review.token;
            }
        };
        if let Some((path, _)) = present.difference(&seen.changes).next() {
            return Err(self.unseen().with("path", path));
        }
        // The other changes may be harmful without it, as a removal is without its replacement.
        let withdrawn = |it: &&Change| is_chosen(&self.paths, &it.0) && !present.contains(*it);
        if let Some((path, _)) = seen.changes.iter().find(withdrawn) {
            return Err(self.unseen().with("withdrawn", path));
        }
        if self.paths.is_empty() {
            return Ok(self.reviewed_as(token));
        }
        let is_unchanged = |top: &&RemotePath| {
            let mut changes = present.iter();
            !changes.any(|it| nexus_api::path::is_within(&it.0, top.as_str()))
        };
        if let Some(path) = self.paths.iter().find(is_unchanged) {
            let message =
                "the proposal changes nothing at this path; name a path that `show` lists";
            return Err(Error::not_found(message).with("path", path));
        }
        let select = |(path, digest): Change| SelectedEntry {
            path,
            digest: Some(digest),
        };
        Ok(ask!(AcceptProposal {
            only: Some(present.into_iter().map(select).collect()),
            strategy: self.strategy,
            id: self.id.clone()
        }))
    }

    fn unseen(&self) -> Error {
        let option = match self.strategy {
            MergeStrategy::Report => String::new(),
            other => format!(" --strategy {}", other.as_str()),
        };
        Error::conflict(format!(
            "nothing was accepted, because you have not seen the proposal as it is now; read it \
             with `nexus proposals show {}{option}`",
            self.id
        ))
    }
}

async fn seen_version(client: &Client, id: &str) -> Result<String> {
    let request = ask!(ReviewProposal {
        id: id.to_owned(),
        limit: Some(1)
    });
    let version = client.call(request).await?.proposal.version;
    if Seen::of(id)?.version.as_ref() == Some(&version) {
        return Ok(version);
    }
    Err(Error::conflict(format!(
        "nothing was rejected, because the proposal has changes that you have not seen; read them \
         with `nexus proposals show {id}`, or add --force"
    )))
}

fn line(proposal: &Proposal, style: Style) -> String {
    let mut parts = vec![
        proposal.id.clone(),
        proposal.state.as_str().to_owned(),
        style.time(proposal.since),
        match &proposal.delegator {
            Some(delegator) => format!("{} for {delegator}", proposal.author),
            None => proposal.author.clone(),
        },
        count(proposal.files, "change"),
    ];
    parts.extend((proposal.conflicts > 0).then(|| count(proposal.conflicts, "conflict")));
    parts.extend(proposal.title.clone());
    parts.join("  ")
}

fn decision_lines(decision: &ProposalDecision, style: Style) -> Vec<String> {
    let (verdict, time) = (decision.verdict.in_words(), style.time(decision.time));
    let revision = decision.revision.map(|it| format!(", revision {it}"));
    let (by, revision) = (&decision.by, revision.unwrap_or_default());
    let mut lines = vec![format!("  {verdict} by {by} at {time}{revision}")];
    let comment = decision.comment.iter().flat_map(|it| it.lines());
    lines.extend(comment.map(|it| format!("    {it}")));
    lines
}

fn show_proposal(app: &mut App, proposal: &Proposal) -> Result<()> {
    app.out.show_value(proposal, |style| {
        let mut lines = vec![line(proposal, style)];
        lines.extend(proposal.warnings.iter().map(|it| format!("  {it}")));
        let decisions = proposal.decisions.iter();
        lines.extend(decisions.flat_map(|it| decision_lines(it, style)));
        printable_lines(lines)
    })
}

fn outcome(decided: &DecidedProposal) -> String {
    let DecidedProposal { proposal, decision } = decided;
    let mut text = format!(
        "{} {}: {}",
        decision.verdict.in_words(),
        proposal.id,
        count(decision.files, "change")
    );
    text.extend(decision.revision.map(|it| format!(", revision {it}")));
    let left = proposal.files + proposal.hidden;
    text.extend((left > 0).then(|| format!("; {left} left in the proposal")));
    printable(&text)
}

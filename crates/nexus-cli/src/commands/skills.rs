//! `skills`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use nexus_api::{
    DecideSkill, ExportSkill, GetSkill, ImportSkills, InstallSkill, ListSkillProposals, ListSkills,
    PublishSkill, Skill, SkillProposal, SkillTier, ask,
};
use nexus_client::{Client, Error, Result};
use tokio::io::AsyncWriteExt;

use crate::app::App;
use crate::exit::Exit;
use crate::format::printable;
use crate::io::{io_error, read_at_most};
use crate::location::RemotePath;
use crate::report;
use crate::shared_args::named;
use crate::style::Style;

/// More than any archive that a node takes.
const ARCHIVE_BYTES_MAX: u64 = 20 << 20;

#[derive(Args, Debug)]
#[command(after_help = "\
A skill is a directory with a SKILL.md: in .agents/skills of a workspace, in /skills/shared or in
/skills/system. Where a command takes a SKILL, that is its name or the path of its directory on the node.

Examples:
  nexus cp -r ./pdf-forms nx:/drafts/pdf-forms
  nexus skills validate /drafts/pdf-forms
  nexus skills install /drafts/pdf-forms --workspace /projects/billing
  nexus skills publish /drafts/pdf-forms
  nexus skills search fill in a form")]
pub struct Skills {
    /// Whose .agents/skills count; the directory of your key unless given
    #[arg(long, global = true, value_name = "DIRECTORY")]
    workspace: Option<RemotePath>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Args, Debug)]
struct Target {
    /// Into which: workspace; for administrators also shared and system
    #[arg(long, default_value = "workspace", value_parser = named::<SkillTier>)]
    tier: SkillTier,
    /// Over one of the same name
    #[arg(long)]
    replace: bool,
}

#[derive(Args, Debug)]
struct Decision {
    /// Of the proposal
    id: String,
    /// For who proposed it
    #[arg(long)]
    reason: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Use {
    /// List those that you can use
    #[command(alias = "ls")]
    List,
    /// List those that fit a task, the best first
    Search {
        /// What is to be done
        #[arg(required = true)]
        words: Vec<String>,
    },
    /// Say what is wrong with one; the status is 1 if anything is
    #[command(alias = "show")]
    Validate {
        /// Which
        skill: String,
    },
    /// Copy one into a tier, with those that it needs
    Install {
        /// Which
        skill: String,
        /// What the copy is called
        #[arg(long)]
        name: Option<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Install those in a zip archive of this computer
    Import {
        /// The archive
        file: PathBuf,
        #[command(flatten)]
        target: Target,
    },
    /// Write one, with those that it needs, to a new zip archive on this computer
    Export {
        /// Which
        skill: String,
        /// The archive
        file: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
enum Action {
    #[command(flatten)]
    Use(Use),
    /// Propose one for everybody, and print the id of the proposal
    Publish {
        /// Which
        skill: String,
        /// For who decides
        #[arg(long)]
        comment: Option<String>,
    },
    /// List what was proposed
    Proposals,
    /// Let a proposed one be shared
    Approve(Decision),
    /// Turn a proposal down
    Reject(Decision),
}

impl Skills {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let workspace = self.workspace.map(|path| path.to_string());
        let decided = |Decision { id, reason }, approve| {
            client.call(ask!(DecideSkill {
                id,
                reason,
                approve
            }))
        };
        let proposals = match self.action {
            Action::Use(action) => {
                let checks = matches!(action, Use::Validate { .. });
                let lists = matches!(action, Use::List | Use::Search { .. });
                let skills = action.run(&client, workspace).await?;
                if checks
                    && skills
                        .iter()
                        .any(|skill| skill.problems.len() + skill.warnings.len() > 0)
                {
                    app.exit = Exit::Failure;
                }
                for skill in skills.iter().filter(|_| !lists) {
                    skill.warnings.iter().for_each(|warning| {
                        report::warn(&printable(&format!("{}: {warning}", skill.name)));
                    });
                }
                return app.out.show_each(&skills, line);
            }
            Action::Publish {
                skill: name,
                comment,
            } => {
                let publish = ask!(PublishSkill {
                    name,
                    workspace,
                    comment
                });
                let new = client.call(publish).await?;
                report::warn_all(&new.warnings);
                return app.out.show_each(&[new], |new, _| new.id.clone());
            }
            Action::Proposals => client.call(ListSkillProposals::default()).await?.proposals,
            Action::Approve(decision) => vec![decided(decision, true).await?],
            Action::Reject(decision) => vec![decided(decision, false).await?],
        };
        for decided in &proposals {
            report::warn_all(&decided.warnings);
        }
        app.out.show_each(&proposals, proposal)
    }
}

impl Use {
    /// Answers the skills to show.
    async fn run(self, client: &Client, workspace: Option<String>) -> Result<Vec<Skill>> {
        Ok(match self {
            Self::List => client.call(ask!(ListSkills { workspace })).await?.skills,
            Self::Search { words } => {
                let query = Some(words.join(" "));
                client
                    .call(ask!(ListSkills { workspace, query }))
                    .await?
                    .skills
            }
            Self::Validate { skill: name } => {
                vec![client.call(ask!(GetSkill { name, workspace })).await?]
            }
            Self::Install {
                skill,
                name,
                target,
            } => {
                let Target { tier, replace } = target;
                let install = ask!(InstallSkill {
                    name: skill,
                    rename: name,
                    workspace,
                    tier,
                    replace
                });
                client.call(install).await?.skills
            }
            Self::Import { file, target } => {
                let (zip, Target { tier, replace }) = (read(file).await?.into(), target);
                let import = ask!(ImportSkills {
                    zip,
                    workspace,
                    tier,
                    replace
                });
                client.call(import).await?.skills
            }
            Self::Export { skill: name, file } => {
                let export = ask!(ExportSkill {
                    name,
                    workspace,
                    dependencies: true
                });
                write(file, &client.call(export).await?.zip).await?;
                Vec::new()
            }
        })
    }
}

async fn write(file: PathBuf, zip: &[u8]) -> Result<()> {
    let written = async {
        let mut new = tokio::fs::File::create_new(&file).await?;
        new.write_all(zip).await?;
        new.sync_all().await
    };
    written
        .await
        .map_err(|why| io_error("could not write the archive", &why).with("file", file.display()))
}

async fn read(file: PathBuf) -> Result<Vec<u8>> {
    let failed = |why| io_error("could not read the archive", &why).with("file", file.display());
    let input = tokio::fs::File::open(&file).await.map_err(failed)?;
    let bytes = read_at_most(input, ARCHIVE_BYTES_MAX)
        .await
        .map_err(failed)?;
    match bytes.len() as u64 {
        ARCHIVE_BYTES_MAX => {
            Err(Error::limit("an archive of skills has at most 16 MiB")
                .with("file", file.display()))
        }
        _ => Ok(bytes),
    }
}

fn line(skill: &Skill, _: Style) -> String {
    match skill.problems.is_empty() {
        true => format!(
            "{}  {}  {}",
            skill.name,
            skill.path,
            skill
                .description
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ")
        ),
        false => format!(
            "{}  {}  NOT VALID: {}",
            skill.name,
            skill.path,
            skill.problems.join("; ")
        ),
    }
}

fn proposal(one: &SkillProposal, _: Style) -> String {
    format!(
        "{}  {}  by {}  {}  {}",
        one.id,
        one.status,
        one.by,
        one.path,
        one.reason
            .as_ref()
            .or(one.comment.as_ref())
            .map_or("", String::as_str)
    )
}

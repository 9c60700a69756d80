//! The commands for roles and groups: `share`, `unshare`, `restrict`, `who`, `why` and `groups`.

use clap::{Args, Subcommand};
use nexus_api::{
    ChangeGroup, ExplainAccess, GetSharing, Grant, ListGroups, Restrict as AskRestrict, Role,
    Share as AskShare, Sharing, Unshare as AskUnshare, Verdict, ask,
};
use nexus_client::{Error, Result};

use crate::app::App;
use crate::exit::Exit;
use crate::format::{printable, shell_word};
use crate::location::RemotePath;
use crate::report::{note, warn};
use crate::style::Style;

#[derive(Args, Debug)]
#[command(after_help = "\
A viewer can read, an editor can also write, and an owner can also share. The role denied blocks all
access. A role never grants more than the caller's API key allows. Until a directory is restricted,
every key that is not denied can use it.

Examples:
  nexus restrict /reports
  nexus share /reports --with ann --as editor --until friday
  nexus share /reports/2026 --with group:auditors
  nexus share /reports/summary.pdf --with everyone
  nexus share /project/secrets --with agent:coder --as denied")]
pub struct Share {
    /// The file or directory to share; a directory includes everything below it
    path: RemotePath,
    /// Who gets the role: a user, an agent, a group or everyone
    #[arg(long, value_name = "NAME")]
    with: String,
    /// The role: viewer, editor, owner or denied [default: viewer]
    // This option replaces the global `--as` because it has the same id.
    #[arg(long = "as", id = "on_behalf_of", value_name = "ROLE")]
    role: Option<String>,
    /// When the role expires: a time, a day of the week (at its end), or a duration such as 2h
    #[arg(long, visible_alias = "for", value_name = "WHEN")]
    until: Option<String>,
}

impl Share {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        app.clear_on_behalf_of();
        let role = self
            .role
            .as_deref()
            .map_or(Ok(Role::Viewer), role)
            .map_err(Error::invalid)?;
        let until = app.optional_moment(self.until.as_deref()).await?;
        let asked = ask!(AskShare {
            path: self.path.to_string(),
            with: self.with,
            role,
            until
        });
        let sharing = app.client().await?.call(asked).await?;
        show(app, &sharing)?;
        if sharing.restricted_at.is_none() && role != Role::Denied && !app.out.is_json() {
            app.out.flush()?;
            note(&format!(
                "other keys still have access until you run `nexus restrict {}`, or \
                 restrict a parent directory",
                shell_word(&sharing.path)
            ));
        }
        Ok(())
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  nexus unshare /reports --with ann")]
pub struct Unshare {
    /// The file or directory that the role was granted on
    path: RemotePath,
    /// The user, agent or group that loses the role
    #[arg(long, visible_alias = "from", value_name = "NAME")]
    with: String,
}

impl Unshare {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let asked = ask!(AskUnshare {
            path: self.path.to_string(),
            with: self.with
        });
        let sharing = app.client().await?.call(asked).await?;
        show(app, &sharing)
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
A restricted directory is visible only to administrators and to those that it is shared with. You
keep access as its owner.

Examples:
  nexus restrict /reports
  nexus restrict /                 Users see only what is shared with them
  nexus restrict /reports --lift")]
pub struct Restrict {
    /// The directory to restrict
    path: RemotePath,
    /// Remove the restriction
    #[arg(long)]
    lift: bool,
}

impl Restrict {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let asked = ask!(AskRestrict {
            path: self.path.to_string(),
            lift: self.lift
        });
        let sharing = app.client().await?.call(asked).await?;
        let mut grants = sharing.grants.iter().filter(|it| it.role != Role::Denied);
        if !self.lift && grants.any(|it| it.subject == "group:+everyone") {
            warn(&format!(
                "everyone still has a role in this mounted zone; remove it with `nexus unshare {} --with +everyone`",
                shell_word(&sharing.path)
            ));
        }
        show(app, &sharing)
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  nexus who /reports/2026")]
pub struct Who {
    /// A file or directory
    path: RemotePath,
}

impl Who {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let sharing = app
            .client()
            .await?
            .call(ask!(GetSharing {
                path: self.path.to_string()
            }))
            .await?;
        show(app, &sharing)
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
The result is based on roles only; an API key may allow less. The exit status is 1 if the action is
denied.

Example:
  nexus why ann write /reports/2026")]
pub struct Why {
    /// A user or an agent
    name: String,
    /// The action to explain: read, write or share
    #[arg(value_parser = role)]
    action: Role,
    /// A file or directory
    path: RemotePath,
}

impl Why {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let asked = ask!(ExplainAccess {
            path: self.path.to_string(),
            subject: self.name,
            role: self.action
        });
        let verdict = app.client().await?.call(asked).await?;
        show_verdict(app, &verdict)
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus groups add auditors ann agent:checker group:interns
  nexus groups remove auditors ann
  nexus groups list")]
pub struct Group {
    #[command(subcommand)]
    action: GroupAction,
}

#[derive(Debug, Subcommand)]
enum GroupAction {
    /// Add members to a group, creating the group if it does not exist
    Add(Members),
    /// Remove members from a group
    #[command(alias = "rm")]
    Remove(Members),
    /// List the groups and their members
    #[command(alias = "ls")]
    List,
}

#[derive(Args, Debug)]
struct Members {
    /// The group's name
    name: String,
    /// Users, agents and groups
    #[arg(required = true)]
    members: Vec<String>,
}

impl Group {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let groups = match self.action {
            GroupAction::Add(Members { name, members: add }) => {
                vec![client.call(ask!(ChangeGroup { name, add })).await?]
            }
            GroupAction::Remove(Members {
                name,
                members: remove,
            }) => vec![client.call(ask!(ChangeGroup { name, remove })).await?],
            GroupAction::List => client.call(ListGroups::default()).await?,
        };
        for group in groups {
            app.out.show_value(&group, |_| {
                let directory = group
                    .scim_name
                    .as_ref()
                    .map(|name| format!(" (SCIM: {name})"))
                    .unwrap_or_default();
                printable(&format!(
                    "{}{directory}: {}",
                    group.name,
                    group.members.join(" ")
                ))
            })?;
        }
        Ok(())
    }
}

pub(super) fn role(text: &str) -> Result<Role, &'static str> {
    match text.to_lowercase().as_str() {
        "viewer" | "view" | "reader" | "read" => Ok(Role::Viewer),
        "editor" | "edit" | "writer" | "write" => Ok(Role::Editor),
        "owner" | "own" | "share" => Ok(Role::Owner),
        "denied" | "deny" => Ok(Role::Denied),
        _ => Err("expected viewer (or read), editor (or write), owner (or share), or denied"),
    }
}

fn show(app: &mut App, sharing: &Sharing) -> Result<()> {
    app.out.show_value(sharing, |style| {
        let mut text = printable(&match &sharing.restricted_at {
            Some(top) if *top == sharing.path => format!("{top} is restricted"),
            Some(top) => format!("{} is in {top}, which is restricted", sharing.path),
            None => format!("{} is open to every key that is not denied", sharing.path),
        });
        text += &grant_lines(&sharing.grants, &sharing.path, style);
        for link in &sharing.hard_links {
            let name = link
                .path
                .as_deref()
                .unwrap_or("a path that is hidden from you");
            let access = match link.restricted {
                true => "restricted",
                false => "open to every key that is not denied",
            };
            text += &format!(
                "\nit has a hard link at {}, which is {access}",
                printable(name)
            );
            text += &grant_lines(
                &link.grants,
                link.path.as_deref().unwrap_or_default(),
                style,
            );
        }
        text
    })
}

fn grant_lines(grants: &[Grant], path: &str, style: Style) -> String {
    let mut text = String::new();
    for grant in grants {
        text += &format!(
            "\n  {:<6}  {}",
            grant.role.as_str(),
            printable(&grant.subject)
        );
        if grant.path != path {
            text += &format!("  from {}", printable(&grant.path));
        }
        if let Some(end) = grant.until {
            text += &format!("  until {}", style.time(end));
        }
    }
    text
}

pub(super) fn show_verdict(app: &mut App, verdict: &Verdict) -> Result<()> {
    if !verdict.allowed {
        app.exit = Exit::Failure;
    }
    let word = if verdict.allowed { "yes" } else { "no" };
    let text = |_| {
        verdict
            .reasons
            .iter()
            .fold(word.to_owned(), |text, reason| {
                text + "\n  " + &printable(reason)
            })
    };
    app.out.show_value(verdict, text)
}

//! `nexus users` and `nexus login`: manage user accounts, and log in with a password.

use clap::{Args, Subcommand};
use nexus_api::{
    CreateScimToken, CreateUser, DeleteUser, ListUsers, SetPassword, SignIn, UpdateUser, User, ask,
};
use nexus_client::{Client, Result, Rights};

use super::keys::show_secret;
use crate::app::App;
use crate::password;

mod offboard;

#[derive(Args, Debug)]
#[command(after_help = "\
An account lets a person log in. Its rights also limit all of that person's keys, agents and links.

Examples:
  nexus users add ann --email ann@example.org
  nexus users password ann
  nexus users set ann --rights read-only
  nexus users disable ann
  nexus users offboard ann --to bob --dry-run")]
pub struct Users {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create an account
    #[command(alias = "create")]
    Add(Account),
    /// List the accounts
    #[command(alias = "ls")]
    List,
    /// Change an account
    #[command(alias = "update")]
    Set {
        #[command(flatten)]
        account: Account,
        /// Hand the account to the external directory, which knows the person by this user name; an
        /// empty name takes it back
        #[arg(long, value_name = "USERNAME")]
        scim_name: Option<String>,
    },
    /// Set a password, read from the terminal or standard input; users who are not administrators
    /// must enter their current password first
    #[command(alias = "passwd")]
    Password {
        /// The user [default: you]
        name: Option<String>,
    },
    /// Disable a user, including their keys, agents, links and shares with other nodes
    Disable(Named),
    /// Enable an account that was disabled or deleted
    Enable(Named),
    /// End all access of a person who leaves, in every zone, and hand over what they owned
    Offboard(offboard::Offboard),
    /// Delete an account and revoke its keys; its files remain, and its name cannot be reused
    #[command(aliases = ["rm", "remove"])]
    Delete(Named),
    /// Create a token with which a directory, such as Okta or Microsoft Entra, manages users and groups
    #[command(after_help = "\
Give the provider the token, and the node's URL followed by /scim/v2. The token works nowhere else.

Examples:
  nexus users scim-token --expires 365d")]
    ScimToken {
        /// When the token expires: a duration or a time
        #[arg(long, value_name = "WHEN")]
        expires: Option<String>,
    },
}

#[derive(Args, Debug)]
struct Named {
    /// The user's name
    name: String,
}

#[derive(Args, Debug)]
struct Account {
    /// The user's name
    name: String,
    /// The user's e-mail address, which identifies them when they log in with OpenID Connect
    #[arg(long)]
    email: Option<String>,
    /// The user's subject identifier at an OpenID Connect provider that does not verify e-mail
    /// addresses
    #[arg(long)]
    subject: Option<String>,
    /// The user's rights: read-only, read-write or admin [default for a new account: read-write]
    #[arg(long)]
    rights: Option<Rights>,
}

impl Users {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let keep_out = |name, out| {
            client.call(ask!(UpdateUser {
                name,
                disabled: Some(out)
            }))
        };
        let users = match self.action {
            Action::List => client.call(ListUsers::default()).await?,
            Action::Add(account) => {
                let request = ask!(CreateUser { ..account.{name, email, subject, rights} });
                vec![client.call(request).await?]
            }
            Action::ScimToken { expires } => {
                let expires = app.optional_moment(expires.as_deref()).await?;
                let token = client.call(ask!(CreateScimToken { expires })).await?;
                return show_secret(app, &token);
            }
            Action::Set { account, scim_name } => {
                let request =
                    ask!(UpdateUser { scim_name, ..account.{name, email, subject, rights} });
                vec![client.call(request).await?]
            }
            Action::Offboard(offboard) => return offboard.run(app).await,
            Action::Password { name } => vec![set_password(&client, name).await?],
            Action::Disable(Named { name }) => vec![keep_out(name, true).await?],
            Action::Enable(Named { name }) => vec![keep_out(name, false).await?],
            Action::Delete(Named { name }) => vec![client.call(ask!(DeleteUser { name })).await?],
        };
        app.out.show_each(&users, |user, _| {
            let state = match user {
                User {
                    deleted: Some(_), ..
                } => "deleted",
                User { disabled: true, .. } => "disabled",
                _ => user.rights.as_str(),
            };
            let password = if user.has_password {
                "password"
            } else {
                "no password"
            };
            let directory = user
                .scim_name
                .as_ref()
                .map(|name| format!("  (SCIM: {name})"))
                .unwrap_or_default();
            format!(
                "{:<16}  {state:<10}  {password:<11}  {}{directory}",
                user.name,
                user.email.as_deref().unwrap_or_default()
            )
        })
    }
}

async fn set_password(client: &Client, name: Option<String>) -> Result<User> {
    let caller = client.whoami().await?;
    let current = (caller.rights < Rights::Admin)
        .then(|| password::read("Current password"))
        .transpose()?;
    let (name, password) = (name.unwrap_or(caller.id), password::read_new()?);
    client
        .call(ask!(SetPassword {
            name,
            password,
            current
        }))
        .await
}

#[derive(Args, Debug)]
#[command(after_help = "\
The password is read from the terminal, or from one line of standard input.

Examples:
  export NEXUS_API_KEY=$(nexus login ann)
  nexus login ann@example.org --zone acme
  nexus keys revoke \"$NEXUS_API_KEY\"        Log out")]
pub struct Login {
    /// Your name or e-mail address
    user: String,
}

impl Login {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (user, password) = (self.user, password::read("Password")?);
        let session = client.call(ask!(SignIn { user, password })).await?;
        show_secret(app, &session)
    }
}

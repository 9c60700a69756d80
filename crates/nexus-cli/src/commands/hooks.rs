//! `nexus hooks`: manages the handlers that a node calls before or after operations.

use clap::{Args, Subcommand};
use nexus_api::{
    AddHook, ApproveAutomation, AutomationKind, Hook, HookFailure, HookTime, ListHooks, RemoveHook,
    ask,
};
use nexus_client::{Client, Result};

use super::workflow::spelt;
use crate::app::App;
use crate::points;
use crate::shared_args::named;
use crate::style::Style;

#[derive(Args, Debug)]
#[command(
    after_help = r#"A hook receives a JSON object with the fields action, path and actor, and before a write also
content. It returns nothing to allow the operation, {"refuse": "REASON"} to reject it, or
{"content": "..."} to replace the content that is written.

Examples:
  nexus hooks add scan https://scan.example.com/ --before write --path '/shared/**'
  nexus hooks add audit log-it --after read,delete    Call a program in the node's `hooks.programs`"#
)]
pub struct Hooks {
    #[command(subcommand)]
    action: HookAction,
}

#[derive(Debug, Subcommand)]
enum HookAction {
    /// Add a hook that calls a URL or a program; for a URL, print the secret that signs the
    /// requests
    Add(Add),
    /// List hooks in the order in which they are called, with their failure counts
    #[command(alias = "ls")]
    List,
    /// Let this site call a hook of a zone that has several sites; for a URL, print this site's secret
    Approve(Approve),
    /// Remove a hook
    #[command(aliases = ["rm", "delete"])]
    Remove {
        /// The hook's name
        name: String,
    },
}

#[derive(Args, Debug)]
struct Add {
    /// A name for the hook
    name: String,
    /// The URL to call, or the name of a program
    target: String,
    /// Call the hook before these actions: write, read, bulk-read, delete, mkdir, copy or rename
    #[arg(
        long,
        value_name = "ACTIONS",
        value_delimiter = ',',
        required_unless_present = "after",
        conflicts_with = "after"
    )]
    before: Vec<String>,
    /// Call the hook after these actions
    #[arg(long, value_name = "ACTIONS", value_delimiter = ',')]
    after: Vec<String>,
    /// Call the hook only for paths that match this glob or are below this directory; may be given
    /// more than once
    #[arg(long = "path", value_name = "GLOB")]
    paths: Vec<String>,
    /// The hook's position; hooks with lower numbers are called first
    #[arg(long, default_value_t = 0, allow_hyphen_values = true)]
    order: i32,
    /// The time limit for one call, up to 30s
    #[arg(long, value_name = "TIME", default_value = "2s")]
    timeout: String,
    /// What to do with the operation if the hook fails or times out: refuse or allow
    #[arg(long, value_name = "WHAT", default_value = "refuse", value_parser = named::<HookFailure>)]
    on_failure: HookFailure,
}

#[derive(Args, Debug)]
pub(super) struct Approve {
    /// The name that the list shows
    name: String,
    /// Fail unless it calls this URL or program, so that you approve what you reviewed
    #[arg(long, value_name = "TARGET")]
    if_match: Option<String>,
}

impl Approve {
    pub(super) async fn send(
        self,
        app: &mut App,
        client: &Client,
        kind: AutomationKind,
    ) -> Result<()> {
        approve(app, client, kind, self.name, self.if_match).await
    }
}

/// Approves a definition at this site. Like `add`, it prints only the secret, if there is one.
pub(super) async fn approve(
    app: &mut App,
    client: &Client,
    kind: AutomationKind,
    name: String,
    if_match: Option<String>,
) -> Result<()> {
    let request = ask!(ApproveAutomation {
        kind,
        name,
        if_match
    });
    let approved = client.call(request).await?;
    crate::report::note(&format!("approved {} ({})", approved.name, approved.target));
    app.out
        .show_each(&[approved], |it, _| it.secret.clone().unwrap_or_default())
}

impl Hooks {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        match self.action {
            HookAction::Add(add) => {
                let (when, actions) = if add.before.is_empty() {
                    (HookTime::After, add.after)
                } else {
                    (HookTime::Before, add.before)
                };
                let (url, program) = if add.target.contains("://") {
                    (Some(add.target), None)
                } else {
                    (None, Some(add.target))
                };
                let timeout_ms = u64::try_from(points::length(&add.timeout)?.as_millis()).ok();
                let request = ask!(AddHook {
                    when,
                    actions,
                    url,
                    program,
                    timeout_ms,
                    ..add.{name, paths, order, on_failure}
                });
                let hook = client.call(request).await?;
                app.out.show_each(&[hook], |hook, style| {
                    hook.secret.clone().unwrap_or_else(|| line(hook, style))
                })
            }
            HookAction::Approve(it) => it.send(app, &client, AutomationKind::Hook).await,
            HookAction::List => app
                .out
                .show_each(&client.call(ListHooks::default()).await?, line),
            HookAction::Remove { name } => app.out.show_each(
                &[client.call(ask!(RemoveHook { name })).await?],
                |hook, _| crate::report::confirmation(format!("removed {}", hook.name)),
            ),
        }
    }
}

fn line(hook: &Hook, _: Style) -> String {
    let problem = hook
        .problem
        .as_ref()
        .map(|why| match hook.failures {
            0 => format!(", {why}"),
            _ => format!(", last: {why}"),
        })
        .unwrap_or_default();
    let when = format!(
        "{} {} {}",
        spelt(&hook.when),
        hook.actions.join(","),
        hook.paths.join(" ")
    );
    format!(
        "{:<16}  {}  {}  {} calls, {} failed{problem}",
        hook.name,
        when.trim_end(),
        hook.target,
        hook.calls,
        hook.failures
    )
}

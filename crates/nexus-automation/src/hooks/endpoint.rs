//! Calls hooks that run outside the node, either at a URL or as a local program. Both kinds use the
//! same JSON request and response.

use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use nexus_kernel::{Error, Result};
use nexus_resources::{Capacity, FairSemaphore};
use nexus_service_api::{HookCall, Verdict};
use nexus_services::vault::StoredSecret;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

use crate::context::{ZoneContext, encode};
use crate::signing::{OutgoingMessage, Secret};

const ANSWER_BYTES_MAX: usize = 8 << 20;
/// The exit status with which a program rejects the operation.
const REFUSES: i32 = 2;

/// Limits how many hook programs run at once, across all zones.
static PROGRAMS: LazyLock<FairSemaphore> =
    LazyLock::new(|| FairSemaphore::new(Capacity::slots(32, 16)));

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Endpoint {
    Address {
        url: String,
        secret: StoredSecret,
    },
    /// A program, identified by its file name in the `hooks.programs` folder.
    Program(String),
    /// A URL or program that only the sites call that have approved it.
    Shared {
        /// Distinguishes the hook from an earlier one, whose approvals must not count.
        id: String,
        target: String,
    },
}

/// A hook's response. Unknown fields are errors, so that a misspelt `refuse` does not allow the
/// operation.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Answer {
    refuse: Option<String>,
    content: Option<String>,
    content_base64: Option<String>,
}

impl Endpoint {
    pub(super) fn secret(&self) -> Option<&StoredSecret> {
        match self {
            Self::Address { secret, .. } => Some(secret),
            Self::Program(_) | Self::Shared { .. } => None,
        }
    }

    pub(super) fn reseal(&mut self, context: &ZoneContext) -> bool {
        match self {
            Self::Address { url, secret } => secret.reseal(&context.vault, url),
            Self::Program(_) | Self::Shared { .. } => false,
        }
    }

    pub(super) async fn call(
        &self,
        context: &ZoneContext,
        zone: &str,
        call: &HookCall,
        timeout: Duration,
    ) -> Result<Verdict> {
        let body = request_body(zone, call);
        let answer = match self {
            Self::Address { url, secret } => {
                let secret = Secret::open(context, url, secret)?;
                let (id, content_type) =
                    (&format!("hook_{}", context.random_id()), "application/json");
                let letter = OutgoingMessage {
                    url,
                    id,
                    content_type,
                    body,
                    timeout,
                    answer_bytes_max: ANSWER_BYTES_MAX,
                };
                let answer = context
                    .means
                    .http
                    .send(letter.signed(context.now(), [&secret]))
                    .await?;
                if !answer.is_success() {
                    return Err(Error::unavailable(format!(
                        "the hook responded with HTTP status {}",
                        answer.status
                    )));
                }
                answer.body
            }
            Self::Program(name) => {
                let ran = run(context, program(context, name)?, &body).await;
                let (status, output, errors) = ran.map_err(|why| {
                    Error::unavailable("cannot run the hook's program").with("cause", why)
                })?;
                let errors = String::from_utf8_lossy(&errors);
                match status.code() {
                    Some(0) => output.into(),
                    Some(REFUSES) => return Ok(Verdict::Refuse(errors.into_owned())),
                    _ => {
                        return Err(Error::unavailable(format!(
                            "the hook's program failed with {status}"
                        ))
                        .with("cause", errors.trim()));
                    }
                }
            }
            Self::Shared { .. } => return Err(Error::denied("no site has approved this hook")),
        };
        match call.before {
            true => verdict(&answer),
            false => Ok(Verdict::Allow),
        }
    }
}

fn request_body(zone: &str, call: &HookCall) -> Bytes {
    let mut question = json!({
        "when": if call.before { "before" } else { "after" },
        "action": call.action,
        "zone": zone,
        "path": call.path,
        "old_path": call.old_path,
        "actor": call.actor,
        "size": call.size,
    });
    match call
        .content
        .as_deref()
        .map(|bytes| (bytes, str::from_utf8(bytes)))
    {
        Some((_, Ok(text))) => question["content"] = text.into(),
        Some((bytes, Err(_))) => question["content_base64"] = STANDARD.encode(bytes).into(),
        None => {}
    }
    encode(&question)
}

fn verdict(answer: &[u8]) -> Result<Verdict> {
    if answer.trim_ascii().is_empty() {
        return Ok(Verdict::Allow);
    }
    let unreadable = || {
        Error::invalid(
            "invalid hook response; expected an empty response, or at most 8 MiB of JSON \
             with `refuse`, `content` or `content_base64`",
        )
    };
    Ok(
        match serde_json::from_slice(answer).map_err(|_| unreadable())? {
            Answer {
                refuse: Some(reason),
                ..
            } => Verdict::Refuse(reason),
            Answer {
                content: Some(text),
                ..
            } => Verdict::Rewrite(text.into()),
            Answer {
                content_base64: Some(text),
                ..
            } => Verdict::Rewrite(STANDARD.decode(text).map_err(|_| unreadable())?.into()),
            _ => Verdict::Allow,
        },
    )
}

pub(super) fn program(context: &ZoneContext, name: &str) -> Result<PathBuf> {
    context.means.check_not_detached("hook programs")?;
    let folder = context.means.programs.as_ref().ok_or_else(|| {
        Error::unsupported(
            "hook programs are disabled on this node; set `hooks.programs` to the folder that \
             contains them",
        )
    })?;
    let program =
        Some(folder.join(name)).filter(|program| !name.contains('/') && program.is_file());
    program.ok_or_else(|| {
        Error::not_found(
            "program not found in the node's `hooks.programs` folder; give its file name \
             without a path",
        )
        .with("name", name.escape_debug())
    })
}

/// Runs a program and returns its exit status, standard output and standard error. Dropping the
/// future kills the program.
async fn run(
    context: &ZoneContext,
    program: PathBuf,
    input: &[u8],
) -> io::Result<(std::process::ExitStatus, Vec<u8>, Vec<u8>)> {
    let tenant = context.zone.tenant(&nexus_service_api::Principal::system());
    let _turn = tenant.scope(PROGRAMS.acquire(1)).await;
    let mut command = Command::new(program);
    command.env_clear().envs([
        ("PATH", "/usr/local/bin:/usr/bin:/bin"),
        ("LANG", "C.UTF-8"),
    ]);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.process_group(0).kill_on_drop(true).spawn()?;
    let group = Group(child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)));
    let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let feed = async {
        if let Some(mut stdin) = stdin {
            // The program may exit before it has read all of its input.
            drop(stdin.write_all(input).await);
        }
    };
    let ((), output, errors) = tokio::join!(feed, bounded(stdout), bounded(stderr));
    let status = child.wait().await?;
    // The process has been reaped, so its id may be reused and must not be signalled.
    std::mem::forget(group);
    Ok((status, output?, errors?))
}

/// Kills a program's whole process group when dropped.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        _ = self.0.map(|group| kill_process_group(group, Signal::KILL));
    }
}

async fn bounded(output: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut kept = Vec::new();
    if let Some(output) = output {
        output
            .take(ANSWER_BYTES_MAX as u64)
            .read_to_end(&mut kept)
            .await?;
    }
    Ok(kept)
}

//! Renders the page of errors from the mappings that the server, the client and the mount use.
//!
//! Two parts are read from source text, because no function exposes them: the doc comments of
//! `Kind`, and the `match` that selects the error number on a mount.

use std::process::ExitCode;

use nexus_cli::Exit;
use nexus_kernel::Kind;
use nexus_server::error_table::{JSON_RPC_INVALID_PATH, codes};
use nexus_tests::Cli;

use super::markdown::{code, fenced, sentence, table};
use super::source;

const KINDS: &str = "crates/nexus-kernel/src/error.rs";
const ERRNOS: &str = "crates/nexus-fuse-engine/src/errno.rs";

const INTRODUCTION: &str = "\
Every error has a kind, a message, a context and an outcome. A program should use the kind to decide
what to do. The message is for people, and the context holds named details such as the path or the
limit. This page lists the kinds, and the code that each interface reports for them.";

const RETRIES: &str = "\
The last column shows whether the same request may succeed if you send it again unchanged. There is
one exception: a request that exceeds a rate limit fails with `limit_exceeded` and has
`retry_after_ms` in its context. You can retry it after that many milliseconds.

Check the outcome before you retry a change. `not_applied` means that nothing changed. `unknown`
means that the change may have been applied, so read the current state first.

The server also reports the kind `internal`, with an unknown outcome, if it fails unexpectedly.";

const HTTP: &str = "\
Some HTTP responses have a more specific status than the table shows. For example, a write whose
`If-Match` or `If-None-Match` condition fails has status 412, and a request that exceeds a rate
limit has status 429.";

const MOUNT: &str = "\
## More specific errors on a mount

A mount returns a different error number if the error's context has one of these entries. The first
matching row applies.";

/// One arm of the `match` that selects an error number.
struct Arm {
    /// The text before the error number, which has the pattern and the guard.
    pattern: String,
    errno: String,
}

pub(super) fn blocks() -> Vec<String> {
    let arms = arms();
    let (mut meanings, mut mappings, mut specific) = (Vec::new(), Vec::new(), Vec::new());
    for (kind, meaning) in kinds() {
        let (name, codes) = (code(kind.as_str()), codes(kind));
        // The client retries exactly the errors that the server reports as 503.
        let retry = if codes.http.as_u16() == 503 {
            "Yes"
        } else {
            "No"
        };
        meanings.push([name.clone(), sentence(&meaning), retry.to_owned()]);
        let mut usual = None;
        for arm in arms.iter().filter(|arm| arm.applies_to(kind)) {
            match arm.condition() {
                Some(entries) => specific.push([name.clone(), entries, code(&arm.errno)]),
                None => usual = Some(code(&arm.errno)),
            }
        }
        mappings.push([
            name,
            codes.http.to_string(),
            format!("{} `{:?}`", codes.grpc as i32, codes.grpc),
            codes.json_rpc.to_string(),
            exit_status(kind).to_string(),
            usual.expect("every kind has an arm without a guard"),
        ]);
    }
    let header = [
        "Kind",
        "HTTP status",
        "gRPC code",
        "JSON-RPC code",
        "Exit status",
        "errno on a mount",
    ];
    vec![
        INTRODUCTION.to_owned(),
        "## Kinds".to_owned(),
        table(["Kind", "Meaning", "Can a retry help?"], &meanings),
        RETRIES.to_owned(),
        "## Codes".to_owned(),
        table(header, &mappings),
        HTTP.to_owned(),
        format!(
            "In JSON-RPC, an `invalid_argument` error about a path has the code {JSON_RPC_INVALID_PATH}."
        ),
        MOUNT.to_owned(),
        table(["Kind", "Entry in the context", "errno"], &specific),
        "## Exit statuses".to_owned(),
        "These statuses, like those in the table of codes, are the ones that `nexus` returns."
            .to_owned(),
        fenced(&Cli::new("", "").ok(["help", "exit-status"])),
    ]
}

/// Returns every kind with its doc comment.
fn kinds() -> Vec<(Kind, String)> {
    let text = source(KINDS);
    let (_, variants) = text
        .split_once("pub enum Kind {\n")
        .expect("the file declares `Kind`");
    let (mut kinds, mut comment) = (Vec::new(), String::new());
    for line in variants.lines().take_while(|line| *line != "}") {
        if let Some(more) = line.trim().strip_prefix("///") {
            comment.push_str(more);
        } else if let Some(name) = line.trim().strip_suffix(',') {
            let kind = Kind::ALL.iter().find(|kind| format!("{kind:?}") == name);
            let kind = *kind.expect("`Kind::ALL` has every kind");
            kinds.push((kind, std::mem::take(&mut comment)));
        }
    }
    assert_eq!(kinds.len(), Kind::ALL.len());
    kinds
}

fn exit_status(kind: Kind) -> u8 {
    let exit = ExitCode::from(Exit::from(kind));
    let status = (0..=u8::MAX).find(|status| ExitCode::from(*status) == exit);
    status.expect("an exit status is one byte")
}

fn arms() -> Vec<Arm> {
    let text = source(ERRNOS);
    let lines = text.lines().filter(|line| !line.trim().starts_with("//"));
    let text = lines.collect::<Vec<_>>().join(" ");
    let (_, mut rest) = text
        .split_once("match error.kind() {")
        .expect("the file matches on the kind");
    let mut arms = Vec::new();
    while let Some((pattern, after)) = rest.split_once("Errno::") {
        let errno = after.chars().take_while(char::is_ascii_alphanumeric);
        arms.push(Arm {
            pattern: pattern.to_owned(),
            errno: errno.collect(),
        });
        rest = after;
    }
    arms
}

impl Arm {
    fn applies_to(&self, kind: Kind) -> bool {
        self.pattern.contains(&format!("Kind::{kind:?} "))
    }

    /// Describes the context entries that the guard tests, or returns `None` if there is no guard.
    fn condition(&self) -> Option<String> {
        let (_, guard) = self.pattern.split_once(" if ")?;
        let quoted: Vec<_> = guard.split('"').skip(1).step_by(2).map(code).collect();
        assert!(
            !quoted.is_empty() && !guard.contains(['&', '!']),
            "the page of errors cannot describe this guard: {guard}"
        );
        let separator = if guard.contains("==") {
            " with the value "
        } else {
            " or "
        };
        Some(quoted.join(separator))
    }
}

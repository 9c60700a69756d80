//! A hook that refuses writes of private keys and well-known tokens, and a command that finds those
//! that are already stored.

use nexus_plugin::{HookCall, Plugin, Result, Verdict, join, read, setting, walk};

/// How each kind of secret begins, its shortest length or 0 for a header line, and its name.
const SECRETS: [(&str, usize, &str); 7] = [
    ("PRIVATE KEY-----", 0, "a private key"),
    ("AKIA", 20, "an AWS access key"),
    ("ghp_", 40, "a GitHub token"),
    ("github_pat_", 80, "a GitHub token"),
    ("sk-", 40, "an API key"),
    ("sk_live_", 32, "a Stripe key"),
    ("xoxb-", 40, "a Slack token"),
];

struct NoSecrets;

impl Plugin for NoSecrets {
    fn start() -> Result<()> {
        allows_large_files().map(drop)
    }

    fn hook(call: &HookCall) -> Result<Verdict> {
        let refusal = match &call.content {
            Some(content) => first_secret(content).map(|found| format!("{found}; remove it")),
            None if allows_large_files()? => None,
            None => Some("the file is too large to be checked for secrets".to_owned()),
        };
        Ok(refusal.map_or(Verdict::Allow, Verdict::Refuse))
    }

    fn command(_: &str, arguments: &[String]) -> Result<String> {
        let [directory] = arguments else {
            return Err("usage: nexus find-secrets DIRECTORY".into());
        };
        let mut report = String::new();
        for file in walk(directory)? {
            let path = join(directory, &file);
            let found = match read(&path) {
                Ok(content) => first_secret(&content),
                Err(why) => Some(format!("not checked: {why}")),
            };
            report.extend(found.map(|found| format!("{path}: {found}\n")));
        }
        Ok(report)
    }
}

nexus_plugin::export!(NoSecrets);

fn allows_large_files() -> Result<bool> {
    match setting("large_files")?.as_str() {
        "allow" => Ok(true),
        "refuse" => Ok(false),
        _ => Err("the setting `large_files` must be `refuse` or `allow`".into()),
    }
}

/// Says where the first secret is, without repeating it.
fn first_secret(content: &[u8]) -> Option<String> {
    let mut starts_secret = [false; 256];
    for (start, ..) in SECRETS {
        starts_secret[usize::from(start.as_bytes()[0])] = true;
    }
    let mut candidates = (0..content.len()).filter(|at| starts_secret[usize::from(content[*at])]);
    let (at, kind) = candidates.find_map(|at| Some((at, secret_at(content, at)?)))?;
    let line = 1 + content[..at].iter().filter(|byte| **byte == b'\n').count();
    Some(format!("line {line} contains {kind}"))
}

fn secret_at(content: &[u8], at: usize) -> Option<&'static str> {
    let is_of_word = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-".contains(byte);
    let (before, rest) = content.split_at(at);
    if before.last().is_some_and(is_of_word) {
        return None;
    }
    let (start, length, kind) = SECRETS
        .iter()
        .find(|it| rest.starts_with(it.0.as_bytes()))?;
    let is_secret = match length {
        // The key follows on the next line, which may be escaped. Prose only mentions this header.
        0 => b"\r\n\\".contains(rest.get(start.len())?),
        _ => rest.get(..*length)?.iter().all(is_of_word),
    };
    is_secret.then_some(kind)
}

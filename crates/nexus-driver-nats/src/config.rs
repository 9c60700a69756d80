//! Parses a NATS URL into its server, subject and credentials.

use async_nats::Subject;
use nexus_kernel::{Error, Result};
use percent_encoding::percent_decode_str;
use url::Url;

const USUAL_PORT: u16 = 4222;
/// The subject and the reply inbox together must fit in a protocol line of 4096 bytes.
const SUBJECT_BYTES_MAX: usize = 1024;

pub(crate) struct Address {
    /// The scheme, host and port. Credentials are stored separately, so that they appear neither in
    /// errors nor in the NATS library's logs.
    pub(crate) server: String,
    pub(crate) subject: Subject,
    pub(crate) credentials: Credentials,
}

#[derive(Clone)]
pub(crate) enum Credentials {
    None,
    Token(String),
    User { name: String, password: String },
}

impl Address {
    pub(crate) fn parse(url: &str) -> Result<Self> {
        let url = Url::parse(url).map_err(|_| malformed())?;
        let (scheme @ ("nats" | "tls"), Some(host), None, None) =
            (url.scheme(), url.host(), url.query(), url.fragment())
        else {
            return Err(malformed());
        };
        let credentials = match (url.username(), url.password()) {
            ("", None) => Credentials::None,
            (token, None) => Credentials::Token(decoded(token)?),
            (name, Some(password)) => Credentials::User {
                name: decoded(name)?,
                password: decoded(password)?,
            },
        };
        // If a password contains an unescaped slash, the `@` that ends it is parsed as part of the
        // path.
        if url.path().contains('@') {
            return Err(malformed());
        }
        Ok(Self {
            server: format!("{scheme}://{host}:{}", url.port().unwrap_or(USUAL_PORT)),
            subject: subject(decoded(url.path().strip_prefix('/').unwrap_or_default())?)?,
            credentials,
        })
    }
}

/// Validates a subject. Subjects that begin with `$` are rejected because they are server commands,
/// such as deleting a stream.
fn subject(text: String) -> Result<Subject> {
    let is_wrong = |c: char| c.is_whitespace() || c.is_control() || c == '*' || c == '>';
    if text.len() > SUBJECT_BYTES_MAX
        || text.starts_with('$')
        || text.contains(is_wrong)
        || text.split('.').any(str::is_empty)
    {
        return Err(Error::invalid(
            "invalid NATS subject; the URL must end in dot-separated words such as \
             /nexus.events, of at most 1024 bytes, without spaces, wildcards or a leading $",
        ));
    }
    Ok(text.into())
}

fn decoded(text: &str) -> Result<String> {
    let text = percent_decode_str(text).decode_utf8();
    text.map(Into::into).map_err(|_| malformed())
}

fn malformed() -> Error {
    Error::invalid(
        "invalid NATS URL; expected nats://host:4222/subject or tls://host:4222/subject, \
         optionally with user:password@ or token@ before the host; percent-encode special \
         characters in credentials (/ as %2F)",
    )
}

//! Which node a command talks to, and as whom.

use std::fmt;
use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use nexus_client::{Fence, Fingerprint};

/// Which node to talk to, and as whom.
#[derive(Args, Clone)]
#[command(next_help_heading = "Global options")]
pub struct Connection {
    /// The node
    #[arg(
        long,
        global = true,
        env = "NEXUS_URL",
        default_value = "http://127.0.0.1:2026"
    )]
    pub url: String,
    /// The API key, `sk-...`
    #[arg(long, global = true, env = "NEXUS_API_KEY", hide_env_values = true)]
    pub key: Option<String>,
    /// A file that holds the API key
    #[arg(long, global = true, env = "NEXUS_KEY_FILE", value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Names the run that these operations belong to, in the log; before the command
    #[arg(long, env = "NEXUS_SESSION", value_name = "NAME")]
    pub session: Option<String>,
    /// Names this request, in the log; before the command
    #[arg(long, value_name = "ID")]
    pub request_id: Option<String>,
    /// Act for a principal, user:ID or agent:ID, in the log; only with an administrator's key,
    /// which it gives no other rights
    #[arg(
        long = "as",
        global = true,
        value_name = "PRINCIPAL",
        value_parser = NonEmptyStringValueParser::new()
    )]
    pub on_behalf_of: Option<String>,
    /// Change files only while a lease is held: its token and what it is on, like '4711 ino:42';
    /// may be given several times (in NEXUS_FENCE, one a line)
    #[arg(
        long = "fence",
        global = true,
        env = "NEXUS_FENCE",
        value_name = "FENCE",
        value_delimiter = '\n'
    )]
    pub fences: Vec<Fence>,
}

/// What was typed beside a [`Connection`], for [`App::with`](crate::App::with).
#[derive(Debug, Default)]
pub struct Extras {
    pub(crate) fingerprint: Option<Fingerprint>,
    /// Whether the user's profile stands in for a key that is not given, and for the URL.
    pub(crate) key_of_profile: bool,
    pub(crate) url_of_profile: bool,
}

impl fmt::Debug for Connection {
    /// Without the key, which is a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("url", &self.url)
            .field("key_file", &self.key_file)
            .field("session", &self.session)
            .field("request_id", &self.request_id)
            .field("on_behalf_of", &self.on_behalf_of)
            .field("fences", &self.fences)
            .finish_non_exhaustive()
    }
}

//! The state of one invocation of `nexus`: its connection to the node, its API key and its output.

use std::path::Path;

use http::HeaderMap;
use nexus_client::{Client, Error, Fence, Options, Result, Timestamp, Trust};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::connection::{Connection, Extras};
use crate::exit::Exit;
use crate::io::io_error;
use crate::output::Output;
use crate::profile::Profile;
use crate::report::{self, Verbosity};
use crate::{known_nodes, points};

/// The context that every command runs in.
pub struct App {
    connection: Connection,
    extras: Extras,
    client: Option<Client>,
    /// The mounts that the responses have left out. They are reported when the command ends.
    pub(crate) left_out: nexus_client::LeftOut,
    /// The destination of the command's results.
    pub(crate) out: Output,
    /// The time at which the command was started.
    pub(crate) now: Timestamp,
    /// The exit status to use if the command returns no error.
    pub(crate) exit: Exit,
}

impl App {
    /// Creates the context. It does not connect to the node until a command needs the connection.
    #[must_use]
    pub fn new(connection: Connection, out: Output, now: Timestamp) -> Self {
        Self {
            connection,
            extras: Extras::default(),
            client: None,
            left_out: nexus_client::LeftOut::default(),
            out,
            now,
            exit: Exit::Ok,
        }
    }

    /// Adds the options that are not part of [`Connection`].
    #[must_use]
    pub fn with(self, extras: Extras) -> Self {
        Self { extras, ..self }
    }

    /// Returns the client for the node, connecting on first use.
    pub(crate) async fn client(&mut self) -> Result<Client> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }
        let Connection {
            session,
            request_id,
            ..
        } = self.connection.clone();
        let client = self.connect(self.url(), session, request_id).await?;
        let client = client.noting_left_out(self.left_out.clone());
        Ok(self.client.insert(client).clone())
    }

    /// Connects a client whose calls all carry `request_id`. The calls belong to the session `run`,
    /// unless the user has named another session.
    pub(crate) async fn client_named(&self, request_id: &str, run: Option<&str>) -> Result<Client> {
        let session = self.connection.session.clone();
        let session = session.or_else(|| run.map(str::to_owned));
        self.connect(self.url(), session, Some(request_id.to_owned()))
            .await
    }

    /// Connects a client to `url`, which may be one of several nodes that `--url` lists.
    pub(crate) async fn client_at(&self, url: &str) -> Result<Client> {
        self.connect(url, None, None).await
    }

    async fn connect(
        &self,
        url: &str,
        session: Option<String>,
        request_id: Option<String>,
    ) -> Result<Client> {
        let options = Options {
            api_key: self.api_key()?,
            session,
            request_id,
            agent: None,
            on_behalf_of: self.connection.on_behalf_of.clone(),
            fences: self.connection.fences.clone(),
        };
        if report::verbosity() == Verbosity::Verbose {
            report::note(&format!("node {url}, key from {}", self.key_source()));
        }
        let trust = self.trust().await?;
        let client = Client::connect_trusting(url, options, trust).await?;
        if self.extras.fingerprint.is_some() {
            known_nodes::remember(url, trust);
        }
        Ok(client)
    }

    /// Returns the rule for verifying the node's TLS certificate.
    pub(crate) async fn trust(&self) -> Result<Trust> {
        match self.extras.fingerprint {
            Some(given) => Ok(Trust::Pinned(given)),
            None => known_nodes::trust(self.url()).await,
        }
    }

    /// Ignores the global `--as`, for a command that gives that option another meaning.
    pub(crate) fn clear_on_behalf_of(&mut self) {
        self.connection.on_behalf_of = None;
    }

    /// Parses a future time. A duration is added to the node's clock rather than the local clock,
    /// because the node enforces expiry.
    pub(crate) async fn moment(&mut self, when: &str) -> Result<Timestamp> {
        let now = match points::length(when) {
            Ok(_) => self.client().await?.whoami().await?.now,
            Err(_) => None,
        };
        points::moment(when, now.unwrap_or(self.now))
    }

    /// Like [`Self::moment`], for an optional argument.
    pub(crate) async fn optional_moment(
        &mut self,
        when: Option<&str>,
    ) -> Result<Option<Timestamp>> {
        match when {
            Some(when) => self.moment(when).await.map(Some),
            None => Ok(None),
        }
    }

    pub(crate) fn url(&self) -> &str {
        &self.connection.url
    }

    /// The session that the command's operations belong to.
    pub(crate) fn session(&self) -> Option<&str> {
        let session = self.connection.session.as_deref();
        session.filter(|name| !name.is_empty())
    }

    /// The principal that the command acts on behalf of.
    pub(crate) fn on_behalf_of(&self) -> Option<&str> {
        self.connection.on_behalf_of.as_deref()
    }

    /// The leases that must still be held when the command's changes are committed.
    pub(crate) fn fences(&self) -> &[Fence] {
        &self.connection.fences
    }

    /// Returns the HTTP headers that identify the caller.
    pub(crate) fn headers(&self) -> Result<HeaderMap> {
        let key = self.api_key()?.map(|key| format!("Bearer {key}"));
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("authorization", key),
            ("x-nexus-session", self.connection.session.clone()),
            (
                "x-nexus-on-behalf-of",
                self.on_behalf_of().map(str::to_owned),
            ),
        ] {
            let Some(value) = value else { continue };
            let value = value.parse().map_err(|_| {
                Error::invalid(
                    "an HTTP header can contain only printable ASCII; check that the value \
                     was copied correctly",
                )
                .with("header", name)
            })?;
            headers.insert(name, value);
        }
        for fence in &self.connection.fences {
            let resource = utf8_percent_encode(&fence.resource, NON_ALPHANUMERIC);
            let fence = format!("{} {resource}", fence.token);
            headers.append("x-nexus-fence", fence.parse().expect("printable ASCII"));
        }
        Ok(headers)
    }

    /// Returns the API key from `--key`, from the key file, or from the profile, in that order.
    pub(crate) fn api_key(&self) -> Result<Option<String>> {
        if self.extras.url_of_profile {
            // If the profile is unreadable, fail rather than send the key to the default URL.
            Profile::load()?;
        }
        match (&self.connection.key, &self.connection.key_file) {
            (Some(key), _) => Ok(Some(key.clone())),
            (None, Some(file)) => read_key(file).map(Some),
            (None, None) if self.extras.key_of_profile => {
                Ok(Profile::load()?.and_then(|profile| profile.key_for(self.url())))
            }
            (None, None) => Ok(None),
        }
    }

    /// Asks the enclosing run for a key of `nexus mcp install`, whose file a run hides.
    pub(crate) fn fetch_key_from_run(&mut self) -> Result<()> {
        let file = self
            .connection
            .key_file
            .as_deref()
            .filter(|_| self.connection.key.is_none());
        let hidden = file.filter(|it| {
            it.parent()
                .is_some_and(|it| it.ends_with(crate::os::MCP_KEYS))
                && !it.exists()
        });
        if let Some(name) = hidden.and_then(|it| it.file_name()?.to_str()) {
            // Outside a run, the missing file is the error.
            self.connection.key = crate::os::key_from_run(name)?;
        }
        Ok(())
    }

    /// Describes where the API key came from.
    pub(crate) fn key_source(&self) -> &'static str {
        match (&self.connection.key, &self.connection.key_file) {
            (Some(_), _) => "--key or NEXUS_API_KEY",
            (None, Some(_)) => "--key-file or NEXUS_KEY_FILE",
            (None, None) if matches!(self.api_key(), Ok(Some(_))) => "the profile",
            (None, None) => "nowhere",
        }
    }
}

fn read_key(file: &Path) -> Result<String> {
    let file = &crate::user_files::expand(file)?;
    let text = std::fs::read_to_string(file).map_err(|error| {
        io_error("could not read the key file", &error).with("file", file.display())
    })?;
    match text.trim() {
        "" => Err(Error::invalid("the key file is empty").with("file", file.display())),
        key => Ok(key.to_owned()),
    }
}

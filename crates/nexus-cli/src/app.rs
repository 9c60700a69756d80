//! One run of the command.

use std::path::Path;

use http::HeaderMap;
use nexus_client::{Client, Error, Fence, Options, Result, Timestamp, Trust};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::connection::{Connection, Extras};
use crate::exit::Exit;
use crate::io::io_error;
use crate::output::Output;
use crate::profile::Profile;
use crate::report::{self, Voice};
use crate::{known_nodes, points};

/// What a command works with.
pub struct App {
    connection: Connection,
    extras: Extras,
    client: Option<Client>,
    /// Where results go.
    pub(crate) out: Output,
    /// When the command was started.
    pub(crate) now: Timestamp,
    /// How the command ends if it has no error.
    pub(crate) exit: Exit,
}

impl App {
    /// A run that has not begun.
    #[must_use]
    pub fn new(connection: Connection, out: Output, now: Timestamp) -> Self {
        Self {
            connection,
            extras: Extras::default(),
            client: None,
            out,
            now,
            exit: Exit::Ok,
        }
    }

    /// The same, with what else was typed.
    #[must_use]
    pub fn with(self, extras: Extras) -> Self {
        Self { extras, ..self }
    }

    /// The connection to the node, made at its first use.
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
        Ok(self.client.insert(client).clone())
    }

    /// A connection whose calls all have this request id, and belong to this run unless another
    /// is named.
    pub(crate) async fn client_named(&self, request_id: &str, run: Option<&str>) -> Result<Client> {
        let session = self.connection.session.clone();
        let session = session.or_else(|| run.map(str::to_owned));
        self.connect(self.url(), session, Some(request_id.to_owned()))
            .await
    }

    /// A connection to one of the nodes that the URL names.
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
        if report::voice() == Voice::Verbose {
            report::note(&format!("node {url}, key from {}", self.key_source()));
        }
        let trust = self.trust().await?;
        let client = Client::connect_trusting(url, options, trust).await?;
        if self.extras.fingerprint.is_some() {
            known_nodes::remember(url, trust);
        }
        Ok(client)
    }

    /// Which certificate the node must show, if it has TLS.
    pub(crate) async fn trust(&self) -> Result<Trust> {
        match self.extras.fingerprint {
            Some(given) => Ok(Trust::Pinned(given)),
            None => known_nodes::trust(self.url()).await,
        }
    }

    /// For a command whose `--as` means something else.
    pub(crate) fn act_for_nobody(&mut self) {
        self.connection.on_behalf_of = None;
    }

    /// A moment to come: a time, or a while from now by the clock of the node, which ends things.
    pub(crate) async fn moment(&mut self, when: &str) -> Result<Timestamp> {
        let now = match points::length(when) {
            Ok(_) => self.client().await?.whoami().await?.now,
            Err(_) => None,
        };
        points::moment(when, now.unwrap_or(self.now))
    }

    /// The same for an option that may be left out.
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

    /// For whom the command acts.
    pub(crate) fn on_behalf_of(&self) -> Option<&str> {
        self.connection.on_behalf_of.as_deref()
    }

    /// The leases that the command's changes stand on.
    pub(crate) fn fences(&self) -> &[Fence] {
        &self.connection.fences
    }

    /// Who calls, as headers of an HTTP request that belongs to this run unless another is named.
    pub(crate) fn headers(&self, run: &str) -> Result<HeaderMap> {
        let key = self.api_key()?.map(|key| format!("Bearer {key}"));
        let run = self.connection.session.as_deref().unwrap_or(run);
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("authorization", key),
            ("x-nexus-session", Some(run.to_owned())),
            (
                "x-nexus-on-behalf-of",
                self.on_behalf_of().map(str::to_owned),
            ),
        ] {
            let Some(value) = value else { continue };
            let value = value.parse().map_err(|_| {
                Error::invalid("only printable ASCII can be sent here; was it copied whole?")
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

    /// The key that was given, that the file given holds, or that the profile has for this node.
    pub(crate) fn api_key(&self) -> Result<Option<String>> {
        if self.extras.url_of_profile {
            // A key is not to go to the usual node because the profile could not be read.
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

    /// Where that is from, in words.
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

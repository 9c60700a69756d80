//! Runs a real OpenID Connect provider, the npm package `oidc-provider`, on a free local port.
//!
//! The provider accepts any login name. The account's subject is the login name, and its e-mail
//! address is `LOGIN@example.org`. The address is verified unless the login name is `unverified`.
//! Tokens are valid for an hour.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use parking_lot::Mutex;

/// The ID of the confidential client, which authenticates with a secret.
pub const CLIENT_ID: &str = "nexus";
/// The confidential client's secret. It contains characters that must be escaped in a request.
pub const CLIENT_SECRET: &str = "a+secret/of:tests";
/// The redirect URI to which the provider sends browsers. Tests never fetch it.
pub const REDIRECT_URI: &str = "https://nexus.example/auth/callback";
/// The IDs of the public clients, which have no secret. Each is named after the algorithm that
/// signs its tokens.
pub const PUBLIC_CLIENTS: [&str; 9] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA",
];

/// How long to wait for a response from the provider process.
const PATIENCE: Duration = Duration::from_secs(120);

/// A running provider with its own signing keys. Dropping the value stops the provider.
pub struct OidcServer {
    process: Child,
    talk: Mutex<(ChildStdin, Receiver<String>)>,
}

impl OidcServer {
    /// Starts a provider and waits until it is ready.
    ///
    /// # Panics
    ///
    /// Panics if `oidc-provider` is not installed.
    #[must_use]
    pub fn start() -> Self {
        Self::start_taking("client_secret_basic")
    }

    /// Starts a provider that accepts the client secret only through the authentication method
    /// `method`.
    ///
    /// # Panics
    ///
    /// Panics if `oidc-provider` is not installed.
    #[must_use]
    pub fn start_taking(method: &str) -> Self {
        Self::launch(method, REDIRECT_URI)
    }

    /// Starts a provider that sends real browsers back to `redirect_uri`. They name their account in
    /// the header `login`.
    #[must_use]
    pub fn start_for(redirect_uri: &str) -> Self {
        Self::launch("client_secret_basic", redirect_uri)
    }

    fn launch(method: &str, redirect_uri: &str) -> Self {
        let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.tools/oidc-provider");
        assert!(
            tools.join("node_modules/oidc-provider").exists(),
            "oidc-provider is missing: run `cargo xtask setup`"
        );
        let mut process = Command::new("node")
            .current_dir(tools)
            .args(["--input-type=module", "--eval"])
            .arg(include_str!("oidc_server/provider.mjs"))
            .args([CLIENT_ID, CLIENT_SECRET, redirect_uri, method])
            .args(PUBLIC_CLIENTS)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("Node.js should start");
        let questions = process.stdin.take().expect("stdin is piped");
        let said = BufReader::new(process.stdout.take().expect("stdout is piped"));
        let (heard, answers) = channel();
        let mut lines = said.lines().map_while(Result::ok);
        std::thread::spawn(move || lines.try_for_each(|line| heard.send(line)));
        let talk = Mutex::new((questions, answers));
        let server = Self { process, talk };
        // The provider sends its first response only after it has started listening.
        server.ask(&["issuer"]);
        server
    }

    /// Returns the provider's URL, which is also the issuer in its tokens.
    #[must_use]
    pub fn issuer(&self) -> String {
        self.ask(&["issuer"])
    }

    /// Simulates a new browser that opens the URL `address` and signs in as `login`. Returns the
    /// URL to which the browser is redirected, including `code` and `state`.
    ///
    /// # Panics
    ///
    /// Panics if the URL does not belong to this provider, or if the provider does not redirect the
    /// browser.
    #[must_use]
    pub fn sign_in(&self, address: &str, login: &str) -> String {
        self.ask(&["signIn", address, login])
    }

    /// Returns an ID token for [`CLIENT_ID`] that includes the e-mail claims. Tokens obtained
    /// through [`sign_in`](Self::sign_in) omit those claims, so that the client has to call the
    /// userinfo endpoint.
    #[must_use]
    pub fn token(&self, login: &str) -> String {
        self.ask(&["token", login])
    }

    /// Returns a token with `claims`, which is a JSON object on one line. The token is issued to
    /// [`CLIENT_ID`] and is valid for an hour.
    #[must_use]
    pub fn token_with(&self, claims: &str) -> String {
        self.ask(&["tokenWith", claims])
    }

    fn ask(&self, question: &[&str]) -> String {
        let (questions, answers) = &mut *self.talk.lock();
        writeln!(questions, "{}", question.join("\t")).expect("the provider should be running");
        let answer = answers
            .recv_timeout(PATIENCE)
            .expect("the provider should respond");
        match answer.strip_prefix("ok ") {
            Some(answer) => answer.to_owned(),
            None => panic!("{question:?}: {answer}"),
        }
    }
}

impl Drop for OidcServer {
    fn drop(&mut self) {
        // Errors are ignored because the process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

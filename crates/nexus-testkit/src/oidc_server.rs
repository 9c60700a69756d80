//! A real provider of OpenID Connect, npm's `oidc-provider`, on a free port of this machine.
//!
//! Every login has an account: its subject is the login, and its e-mail address
//! `LOGIN@example.org`, which is verified unless the login is `unverified`. Tokens last an hour.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use parking_lot::Mutex;

/// The client that has a secret.
pub const CLIENT_ID: &str = "nexus";
/// Its secret, with characters that have to be escaped on their way.
pub const CLIENT_SECRET: &str = "a+secret/of:tests";
/// Where browsers are sent back to. It is never visited.
pub const REDIRECT_URI: &str = "https://nexus.example/auth/callback";
/// Clients without a secret, each called like the algorithm that signs its tokens.
pub const PUBLIC_CLIENTS: [&str; 9] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA",
];

/// How long an answer is waited for.
const PATIENCE: Duration = Duration::from_secs(120);

/// Has keys of its own, and is gone when dropped.
pub struct OidcServer {
    process: Child,
    talk: Mutex<(ChildStdin, Receiver<String>)>,
}

impl OidcServer {
    /// One that answers.
    ///
    /// # Panics
    ///
    /// Where it is not installed.
    #[must_use]
    pub fn start() -> Self {
        Self::start_taking("client_secret_basic")
    }

    /// The same, which takes the client's secret only by this method.
    ///
    /// # Panics
    ///
    /// Where it is not installed.
    #[must_use]
    pub fn start_taking(method: &str) -> Self {
        let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.tools/oidc-provider");
        assert!(
            tools.join("node_modules/oidc-provider").exists(),
            "oidc-provider is missing: run `cargo xtask setup`"
        );
        let mut process = Command::new("node")
            .current_dir(tools)
            .args(["--input-type=module", "--eval"])
            .arg(include_str!("oidc_server/provider.mjs"))
            .args([CLIENT_ID, CLIENT_SECRET, REDIRECT_URI, method])
            .args(PUBLIC_CLIENTS)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("node starts");
        let questions = process.stdin.take().expect("it is piped");
        let said = BufReader::new(process.stdout.take().expect("it is piped"));
        let (heard, answers) = channel();
        let mut lines = said.lines().map_while(Result::ok);
        std::thread::spawn(move || lines.try_for_each(|line| heard.send(line)));
        let talk = Mutex::new((questions, answers));
        let server = Self { process, talk };
        // The first answer comes when it listens.
        server.ask(&["issuer"]);
        server
    }

    /// Its address, which is its name in tokens.
    #[must_use]
    pub fn issuer(&self) -> String {
        self.ask(&["issuer"])
    }

    /// Plays a new browser that goes to `address` and signs in. Answers the address that it is
    /// sent back to, with `code` and `state`.
    ///
    /// # Panics
    ///
    /// When the address is not of this provider, or the browser is not sent back.
    #[must_use]
    pub fn sign_in(&self, address: &str, login: &str) -> String {
        self.ask(&["signIn", address, login])
    }

    /// An ID token for [`CLIENT_ID`] with the claims of the e-mail address. Those that come of
    /// [`sign_in`](Self::sign_in) lack them, so that the client has to ask for the userinfo.
    #[must_use]
    pub fn token(&self, login: &str) -> String {
        self.ask(&["token", login])
    }

    /// A token with these claims, a JSON object on one line. It is for [`CLIENT_ID`] and lasts an hour.
    #[must_use]
    pub fn token_with(&self, claims: &str) -> String {
        self.ask(&["tokenWith", claims])
    }

    fn ask(&self, question: &[&str]) -> String {
        let (questions, answers) = &mut *self.talk.lock();
        writeln!(questions, "{}", question.join("\t")).expect("the provider runs");
        let answer = answers
            .recv_timeout(PATIENCE)
            .expect("the provider answers");
        match answer.strip_prefix("ok ") {
            Some(answer) => answer.to_owned(),
            None => panic!("{question:?}: {answer}"),
        }
    }
}

impl Drop for OidcServer {
    fn drop(&mut self) {
        // It is gone already, or goes now.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

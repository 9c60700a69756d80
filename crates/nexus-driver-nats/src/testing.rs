//! Runs a real NATS server for tests. `cargo xtask setup` installs the server. Every function in
//! this module panics on failure.

use std::io::{BufRead, BufReader};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Weak, mpsc};
use std::thread;
use std::time::Duration;

use async_nats::ConnectOptions;
use async_nats::jetstream::{self, Context, stream};
use parking_lot::Mutex;
use tempfile::TempDir;

/// The name of the server's only user.
pub const USER: &str = "nexus";
/// The password of [`USER`].
pub const PASSWORD: &str = "pass-7f3a";
/// The maximum size of a message in the server's stream, including headers.
pub const MESSAGE_BYTES_MAX: usize = 64 << 10;

const STREAM: &str = "EVENTS";
const STARTS_WITHIN: Duration = Duration::from_secs(60);
const OF_DEBIAN: &str = "/usr/sbin/nats-server";

/// The address on which the server process listens, or `None` while it is stopped.
type Behind = Mutex<Option<SocketAddr>>;

/// A NATS server with one stream, for the subjects `events.>`. The server is killed when this value
/// is dropped.
///
/// Clients connect through a relay that keeps the port while the server is stopped, so that no
/// other test can take the port.
pub struct Server {
    front: SocketAddr,
    behind: Arc<Behind>,
    process: Option<Child>,
    folder: TempDir,
}

/// A message that is stored in the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The subject to which the message was published.
    pub subject: String,
    /// The `Nats-Msg-Id` header.
    pub id: String,
    /// The `Content-Type` header.
    pub content_type: String,
    /// The payload, as it was sent.
    pub body: Vec<u8>,
}

impl Server {
    /// Starts the server, and returns after the stream has been created.
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let mut server = Self {
            front: listener.local_addr().expect("it is bound"),
            behind: Arc::default(),
            process: None,
            folder: TempDir::new().expect("a temporary folder can be created"),
        };
        let behind = Arc::downgrade(&server.behind);
        thread::spawn(move || relay(&listener, &behind));
        server.restart();
        let config = stream::Config {
            name: STREAM.into(),
            subjects: vec!["events.>".into()],
            max_message_size: MESSAGE_BYTES_MAX as i32,
            ..Default::default()
        };
        let made = server.context().await.create_stream(config).await;
        made.expect("the stream can be created");
        server
    }

    /// Returns the URL, including credentials, for a subject such as `events.files`.
    #[must_use]
    pub fn url(&self, subject: &str) -> String {
        format!("nats://{USER}:{PASSWORD}@{}/{subject}", self.front)
    }

    /// Kills the server process.
    pub fn stop(&mut self) {
        *self.behind.lock() = None;
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Restarts the server at the same address, keeping its stored messages.
    pub fn restart(&mut self) {
        self.stop();
        let program = match Path::new(OF_DEBIAN).exists() {
            true => OF_DEBIAN,
            false => "nats-server",
        };
        let process = Command::new(program)
            .args(["--addr=127.0.0.1", "--port=-1", "--jetstream"])
            .args(["--user", USER, "--pass", PASSWORD, "--store_dir"])
            .arg(self.folder.path())
            .stderr(Stdio::piped())
            .spawn();
        let process = process.expect("nats-server is missing: run `cargo xtask setup`");
        let log = self.process.insert(process).stderr.take();
        let log = BufReader::new(log.expect("it is piped"));
        let (listens, address) = mpsc::channel();
        thread::spawn(move || {
            for line in log.lines().map_while(Result::ok) {
                if let Some((_, at)) = line.split_once("Listening for client connections on ") {
                    let _ = listens.send(at.parse().expect("it is an address"));
                }
            }
        });
        let address = address.recv_timeout(STARTS_WITHIN);
        *self.behind.lock() = Some(address.expect("nats-server listens"));
    }

    /// Returns all messages in the stream, oldest first.
    pub async fn messages(&self) -> Vec<Stored> {
        let stream = self.context().await.get_stream(STREAM).await;
        let stream = stream.expect("the stream is there");
        let mut all = Vec::new();
        for sequence in 1..=stream.cached_info().state.last_sequence {
            let message = stream.get_raw_message(sequence).await;
            let message = message.expect("the message is there");
            let header = |name: &str| message.headers.get(name).map(ToString::to_string);
            all.push(Stored {
                subject: message.subject.to_string(),
                id: header("Nats-Msg-Id").unwrap_or_default(),
                content_type: header("Content-Type").unwrap_or_default(),
                body: message.payload.to_vec(),
            });
        }
        all
    }

    pub(crate) async fn context(&self) -> Context {
        let options = ConnectOptions::with_user_and_password(USER.into(), PASSWORD.into());
        let options = options.max_reconnects(1).ignore_discovered_servers();
        let client = Box::pin(options.connect(self.front.to_string())).await;
        jetstream::new(client.expect("the server runs"))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
        // The relay exits when it accepts its next connection.
        self.behind = Arc::default();
        let _ = TcpStream::connect(self.front);
    }
}

fn relay(listener: &TcpListener, behind: &Weak<Behind>) {
    while let (Ok((client, _)), Some(behind)) = (listener.accept(), behind.upgrade()) {
        let Some(Ok(server)) = behind.lock().map(TcpStream::connect) else {
            continue;
        };
        let (client, server) = (Arc::new(client), Arc::new(server));
        for (from, to) in [(client.clone(), server.clone()), (server, client)] {
            thread::spawn(move || {
                let _ = to.set_nodelay(true);
                let _ = std::io::copy(&mut &*from, &mut &*to);
                let _ = to.shutdown(Shutdown::Both);
            });
        }
    }
}

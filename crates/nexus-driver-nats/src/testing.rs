//! A real server for tests, which `cargo xtask setup` installs. Whatever fails here panics.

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

/// The one user of the server.
pub const USER: &str = "nexus";
/// That user's.
pub const PASSWORD: &str = "pass-7f3a";
/// The longest message that its stream takes, headers included.
pub const MESSAGE_BYTES_MAX: usize = 64 << 10;

const STREAM: &str = "EVENTS";
const STARTS_WITHIN: Duration = Duration::from_secs(60);
const OF_DEBIAN: &str = "/usr/sbin/nats-server";

/// Where the process listens, while there is one.
type Behind = Mutex<Option<SocketAddr>>;

/// A server with one stream, for the subjects `events.>`. It ends when it is dropped.
///
/// It is reached through a relay that holds its port while it is stopped, so that no other test can take that.
pub struct Server {
    front: SocketAddr,
    behind: Arc<Behind>,
    process: Option<Child>,
    folder: TempDir,
}

/// A message as the stream has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// Where it was published.
    pub subject: String,
    /// Its header `Nats-Msg-Id`.
    pub id: String,
    /// Its header `Content-Type`.
    pub content_type: String,
    /// As it was sent.
    pub body: Vec<u8>,
}

impl Server {
    /// Returns when the stream is there.
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let mut server = Self {
            front: listener.local_addr().expect("it is bound"),
            behind: Arc::default(),
            process: None,
            folder: TempDir::new().expect("a folder can be made"),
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
        made.expect("the stream is made");
        server
    }

    /// The address of a subject like `events.files`, with credentials.
    #[must_use]
    pub fn url(&self, subject: &str) -> String {
        format!("nats://{USER}:{PASSWORD}@{}/{subject}", self.front)
    }

    /// Kills it.
    pub fn stop(&mut self) {
        *self.behind.lock() = None;
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Starts it again, at the same address and with what it has stored.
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

    /// All that the stream has, the oldest first.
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
        // The relay ends at its next connection.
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

//! Runs a real Redis server on a free local port. Valkey is used instead if it is installed.
#![expect(clippy::unwrap_used, reason = "any failure here should fail the test")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

/// The number of attempts to start a server. Another process may take a free port before the server
/// binds it.
const TRIES: usize = 20;

/// A running Redis server, initially empty. Dropping the value stops the server.
pub struct RedisServer {
    port: u16,
    process: Child,
    /// The server's working folder. Replication transfers its data through files there.
    _folder: TempDir,
}

impl RedisServer {
    /// Starts a server with `options` as extra arguments, and waits until it accepts connections.
    ///
    /// # Panics
    ///
    /// Panics if neither Redis nor Valkey is installed.
    #[must_use]
    pub fn start(options: &[&str]) -> Self {
        let started = (0..TRIES).find_map(|_| Self::start_at(free_port(), options));
        started.expect("Redis did not start on any of the ports tried")
    }

    /// Starts a server on `port`. Returns `None` if the server exits instead, for example because
    /// the port is in use.
    ///
    /// # Panics
    ///
    /// Panics if neither Redis nor Valkey is installed.
    #[must_use]
    pub fn start_at(port: u16, options: &[&str]) -> Option<Self> {
        let folder = TempDir::new().unwrap();
        let start = |program| {
            Command::new(program)
                .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
                .args(["--save", "", "--appendonly", "no", "--dir"])
                .arg(folder.path())
                .args(options)
                .stdout(Stdio::piped())
                .spawn()
        };
        let process = start("valkey-server").or_else(|_| start("redis-server"));
        let process = process.expect("redis-server is missing: run `cargo xtask setup`");
        let mut server = Self {
            port,
            process,
            _folder: folder,
        };
        let said = BufReader::new(server.process.stdout.take().unwrap());
        let mut lines = said.lines().map_while(Result::ok);
        let answers = lines.any(|line| line.contains("Ready to accept connections"));
        answers.then_some(server)
    }

    /// Returns the port on which the server listens.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the server's connection URI.
    #[must_use]
    pub fn uri(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// Sends a command whose expected reply is `OK`.
    ///
    /// # Panics
    ///
    /// Panics on any other reply.
    pub fn tell(&self, command: &str) {
        let mut server = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        server
            .write_all(format!("{command}\r\n").as_bytes())
            .unwrap();
        let mut answer = [0; 5];
        server.read_exact(&mut answer).unwrap();
        assert_eq!(&answer, b"+OK\r\n", "{command}");
    }

    /// Sends a signal to the server. `name` is an option of `kill`, such as `-STOP`.
    ///
    /// # Panics
    ///
    /// Panics if the signal cannot be sent.
    pub fn signal(&self, name: &str) {
        let process = self.process.id().to_string();
        let sent = Command::new("kill").args([name, &process]).status();
        assert!(sent.unwrap().success(), "{name}");
    }
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        // Errors are ignored because the process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns a loopback port that was free at the time of the call.
///
/// # Panics
///
/// Panics if no port is free.
#[must_use]
pub fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().port()
}

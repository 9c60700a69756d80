//! Starts the Azurite emulator on a free local port. `cargo xtask setup` installs it.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Weak};

use azure_core::http::Url;
use azure_storage_blob::{BlobContainerClient, BlobContainerClientOptions};
use tokio::sync::Mutex;

use crate::container::mark;
use crate::shared_key::SharedKey;

pub(super) const ACCOUNT: &str = "tests";
/// The Base64 encoding of `a key of tests`.
pub(super) const KEY: &str = "YSBrZXkgb2YgdGVzdHM=";

/// A running emulator, which stops when the last test drops it.
pub(super) struct Azurite {
    pub(super) address: SocketAddr,
    process: Child,
}

static SHARED: Mutex<Weak<Azurite>> = Mutex::const_new(Weak::new());

impl Azurite {
    /// Returns the emulator that all tests in this process share, because it takes seconds to
    /// start.
    pub(super) async fn shared() -> Arc<Self> {
        let mut shared = SHARED.lock().await;
        if let Some(server) = shared.upgrade() {
            return server;
        }
        let server = tokio::task::spawn_blocking(Self::start).await.unwrap();
        let server = Arc::new(server);
        *shared = Arc::downgrade(&server);
        server
    }

    fn start() -> Self {
        let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.tools/azurite");
        let program = tools.join("node_modules/azurite/dist/src/blob/main.js");
        assert!(
            program.exists(),
            "Azurite is missing: run `cargo xtask setup`"
        );
        let mut process = Command::new("node")
            .arg(program)
            .args(["--blobHost", "127.0.0.1", "--blobPort", "0", "--silent"])
            .args([
                "--inMemoryPersistence",
                "--disableTelemetry",
                "--skipApiVersionCheck",
            ])
            .env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{KEY}"))
            .stdout(Stdio::piped())
            .spawn()
            .expect("node starts");
        let said = BufReader::new(process.stdout.take().expect("it is piped"));
        let mut lines = said.lines().map_while(Result::ok);
        let address = lines.find_map(|line| {
            let (_, address) = line.split_once("successfully listens on http://")?;
            address.trim().parse().ok()
        });
        Self {
            address: address.expect("it says where it listens"),
            process,
        }
    }

    /// The name of a container that nobody else has.
    pub(super) async fn new_container(&self) -> String {
        let name = mark();
        let url = format!("http://{}/{ACCOUNT}/{name}", self.address);
        let url = Url::parse(&url).unwrap();
        let mut options = BlobContainerClientOptions::default();
        let key = SharedKey::new(ACCOUNT, KEY.into()).unwrap();
        options.client_options.per_try_policies.push(Arc::new(key));
        options.client_options.transport = Some(crate::transport::transport(&url).unwrap());
        let client = BlobContainerClient::new(url, None, Some(options));
        client.unwrap().create(None).await.unwrap();
        name
    }
}

impl Drop for Azurite {
    fn drop(&mut self) {
        // It is gone already, or goes now.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

//! Enforces a run's network rules.
//!
//! Under rules, the sandbox has a network namespace without any device but the loopback. One NAT rule
//! redirects every TCP connection to a socket that `nexus run` holds, and another does so for DNS. This
//! *gateway* answers each permitted name with a made-up address, so the address of a connection tells it
//! the name. It then looks the name up and connects outside. Programs need no proxy settings, and
//! nothing else leaves the namespace.
//!
//! | module | purpose |
//! | --- | --- |
//! | `rules` | patterns of hosts, presets, and which rule applies |
//! | `names` | the DNS server |
//! | `gateway`, `relay`, `outward` | deciding on a connection; copying its bytes; connecting outside |
//! | `secrets`, `interception` | placeholders; replacing them in HTTPS requests |
//! | `publishing` | ports of the run that can be reached from outside |
//! | `traffic` | counting connections and bytes |

use std::ffi::{OsStr, OsString};
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Result};
use parking_lot::RwLock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::runtime::Runtime;

use crate::failure::Context;
use crate::sandbox::network::{NetworkLayout, Sockets};

mod gateway;
mod interception;
mod names;
mod outward;
pub(crate) mod publishing;
mod relay;
pub(crate) mod rules;
pub(crate) mod secrets;
pub(crate) mod traffic;

pub(crate) use gateway::Prompt;

use gateway::{Entrance, Gateway};
use interception::Interceptor;
use publishing::Published;
use rules::NetworkRules;
use secrets::{Placeholders, Secret};
use traffic::Traffic;

/// The file with the certificates that programs in the run trust, in the run's folder and inside.
const AUTHORITIES: &str = "authorities.pem";
const AUTHORITIES_INSIDE: &str = "/dev/nexus/authorities.pem";
/// The variables that tell programs which certificates to trust.
const TRUST_VARIABLES: [&str; 11] = [
    "SSL_CERT_FILE",
    "NODE_EXTRA_CA_CERTS",
    "REQUESTS_CA_BUNDLE",
    "CURL_CA_BUNDLE",
    "GIT_SSL_CAINFO",
    "PIP_CERT",
    "CARGO_HTTP_CAINFO",
    "DENO_CERT",
    "AWS_CA_BUNDLE",
    "NIX_SSL_CERT_FILE",
    "npm_config_cafile",
];

/// How long the last bytes of ended commands are delivered without progress, and at most.
const DRAIN_STALL_MAX: Duration = Duration::from_secs(3);
const DRAIN_MAX: Duration = Duration::from_secs(60);

/// The network of one command under rules. Dropping it closes all connections.
pub(crate) struct Network {
    gateway: Arc<Gateway>,
    placeholders: Arc<Placeholders>,
    published: Vec<(TcpListener, u16)>,
    /// The listeners inside the sandbox, once it exists.
    listeners: OnceLock<Vec<TcpListener>>,
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
}

impl Network {
    /// Prepares everything that can fail for a reason that the user can mend.
    pub(crate) fn new(
        rules: NetworkRules,
        secrets: &[Secret],
        published: &[Published],
    ) -> Result<Self> {
        rules.check()?;
        if let Some(port) = published
            .iter()
            .find(|it| it.outside.port() == it.inside && rules.local_ports().contains(&it.inside))
        {
            let message = "a port cannot both be published and lead to this machine's own; leave out its rule for localhost";
            return Err(Error::invalid(message).with("port", port.inside));
        }
        let placeholders = Arc::new(Placeholders::new(secrets)?);
        let interceptor = (!secrets.is_empty())
            .then(|| Interceptor::new(Arc::clone(&placeholders), &TRUST_VARIABLES));
        let published = published
            .iter()
            .map(|port| Ok((port.listen()?, port.inside)));
        let gateway = Gateway::new(
            RwLock::new(rules),
            outward::Outward::from_environment()?,
            interceptor.transpose()?,
        );
        let published = published.collect::<Result<_>>()?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build();
        Ok(Self {
            gateway: Arc::new(gateway),
            placeholders,
            published,
            listeners: OnceLock::new(),
            runtime: Some(runtime.could_not("start the network", "threads")?),
        })
    }

    /// Writes the files that the sandbox needs into the run's folder, and describes its network.
    pub(crate) fn layout(&self, folder: &Path) -> Result<(NetworkLayout, Vec<(PathBuf, PathBuf)>)> {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let hosts = format!("127.0.0.1 localhost {}\n::1 localhost\n", host.trim());
        let mut files = vec![
            (
                "resolv.conf",
                "/etc/resolv.conf",
                format!("nameserver {}\n", Ipv4Addr::LOCALHOST),
            ),
            // A name in the real file would bypass the DNS server, and with it the rule for that name.
            ("hosts", "/etc/hosts", hosts),
        ];
        files.retain(|(_, place, _)| Path::new(place).symlink_metadata().is_ok());
        files.extend(
            self.gateway
                .interceptor
                .iter()
                .map(|it| (AUTHORITIES, AUTHORITIES_INSIDE, it.authorities().to_owned())),
        );
        let mut mounts = Vec::new();
        for (name, place, text) in files {
            let file = folder.join(name);
            let written = std::fs::write(&file, text).and_then(|()| {
                std::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o644))
            });
            written.could_not("write a file for the sandbox", &file)?;
            mounts.push((PathBuf::from(place), file));
        }
        let rules = self.gateway.rules.read();
        let layout = NetworkLayout {
            local_ports: rules.local_ports(),
            needs_redirection: rules.permits_any(),
        };
        Ok((layout, mounts))
    }

    /// Replaces the secrets in a command's environment, and removes the proxies that it cannot reach.
    pub(crate) fn adjust(&self, environment: &mut Vec<(OsString, OsString)>) {
        environment.retain(|(name, _)| !outward::is_proxy_variable(name));
        self.placeholders.mask(environment);
        if self.gateway.interceptor.is_some() {
            environment
                .extend(TRUST_VARIABLES.map(|name| (name.into(), AUTHORITIES_INSIDE.into())));
        }
    }

    /// Returns a line for each published port.
    pub(crate) fn published(&self) -> Vec<String> {
        let line = |(listener, inside): &(TcpListener, u16)| {
            Some(format!(
                "port {inside} of the run is published at {}; the run has a localhost of its own",
                listener.local_addr().ok()?
            ))
        };
        self.published.iter().filter_map(line).collect()
    }

    /// Starts to serve the sockets that were opened in the sandbox.
    pub(crate) fn serve(&self, sockets: Sockets, prompt: Prompt) -> io::Result<()> {
        let _entered = self.runtime.as_ref().map(Runtime::enter);
        let listen = |listener: TcpListener| {
            listener.set_nonblocking(true)?;
            tokio::net::TcpListener::from_std(listener)
        };
        self.gateway.prompt.get_or_init(|| prompt);
        let copies = sockets
            .local
            .iter()
            .chain([&sockets.redirected])
            .map(TcpListener::try_clone);
        let copies = copies.collect::<io::Result<_>>()?;
        self.listeners.get_or_init(|| copies);
        sockets.names.set_nonblocking(true)?;
        tokio::spawn(
            Arc::clone(&self.gateway).answer_names(tokio::net::UdpSocket::from_std(sockets.names)?),
        );
        let local = sockets
            .local
            .into_iter()
            .map(|listener| (listener, Entrance::Local));
        for (listener, entrance) in local.chain([(sockets.redirected, Entrance::Redirected)]) {
            tokio::spawn(Arc::clone(&self.gateway).accept(listen(listener)?, entrance));
        }
        let dialer = Arc::new(sockets.dialer);
        for (listener, port) in &self.published {
            tokio::spawn(publishing::serve(
                listen(listener.try_clone()?)?,
                *port,
                Arc::clone(&dialer),
            ));
        }
        Ok(())
    }

    /// Delivers what the ended commands have sent, as the kernel would without rules, for as long as that
    /// makes progress. Returns the traffic since the last call of [`take_traffic`](Self::take_traffic).
    pub(crate) fn drain(&self) -> Vec<Traffic> {
        let (mut all, started) = (Vec::new(), Instant::now());
        let (mut progressed, mut quiet_rounds) = (started, 0);
        // A connection is in neither a listener's queue nor the gateway for a moment, so look twice.
        while quiet_rounds < 2
            && progressed.elapsed() < DRAIN_STALL_MAX
            && started.elapsed() < DRAIN_MAX
        {
            let listeners = self.listeners.get().into_iter().flatten();
            let mut queues: Vec<_> = listeners.map(|it| PollFd::new(it, PollFlags::IN)).collect();
            let is_busy =
                poll(&mut queues, Some(&Timespec::default())) != Ok(0) || self.gateway.is_sending();
            quiet_rounds = if is_busy { 0 } else { quiet_rounds + 1 };
            std::thread::park_timeout(Duration::from_millis(2));
            let more = self.take_traffic(false);
            if more.iter().any(|it| it.sent > 0) {
                progressed = Instant::now();
            }
            traffic::add(&mut all, &more);
        }
        all
    }

    /// Replaces the values of secrets in a command's arguments, where the user's shell may have put them.
    pub(crate) fn hide(&self, word: &OsStr) -> OsString {
        OsString::from_vec(self.placeholders.hiding().apply(word.as_bytes()))
    }

    /// Returns the traffic since the last call. With `only_new`, it is empty unless a new host appeared.
    pub(crate) fn take_traffic(&self, only_new: bool) -> Vec<Traffic> {
        self.gateway.ledger.take(only_new)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // A lookup of a name cannot be cancelled, so do not wait for one.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

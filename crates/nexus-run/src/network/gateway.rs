//! Decides on each lookup and connection of a run, and serves the permitted ones.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::RwLock;
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{Mutex, Semaphore};

use super::interception::Interceptor;
use super::names::Names;
use super::outward::{self, Outward};
use super::relay::{self, Greeting, TLS_HANDSHAKE};
use super::rules::{Host, HostPattern, HostRule, LOCALHOST, NetworkRules, Permission, host_name};
use super::traffic::{Counts, Ledger};

/// The number of connections above which further ones wait. Each needs up to six descriptors.
const CONNECTIONS_MAX: usize = 1_024;
const LAST_ANSWER_WITHIN: Duration = Duration::from_secs(1);
const DENIED: &str = "no rule allows it";

/// Prompts the user about some hosts, and returns the answer, if there is one.
pub(crate) type Prompt = Arc<dyn Fn(&HostPattern) -> Option<Permission> + Send + Sync>;

/// Each connection that is sending holds a clone.
type Sending = Arc<()>;

/// How connections arrive at a listener.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Entrance {
    /// They were meant for an address outside.
    Redirected,
    /// They are meant for the same port of this machine.
    Local,
}

pub(super) struct Gateway {
    pub(super) rules: RwLock<NetworkRules>,
    pub(super) interceptor: Option<Interceptor>,
    pub(super) ledger: Ledger,
    pub(super) prompt: OnceLock<Prompt>,
    outward: Outward,
    names: Names,
    /// Held while the user is prompted, so that one answer serves all connections that wait for it.
    asking: Mutex<()>,
    room: Arc<Semaphore>,
    sending: Sending,
}

impl Gateway {
    pub(super) fn new(
        rules: RwLock<NetworkRules>,
        outward: Outward,
        interceptor: Option<Interceptor>,
    ) -> Self {
        Self {
            rules,
            interceptor,
            ledger: Ledger::default(),
            prompt: OnceLock::new(),
            outward,
            names: Names::default(),
            asking: Mutex::default(),
            sending: Sending::default(),
            room: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
        }
    }

    /// Returns whether a connection may still have bytes to deliver to its host.
    pub(super) fn is_sending(&self) -> bool {
        Arc::strong_count(&self.sending) > 1
    }

    pub(super) async fn answer_names(self: Arc<Self>, socket: UdpSocket) {
        let mut query = [0; 1_500];
        while let Ok((length, asker)) = socket.recv_from(&mut query).await {
            let permits = |name: &str, wants_address: bool| {
                let is_permitted = self.rules.read().may_resolve(&Host::Name(name.to_owned()));
                if !is_permitted && wants_address {
                    self.ledger.count(name.to_owned(), Some(DENIED.to_owned()));
                }
                is_permitted
            };
            if let Some(reply) = self.names.answer(&query[..length], permits) {
                // A program asks again if it gets no reply.
                let _ = socket.send_to(&reply, asker).await;
            }
        }
    }

    pub(super) async fn accept(self: Arc<Self>, listener: TcpListener, entrance: Entrance) {
        loop {
            let Ok((client, _)) = listener.accept().await else {
                // This process has run out of descriptors until a connection ends.
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            };
            let sending = Arc::clone(&self.sending);
            let (gateway, place) = (
                Arc::clone(&self),
                Arc::clone(&self.room).acquire_owned().await,
            );
            tokio::spawn(async move {
                let _place = place;
                gateway.serve(client, entrance, sending).await;
            });
        }
    }

    fn destination(&self, client: &TcpStream, entrance: Entrance) -> io::Result<(Host, u16)> {
        if entrance == Entrance::Local {
            return Ok((
                Host::Name(LOCALHOST.to_owned()),
                client.local_addr()?.port(),
            ));
        }
        let meant = rustix::net::sockopt::ip_original_dst(client)?;
        let host = self
            .names
            .of(*meant.ip())
            .map_or(Host::Address((*meant.ip()).into()), Host::Name);
        Ok((host, meant.port()))
    }

    async fn serve(&self, client: TcpStream, entrance: Entrance, sending: Sending) {
        let Ok((host, port)) = client
            .set_nodelay(true)
            .and_then(|()| self.destination(&client, entrance))
        else {
            return relay::reset(&client);
        };
        let shown = HostPattern::only(&host, Some(port)).to_string();
        let server = match self.open(&host, port, entrance).await {
            Ok(server) => server,
            Err(reason) => {
                self.ledger.count(shown, Some(reason));
                return relay::reset(&client);
            }
        };
        let counts = self.ledger.count(shown.clone(), None);
        if let (Host::Name(name), Some(interceptor)) = (&host, &self.interceptor)
            && interceptor.has_secret_for(&host, port)
            && starts_with_tls(&client).await
        {
            if let Err(error) = interceptor
                .serve(client, server, (name, port), counts)
                .await
            {
                self.ledger.count(shown, Some(error.to_string()));
            }
        } else if self
            .relay([&client, &server], (&host, port), &counts, sending)
            .await
            .is_err()
        {
            relay::reset(&client);
            relay::reset(&server);
        }
    }

    /// Connects to a host if that is permitted, and otherwise returns the reason.
    async fn open(&self, host: &Host, port: u16, entrance: Entrance) -> Result<TcpStream, String> {
        if self.decide(host, port).await != Permission::Allow {
            return Err(DENIED.to_owned());
        }
        let failed = |error: io::Error| format!("the connection failed: {error}");
        if entrance == Entrance::Local {
            let own = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
                .map(|ip: IpAddr| (ip, port).into());
            return outward::connect(&own).await.map_err(failed);
        }
        let proxy = self.outward.proxy_for(host, port);
        let mut addresses = match outward::resolve(host, port).await {
            // Behind a proxy, only the proxy may be able to look names up.
            Err(_) if proxy.is_some() => Vec::new(),
            found => found.map_err(failed)?,
        };
        let mut refusal = None;
        addresses.retain(|address| {
            self.refuses(*address, Permission::Allow)
                .inspect(|reason| refusal = Some(reason.clone()))
                .is_none()
        });
        match (refusal, proxy) {
            // A proxy would choose among the addresses itself.
            (Some(reason), proxy) if addresses.is_empty() || proxy.is_some() => Err(reason),
            (_, Some(proxy)) => outward::tunnel(&proxy, host, port).await.map_err(failed),
            (_, None) => outward::connect(&addresses).await.map_err(failed),
        }
    }

    /// Returns why an address of a permitted host must not be used. A private one needs a rule that
    /// permits at `least` this much.
    fn refuses(&self, address: SocketAddr, least: Permission) -> Option<String> {
        let (rules, ip, port) = (
            self.rules.read(),
            address.ip().to_canonical(),
            address.port(),
        );
        if rules.denies_by_name(&Host::Address(ip), port) {
            return Some(format!("a rule denies its address {ip}"));
        }
        (!rules.opens(ip, port, least) && (outward::is_private(ip) || outward::is_own(ip)))
            .then(|| format!("it has the private address {ip}; allow that too"))
    }

    async fn decide(&self, host: &Host, port: u16) -> Permission {
        let permission = || self.rules.read().permission(host, port);
        if permission() != Permission::Ask {
            return permission();
        }
        let _asking = self.asking.lock().await;
        // A private address needs a written rule, so that no hasty answer opens a metadata service.
        let is_closed = matches!(host, Host::Address(ip) if self.refuses((*ip, port).into(), Permission::Ask).is_some());
        if let (Permission::Ask, Some(prompt), false) =
            (permission(), self.prompt.get().cloned(), is_closed)
        {
            let hosts = HostPattern::only(host, Some(port));
            let asked = hosts.clone();
            let answer = tokio::task::spawn_blocking(move || prompt(&asked)).await;
            let access = answer.ok().flatten().unwrap_or(Permission::Deny);
            self.rules.write().add_answer(HostRule::new(access, hosts));
        }
        permission()
    }

    /// Copies both directions. `sending` is held until the program has sent everything.
    async fn relay(
        &self,
        [client, server]: [&TcpStream; 2],
        (host, port): (&Host, u16),
        counts: &Counts,
        sending: Sending,
    ) -> io::Result<()> {
        // If this process ends first, the host must not take a part for the whole.
        relay::reset(server);
        [client, server]
            .into_iter()
            .try_for_each(relay::keep_alive)?;
        let mut upward = pin!(async {
            let _sending = sending;
            let is_web = matches!((host, port), (Host::Name(name), 80 | 443) if name != LOCALHOST);
            let (first, greeting) = relay::read_greeting(client, is_web).await?;
            if let Some((named, reason)) = self.objection(&first, greeting, (host, port), is_web) {
                self.ledger.count(named, Some(reason));
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            counts.sent.fetch_add(first.len() as u64, Ordering::Relaxed);
            relay::write_all(server, &first).await?;
            relay::pump(client, server, &counts.sent).await?;
            Ok::<_, io::Error>(rustix::net::sockopt::set_socket_linger(server, None)?)
        });
        let mut downward = pin!(relay::pump(server, client, &counts.received));
        let sent = tokio::select! {
            sent = &mut upward => sent,
            received = &mut downward => return async { received?; upward.await }.await,
        };
        match sent {
            // The program may have closed its socket, and the host may never do so.
            Ok(()) => tokio::select! {
                received = downward => received,
                _ = client.ready(Interest::ERROR) => Ok(()),
            },
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
            // A host that refuses an upload answers before it stops reading.
            Err(error) => tokio::time::timeout(LAST_ANSWER_WITHIN, downward)
                .await
                .map_or(Err(error), |_| Ok(())),
        }
    }

    /// Checks that a connection asks for the host that it was permitted for. Many sites share the
    /// addresses of one content delivery network, which serves whichever of them a request names.
    fn objection(
        &self,
        first: &[u8],
        greeting: Greeting,
        (host, port): (&Host, u16),
        is_web: bool,
    ) -> Option<(String, String)> {
        let shown = HostPattern::only(host, Some(port)).to_string();
        let names = match greeting {
            Greeting::Names(names) => names,
            // The ssh servers of some code hosts listen on port 443 too.
            _ if is_web && !first.is_empty() && !first.starts_with(b"SSH-") => {
                return Some((
                    shown,
                    "ports 80 and 443 are only for HTTP, TLS and ssh".to_owned(),
                ));
            }
            _ => return None,
        };
        let rules = self.rules.read();
        let is_refused = |name: &String| {
            let bare = name
                .rsplit_once(':')
                .map_or(name.as_str(), |(bare, _)| bare);
            match (host, host_name(bare).map(Host::Name)) {
                (_, Some(named)) if named == *host => false,
                (Host::Name(own), named) if own != LOCALHOST => {
                    named.is_none_or(|named| rules.permission(&named, port) != Permission::Allow)
                }
                (_, named) => named.is_some_and(|named| rules.denies_by_name(&named, port)),
            }
        };
        let named = names.into_iter().find(is_refused)?;
        Some((
            named.escape_default().take(253).collect(),
            format!("it was asked for through {shown}"),
        ))
    }
}

async fn starts_with_tls(client: &TcpStream) -> bool {
    let mut first = [0];
    client.peek(&mut first).await.is_ok() && first == [TLS_HANDSHAKE]
}

//! The server, with the host's own implementations of its traits.

use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::{ROOT_ZONE, Rights};
use nexus_client::{At, Client, Options, Trust};
use nexus_kernel::{Error, Result};
use nexus_server::{App, Gate, Runner, Sandboxes, Services, SystemFiles, Tls, Tracer, Watching, ZoneHost, Zones};
use nexus_services::zones::{ListedZone, ZoneList};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::zone::{self, OpenZone};

pub struct Server {
    pub url: String,
    pub root: OpenZone,
    pub tenants: Arc<Tenants>,
    pub gate: Arc<Maintenance>,
    pub tracer: Arc<Counter>,
    stop: CancellationToken,
    serving: JoinHandle<()>,
}

impl Server {
    pub async fn start(folder: &Path) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let root = OpenZone::open(ROOT_ZONE, None).await?;
        let (tenants, gate, tracer) =
            (Arc::new(Tenants::default()), Arc::new(Maintenance::default()), Arc::new(Counter::default()));

        let mut watching = Watching::default();
        watching.slow = Some(Duration::from_secs(5));
        watching.tracer = Some(tracer.clone());
        let mut runner = Runner::new("nexus".into(), folder.join("sandboxes"), url.clone()).await;
        runner.hidden.push(folder.to_owned());
        runner.fingerprint = None;
        let list = ZoneList::open(root.parts.clone()).await?;
        let lines = vec![("settings/region".to_owned(), "north".to_owned())];

        let mut services = root.services.clone();
        services.watching = watching;
        services.gate = Some(gate.clone());
        services.sandboxes = Some(Arc::new(Sandboxes::new(runner, Rights::Admin)));
        services.system_files = Some(Arc::new(SystemFiles::new(zone::stores(), lines)));
        services.zones = Some(Arc::new(Zones::new(list, tenants.clone(), zone::rates())));
        services.public_url = Some(url.clone());
        services.origins = vec![url.clone()];

        let stop = CancellationToken::new();
        let serving = nexus_server::serve_with(listener, root.app.clone(), services, stop.clone().cancelled_owned());
        Ok(Self { url, root, tenants, gate, tracer, stop, serving: tokio::spawn(serving) })
    }

    pub async fn stop(self) -> Result<()> {
        self.stop.cancel();
        self.serving.await.expect("the server does not panic");
        self.root.close().await
    }
}

/// Keeps each tenant's zone in memory.
#[derive(Default)]
pub struct Tenants {
    pub open: Mutex<HashMap<String, OpenZone>>,
}

#[async_trait]
impl ZoneHost for Tenants {
    fn bucket(&self) -> Option<String> {
        None
    }

    async fn lay_out(&self, zone: &ListedZone) -> Result<()> {
        let open = OpenZone::open(&zone.name, Some(zone.quota)).await?;
        self.open.lock().unwrap().insert(zone.id.clone(), open);
        Ok(())
    }

    async fn open(&self, zone: &ListedZone) -> Result<(App, Services)> {
        let open = self.open.lock().unwrap().get(&zone.id).cloned();
        let open = open.ok_or_else(|| Error::unavailable("the zone was not laid out"))?;
        Ok((open.app, open.services))
    }

    async fn erase(&self, zone: &ListedZone) -> Result<()> {
        let open = self.open.lock().unwrap().remove(&zone.id);
        match open {
            Some(open) => open.close().await,
            None => Ok(()),
        }
    }
}

/// Refuses requests while it is switched on.
#[derive(Default)]
pub struct Maintenance(pub AtomicBool);

#[async_trait]
impl Gate for Maintenance {
    async fn pass(&self) -> Result<()> {
        match self.0.load(Ordering::SeqCst) {
            true => Err(Error::unavailable("closed for maintenance")),
            false => Ok(()),
        }
    }
}

#[derive(Default)]
pub struct Counter {
    pub begun: AtomicU64,
    pub succeeded: AtomicU64,
}

impl Tracer for Counter {
    fn begin(&self, _: &tracing::Span, _operation: &str, _traceparent: Option<&str>) {
        self.begun.fetch_add(1, Ordering::SeqCst);
    }

    fn end(&self, _: &tracing::Span, _actor: Option<&str>, outcome: &str) {
        self.succeeded.fetch_add(u64::from(outcome == "ok"), Ordering::SeqCst);
    }
}

/// A second server, which a client trusts by the fingerprint of its certificate.
pub async fn with_tls() -> Result<()> {
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap().self_signed(&key).unwrap();
    assert!(Tls::from_pem(b"no certificate", key.serialize_pem().as_bytes()).is_err());
    let tls = Tls::from_pem(certificate.pem().as_bytes(), key.serialize_pem().as_bytes())?;
    let trust = Trust::Pinned(tls.fingerprint().parse()?);

    let root = OpenZone::open(ROOT_ZONE, None).await?;
    let mut services = Services::default();
    services.tls = Some(tls);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let stop = CancellationToken::new();
    let serving =
        tokio::spawn(nexus_server::serve_with(listener, root.app.clone(), services, stop.clone().cancelled_owned()));

    let options = Options { api_key: Some(root.admin_key.clone()), ..Options::default() };
    let client = Client::connect_trusting(&url, options, trust).await?;
    assert!(client.stat("/", At::latest()).await?.is_dir());
    drop(client);
    stop.cancel();
    serving.await.expect("the server does not panic");
    root.close().await
}

//! A server behind a relay, with the team's own zone host and backups.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::TryStreamExt;
use nexus_api::{
    BackupInfo, BackupStatus, CheckBackup, CreateBackup, CreateZone, ListBackups, PruneBackups, PrunedBackups,
    ROOT_ZONE, RestoreReport, RestoreZone, ask,
};
use nexus_client::Client;
use nexus_driver_memory::NoCacheStore;
use nexus_fs::Zone;
use nexus_kernel::{ByteStream, Error, Kind, Result};
use nexus_server::{
    App, Backups, ConsistencyCheck, Gauges, Limits, Reader, Relay, Sample, SampleValue, ServedZones, Services, Stream,
    ZoneHost, Zones,
};
use nexus_service_api::{Context, SystemClock, SystemEntropy};
use nexus_services::identity::{KeyParts, Keys};
use nexus_services::rates::Rates;
use nexus_services::zones::{ListedZone, ZoneList};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{calls, zone};

pub async fn behind_relay() -> Result<()> {
    let (zone, _) = zone::open().await?;
    let (clock, entropy) = (Arc::new(SystemClock), Arc::new(SystemEntropy));
    let parts = KeyParts {
        zone: ROOT_ZONE.into(),
        settings: zone.settings(),
        authorizer: Arc::new(zone::Policy),
        clock: clock.clone(),
        entropy: entropy.clone(),
    };
    let keys = Arc::new(Keys::open(parts.clone()).await?);
    let key = keys.bootstrap().await?.expect("the zone is new").secret;
    let (checks, stop) = (Arc::new(Checks::default()), CancellationToken::new());
    let (gauges, limits, closing) = (checks.clone(), Limits::default(), CancellationToken::new());
    let app = App { zone: zone.clone(), zone_id: ROOT_ZONE.into(), keys, clock, entropy, gauges, limits, closing };
    let rates = Arc::new(Rates::new(None, Arc::new(NoCacheStore)));
    let mut services = Services::default();
    services.gate = Some(checks.clone());
    services.zones = Some(Arc::new(Zones::new(ZoneList::open(parts).await?, Arc::new(FullHost), rates)));
    services.backups = Some(Arc::new(BackupLog::default()));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, mut receiver) = mpsc::channel(8);
    let relay = tokio::spawn(nexus_server::relay(listener, None, Limits::default(), Arc::new(Forwarder(sender))));
    let connections = Box::pin(futures::stream::poll_fn(move |context| receiver.poll_recv(context)));
    let server = tokio::spawn(nexus_server::serve_relayed(connections, app, services, stop.clone().cancelled_owned()));

    let client = Client::connect(&url, &key).await?;
    calls::write(&client, "/hello.txt", "relayed").await?;
    assert_eq!(calls::read(&client, "/hello.txt").await?, "relayed");
    assert!(checks.0.load(Ordering::SeqCst) > 0);
    let refused = client.call(ask!(CreateZone { name: "extra".into() })).await;
    assert_eq!(refused.unwrap_err().kind(), Kind::LimitExceeded);
    let backup = client.call(CreateBackup::default()).await?;
    assert!(backup.added_bytes > 0);
    assert_eq!(client.call(ListBackups::default()).await?, [backup]);

    drop(client);
    stop.cancel();
    server.await.expect("the server does not panic");
    relay.abort();
    zone.close().await
}

struct Forwarder(mpsc::Sender<Box<dyn Stream>>);

#[async_trait]
impl Relay for Forwarder {
    async fn pass_on(&self, connection: Box<dyn Stream>) -> Result<(), (Box<dyn Stream>, Error)> {
        self.0.send(connection).await.map_err(|unsent| (unsent.0, Error::unavailable("the server has stopped")))
    }

    fn reader(&self) -> Option<Reader> {
        None
    }
}

#[derive(Default)]
struct Checks(AtomicU64);

#[async_trait]
impl ConsistencyCheck for Checks {
    async fn pass(&self) -> Result<()> {
        self.0.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    async fn pass_since(&self, _: Instant) -> Result<()> {
        self.pass_for_now().await
    }
}

impl Gauges for Checks {
    fn sample(&self) -> Vec<Sample> {
        let figure = SampleValue::Counter(self.0.load(Ordering::SeqCst));
        vec![Sample { name: "team_checks", help: "The number of consistency checks", figure }]
    }
}

fn unsupported<T>() -> Result<T> {
    Err(Error::unsupported("this server does not offer the operation"))
}

/// Has no room for a zone besides the root zone.
struct FullHost;

#[async_trait]
impl ZoneHost for FullHost {
    fn bucket(&self) -> Option<String> {
        None
    }

    fn check_room(&self) -> Result<()> {
        Err(Error::limit("this host is full; use another one"))
    }

    fn is_replicated(&self) -> bool {
        false
    }

    fn idle_max(&self) -> Option<Duration> {
        Some(Duration::from_secs(60))
    }

    async fn lay_out(&self, _: &ListedZone) -> Result<()> {
        unsupported()
    }

    async fn open(&self, _: &ListedZone) -> Result<(App, Services)> {
        unsupported()
    }

    async fn close_unused(&self, _: &ListedZone) {}

    async fn import(&self, _: &ListedZone, _: &str, _: ByteStream, _: Option<&Zone>) -> Result<RestoreReport> {
        unsupported()
    }

    async fn can_resume_import(&self, _: &ListedZone) -> Result<bool> {
        Ok(false)
    }

    async fn replicate(&self, _: &ListedZone) -> Result<()> {
        unsupported()
    }

    async fn erase(&self, _: &ListedZone) -> Result<()> {
        Ok(())
    }
}

/// Exports the root zone, and keeps only the description of each backup.
#[derive(Default)]
struct BackupLog(Mutex<Vec<BackupInfo>>);

#[async_trait]
impl Backups for BackupLog {
    async fn create(&self, zones: &ServedZones, _: CreateBackup) -> Result<BackupInfo> {
        let parts: Vec<_> = zones.export(ROOT_ZONE).await?.try_collect().await?;
        let backup = ask!(BackupInfo { id: 1, zones: 1, added_bytes: parts.concat().len() as u64 });
        zones.note_backup(backup.id);
        self.record(&Context::system(), backup.clone()).await?;
        Ok(backup)
    }

    async fn list(&self, _: ListBackups) -> Result<Vec<BackupInfo>> {
        Ok(self.0.lock().unwrap().clone())
    }

    async fn prune(&self, _: &ServedZones, _: PruneBackups) -> Result<PrunedBackups> {
        unsupported()
    }

    async fn check(&self, _: CheckBackup) -> Result<Vec<RestoreReport>> {
        unsupported()
    }

    async fn check_archive(&self, _zone: &str, _: ByteStream) -> Result<RestoreReport> {
        unsupported()
    }

    async fn restore(&self, _: &ServedZones, _: &Context, _: RestoreZone) -> Result<RestoreReport> {
        unsupported()
    }

    async fn status(&self) -> Result<BackupStatus> {
        Ok(ask!(BackupStatus { last: self.0.lock().unwrap().last().cloned() }))
    }

    async fn status_with_bucket(&self, _: &ServedZones) -> Result<BackupStatus> {
        self.status().await
    }

    async fn record(&self, _: &Context, backup: BackupInfo) -> Result<()> {
        self.0.lock().unwrap().push(backup);
        Ok(())
    }

    async fn check_not_superseded(&self) -> Result<()> {
        Ok(())
    }

    async fn run_schedule(&self, _: &ServedZones) {}
}

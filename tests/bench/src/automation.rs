//! Benchmarks workflows, schedules, webhooks and plugins, with the underlying writes as the baseline.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use async_trait::async_trait;
use nexus_api::{CreateWebhook, EnablePlugin, EnableWorkflow, ask};
use nexus_automation::{Automation, Counts, Ground, Means};
use nexus_fs::{Session, WriteOptions};
use nexus_service_api::{
    Context, HttpAnswer, HttpClient, HttpRequest, KeyService, SystemClock, SystemEntropy,
};
use nexus_services::authorizer::KeyAuthorizer;
use nexus_services::identity::{KeyParts, Keys, People};
use nexus_services::vault::{MasterKeys, Vault};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::watch;

use crate::report::{Report, rate, time};
use crate::sample::concurrent;
use crate::zone::{TestZone, noise};

pub(crate) async fn run(report: &mut Report) -> Result<()> {
    first_step(report).await?;
    runs(report).await?;
    writers(report).await?;
    schedules(report).await
}

/// An HTTP client stub that responds immediately and counts the requests.
#[derive(Default)]
struct Receiver(watch::Sender<usize>);

#[async_trait]
impl HttpClient for Receiver {
    fn check(&self, _: &str) -> nexus_kernel::Result<()> {
        Ok(())
    }

    async fn send(&self, _: HttpRequest) -> nexus_kernel::Result<HttpAnswer> {
        self.0.send_modify(|heard| *heard += 1);
        Ok(HttpAnswer {
            status: 200,
            headers: Vec::new(),
            body: bytes::Bytes::new(),
            truncated: false,
        })
    }
}

struct Automated {
    automation: Automation,
    files: Session,
    counts: Arc<Counts>,
    heard: watch::Receiver<usize>,
    zone: TestZone,
}

impl Automated {
    async fn new() -> Result<Self> {
        let (zone, clock, entropy) = (
            TestZone::new().await?,
            Arc::new(SystemClock),
            Arc::new(SystemEntropy),
        );
        let authorizer = Arc::new(KeyAuthorizer::new("root"));
        let parts = KeyParts {
            zone: "root".into(),
            settings: zone.zone.settings(),
            authorizer,
            clock: clock.clone(),
            entropy: entropy.clone(),
        };
        let (keys, receiver) = (Keys::open(parts.clone()).await?, Receiver::default());
        let secret = keys.bootstrap().await?.expect("it is the first").secret;
        let files = zone
            .zone
            .session(Context::new(Arc::new(keys.authenticate(&secret).await?)));
        let (heard, mut means) = (
            receiver.0.subscribe(),
            Means::new(Arc::new(receiver), clock, entropy),
        );
        means.plugins = Some(Arc::new(nexus_driver_wasm::Engine::new()?));
        let (counts, vault) = (
            Arc::clone(&means.counts),
            Arc::new(Vault::open(parts, MasterKeys::default()).await?),
        );
        let ground = Ground {
            zone: zone.zone.clone(),
            name: "root".into(),
            people: People::new(keys, None)?,
            vault,
            knowledge: None,
            means,
        };
        let automation = Automation::open(ground).await?;
        automation.start(None);
        Ok(Self {
            automation,
            files,
            counts,
            heard,
            zone,
        })
    }

    async fn enable(&self, name: usize, text: &str) -> Result<()> {
        let path = format!("/.nexus/workflows/{name}.yaml");
        self.files
            .write(&path, text.to_owned().into(), options())
            .await?;
        self.automation
            .workflows
            .enable(&self.files, ask!(EnableWorkflow { path }))
            .await?;
        Ok(())
    }

    /// Enables an example that `cargo xtask plugins` has built.
    async fn enable_plugin(&self, name: &str) -> Result<()> {
        for file in std::fs::read_dir(format!("target/plugins/{name}"))? {
            let file = file?;
            let path = format!("/plugin/{}", file.file_name().display());
            let content = std::fs::read(file.path())?.into();
            self.files.write(&path, content, options()).await?;
        }
        let enable = ask!(EnablePlugin {
            directory: "/plugin".into()
        });
        self.automation
            .hooks
            .enable_plugin(&self.files, enable)
            .await?;
        Ok(())
    }

    /// Of 1 KiB, each to the directory that `directory` names.
    async fn write(&self, writers: usize, each: usize, directory: fn(usize) -> usize) -> f64 {
        let files = self.files.clone();
        let write = move |number: usize| {
            let (files, path) = (files.clone(), format!("/{}/{number}", directory(number)));
            async move {
                drop(
                    files
                        .write(&path, noise(number, 1_024), options())
                        .await
                        .expect("it is written"),
                );
            }
        };
        concurrent(1, writers, each, write).await
    }
}

fn options() -> WriteOptions {
    WriteOptions {
        parents: true,
        ..WriteOptions::default()
    }
}

async fn first_step(report: &mut Report) -> Result<()> {
    let mut it = Automated::new().await?;
    it.enable(
        0,
        "on: {files: in}\nsteps: [{http: {url: 'http://receiver/'}}]",
    )
    .await?;
    let (mut writes, mut steps) = (Vec::new(), Vec::new());
    for number in 0..1_000 {
        let begun = Instant::now();
        it.files
            .write(&format!("/in/{number}"), noise(number, 1_024), options())
            .await?;
        writes.push(begun.elapsed());
        it.heard.wait_for(|heard| *heard > number).await?;
        steps.push(begun.elapsed());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let [write, step] = [writes, steps].map(|mut times| *times.select_nth_unstable(989).1);
    let (ratio, met) = (
        step.as_secs_f64() / write.as_secs_f64(),
        step <= Duration::from_millis(50),
    );
    report.row(
        "from the start of a write to the first step, p99",
        time(step),
        format!("the write alone {}", time(write)),
        Some(ratio),
        "<= 50 ms",
        met,
    );
    it.automation.close().await;
    Ok(())
}

async fn runs(report: &mut Report) -> Result<()> {
    const RUNS: usize = 20_000;
    let it = Automated::new().await?;
    let alone = it.write(64, RUNS / 64, |_| 1).await;
    it.enable(0, "on: {files: in}\nsteps: [{write: {path: 'out/{{ run.id }}', content: '{{ event.path }}'}}]").await?;
    let begun = Instant::now();
    it.zone
        .fill("/in", RUNS, |number| noise(number, 100))
        .await?;
    while it.counts.runs_succeeded.load(Ordering::Relaxed) < RUNS as u64 {
        ensure!(
            it.counts.runs_failed.load(Ordering::Relaxed) == 0,
            "a run has failed"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let runs = RUNS as f64 / begun.elapsed().as_secs_f64();
    report.row(
        "runs of one step that writes",
        rate(runs),
        format!("64 writers {}", rate(alone)),
        Some(runs / alone),
        ">= 1000/s",
        runs >= 1_000.0,
    );
    it.automation.close().await;
    Ok(())
}

/// Returns the rates of writes without and with `set_up`, from the pair with the median ratio.
async fn write_rates(
    writers: usize,
    each: usize,
    directory: fn(usize) -> usize,
    set_up: impl AsyncFn(&Automated) -> Result<()>,
) -> Result<[f64; 2]> {
    let mut pairs = Vec::new();
    for turn in 0..9 {
        let mut rates = [0.0; 2];
        for is_set_up in [turn % 2, 1 - turn % 2] {
            let it = Automated::new().await?;
            if is_set_up == 1 {
                set_up(&it).await?;
            }
            rates[is_set_up] = it.write(writers, each, directory).await;
            it.automation.close().await;
        }
        pairs.push(rates);
    }
    pairs.sort_by(|a, b| (a[1] / a[0]).total_cmp(&(b[1] / b[0])));
    Ok(pairs[pairs.len() / 2])
}

pub(crate) async fn hook(report: &mut Report) -> Result<()> {
    for (writers, each) in [(1, 2_000), (64, 200)] {
        let enable = async |it: &Automated| it.enable_plugin("no-secrets").await;
        let [without, with] = write_rates(writers, each, |number| number % 100, enable).await?;
        report.row(
            format!("time of a durable write by {writers} with the hook of no-secrets"),
            time(Duration::from_secs_f64(1.0 / with)),
            format!("no hook {}", time(Duration::from_secs_f64(1.0 / without))),
            Some(without / with),
            "<= 1.2",
            without / with <= 1.2,
        );
    }
    Ok(())
}

async fn writers(report: &mut Report) -> Result<()> {
    let elsewhere: fn(usize) -> usize = |number| 100 + number % 100;
    for (what, directory) in [("none", elsewhere), ("one", |number| number % 100)] {
        for (writers, each) in [(1, 2_000), (64, 200)] {
            let create = async |it: &Automated| {
                for name in (0..100).map(|number| number.to_string()) {
                    let ask = ask!(CreateWebhook {
                        paths: vec![format!("/{name}/**")],
                        name,
                        url: "http://receiver/".into()
                    });
                    it.automation.webhooks.create(&it.files, ask).await?;
                }
                Ok(())
            };
            let [without, with] = write_rates(writers, each, directory, create).await?;
            let what = format!(
                "durable writes by {writers} beside 100 webhooks, each write for {what} of them"
            );
            report.row(
                what,
                rate(with),
                format!("no webhook {}", rate(without)),
                Some(with / without),
                ">= 0.95",
                with / without >= 0.95,
            );
        }
    }
    Ok(())
}

async fn schedules(report: &mut Report) -> Result<()> {
    let idle = async || -> Result<Duration> {
        let spent = || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime));
        tokio::time::sleep(Duration::from_secs(5)).await;
        let before = spent()?;
        tokio::time::sleep(Duration::from_secs(20)).await;
        Ok((spent()? - before) / 20)
    };
    let it = Automated::new().await?;
    let without = idle().await?;
    for name in 0..10_000 {
        it.enable(name, "on: {cron: '0 0 29 2 *', timezone: Europe/Berlin}\nsteps: [{write: {path: a, content: b}}]").await?;
    }
    let with = idle().await?;
    let met = with <= without + Duration::from_millis(1);
    report.row(
        "processor time a second with 10,000 idle schedules",
        time(with),
        format!("none {}", time(without)),
        None,
        "<= 1 ms more",
        met,
    );
    it.automation.close().await;
    Ok(())
}

//! A steady load in which no request may fail. Each zone has one client, which therefore knows
//! exactly what every read must return.

use std::fs::File;
use std::io::Read;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::Rng;

use crate::api::Api;
use crate::cluster::Cluster;
use crate::http::Answer;
use crate::shell::pause;

const PATIENCE_SECONDS: u32 = 10;

pub(crate) struct Zone {
    pub(crate) name: String,
    pub(crate) key: String,
    /// The start of the paths at which the key reaches the zone.
    pub(crate) directory: String,
    /// The acknowledged contents of the files `f0`, `f1` and so on. The file `log` has one
    /// appended line for each.
    files: Vec<Vec<u8>>,
}

impl Zone {
    pub(crate) fn new(name: String, key: String) -> Self {
        Self {
            name,
            key,
            directory: String::new(),
            files: Vec::new(),
        }
    }
}

/// Creates zones that each have one small file.
pub(crate) fn create_zones(cluster: &Cluster, numbers: Range<usize>) -> Result<Vec<Zone>> {
    let (mut api, node) = (cluster.api(), cluster.first());
    let create = |number| {
        let name = format!("z{number}");
        let key = api.create_zone(node, &name)?;
        Api::new(&key, 60).write(node, "first", b"text")?;
        Ok(Zone::new(name, key))
    };
    numbers.map(create).collect()
}

/// Returns bytes that can be neither compressed nor deduplicated.
pub(crate) fn noise(length: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}

#[derive(Default)]
pub(crate) struct Load {
    /// Each request goes to a random node from 1 to this number.
    pub(crate) nodes: AtomicUsize,
    pub(crate) requests: AtomicU64,
    /// The requests per second in each zone.
    rate: u32,
    /// Whether clients retry after status 503 or a lost connection.
    retries: bool,
    retried: AtomicU64,
    slowest_ms: AtomicU64,
    failures: AtomicU64,
    stop: AtomicBool,
}

impl Load {
    pub(crate) fn new(nodes: usize, rate: u32, retries: bool) -> Self {
        Self {
            nodes: nodes.into(),
            rate,
            retries,
            ..Self::default()
        }
    }

    /// Runs the clients during `work`, and then reads everything that they have ever written.
    /// Returns whether all responses were right. A client stops at its first failure.
    pub(crate) fn during(
        &self,
        zones: &mut [Zone],
        work: &mut dyn FnMut() -> Result<()>,
    ) -> Result<bool> {
        let worked = std::thread::scope(|scope| {
            for zone in zones {
                scope.spawn(move || {
                    if let Err(error) = self.client(zone) {
                        println!("FAILED in zone {}: {error:#}", zone.name);
                        self.failures.fetch_add(1, Relaxed);
                    }
                });
            }
            let worked = work();
            self.stop.store(true, Relaxed);
            worked
        });
        let [requests, retried, failures, slowest] = [
            &self.requests,
            &self.retried,
            &self.failures,
            &self.slowest_ms,
        ]
        .map(|it| it.load(Relaxed));
        println!(
            "{requests} requests, {retried} retried, {failures} failed; the slowest took {slowest} ms"
        );
        worked.map(|()| failures == 0)
    }

    fn client(&self, zone: &mut Zone) -> Result<()> {
        let api = &mut Api::new(&zone.key, PATIENCE_SECONDS);
        // Each step has three requests.
        let period = Duration::from_secs(3) / self.rate;
        let mut due = Instant::now() + period.mul_f64(rand::rng().random());
        loop {
            pause(due.saturating_duration_since(Instant::now()).as_millis() as u64);
            due = Instant::now().max(due) + period;
            let step = zone.files.len();
            // Every fourth content is too long to be stored with the metadata.
            let content = noise(if step.is_multiple_of(4) {
                32 << 10
            } else {
                4 << 10
            })?;
            self.send(api, &format!("PUT /api/v2/files/f{step}"), &content)?;
            // Unlike a write, an append shows if it was applied twice.
            self.send(
                api,
                "POST /api/v2/files/log",
                format!("{step}\n").as_bytes(),
            )?;
            zone.files.push(content);
            let log = self.send(api, "GET /api/v2/files/log", b"")?;
            check_log(&String::from_utf8_lossy(&log), step + 1)?;
            if self.stop.load(Relaxed) {
                break;
            }
        }
        for (step, content) in zone.files.iter().enumerate() {
            let read = self.send(api, &format!("GET /api/v2/files/f{step}"), b"")?;
            ensure!(read == *content, "f{step} differs from what was written");
        }
        Ok(())
    }

    fn send(&self, api: &mut Api, request: &str, body: &[u8]) -> Result<Vec<u8>> {
        let key = format!("Idempotency-Key: {}", rand::rng().random::<u64>());
        let headers = (self.retries && !body.is_empty()).then_some(&*key);
        let (nodes, begin) = (self.nodes.load(Relaxed), Instant::now());
        let (mut node, mut was_retried) = (rand::rng().random_range(1..=nodes), false);
        let answer = loop {
            let answer = api.send(node, request, headers.as_slice(), body);
            let may_retry = self.retries && begin.elapsed().as_secs() < PATIENCE_SECONDS.into();
            if !may_retry || answer.as_ref().is_ok_and(|it| it.status != 503) {
                break answer.and_then(Answer::success);
            }
            (node, was_retried) = (node % nodes + 1, true);
            pause(50);
        };
        let took = begin.elapsed();
        self.requests.fetch_add(1, Relaxed);
        self.retried.fetch_add(was_retried.into(), Relaxed);
        self.slowest_ms.fetch_max(took.as_millis() as u64, Relaxed);
        Ok(answer
            .with_context(|| format!("{request} at n{node}, after {took:.1?}"))?
            .body)
    }
}

fn check_log(log: &str, appends: usize) -> Result<()> {
    for (step, line) in log.lines().enumerate() {
        ensure!(
            line.parse() == Ok(step),
            "an append was lost or doubled: line {step} is {line:?}"
        );
    }
    let lines = log.lines().count();
    ensure!(
        lines == appends,
        "a read returned {lines} of {appends} acknowledged appends"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check_log;

    #[test]
    fn lost_doubled_and_stale_appends_are_detected() {
        check_log("0\n1\n2\n", 3).unwrap();
        for log in ["0\n2\n", "0\n1\n1\n", "0\n1\n2\n2\n", "0\n1\n", ""] {
            assert!(check_log(log, 3).is_err(), "{log:?}");
        }
    }
}

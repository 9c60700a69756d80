//! Tests background jobs. To keep a job running, the tests use a bucket that does not respond until
//! they allow it to.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;

use async_trait::async_trait;
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_fs::{Checkpoint, GcProgress, Session, Stores, WriteOptions, Zone, ZoneConfig};
use nexus_service_api::{Context, SystemClock};
use nexus_services::authorizer::KeyAuthorizer;
use nexus_test_s3::Server;
use nexus_tests::{Cli, Home, Node, WAIT_MAX, sh};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{Mutex, watch};

use super::{lines, writer};
use crate::buckets::{CREDENTIALS, uri};

mod resuming;

/// An S3 server behind a proxy that can hold back requests.
struct Bucket {
    runtime: Runtime,
    server: Server,
    address: SocketAddr,
    /// The requests that contain this text are held back.
    held: watch::Sender<Option<String>>,
    /// Whether a request has reached the proxy since it began holding them back.
    is_asked: watch::Sender<bool>,
}

impl Bucket {
    fn start() -> Self {
        let runtime = Runtime::new().expect("there is a thread");
        let server = runtime.block_on(Server::start());
        let listener = runtime
            .block_on(TcpListener::bind("127.0.0.1:0"))
            .expect("a port is free");
        let (address, behind) = (listener.local_addr().expect("it is bound"), server.address);
        let (held, is_asked) = (watch::Sender::new(None), watch::Sender::new(false));
        let valve = (held.clone(), is_asked.clone());
        runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(pass_on(client, behind, valve.clone()));
            }
        });
        Self {
            runtime,
            server,
            address,
            held,
            is_asked,
        }
    }

    /// A node that has it mounted on `/data`, with a file in each of three directories.
    fn mounted_in<'home>(&self, home: &'home Home) -> Node<'home> {
        let node = home.start_with(&CREDENTIALS);
        self.mount(&node.cli(), "");
        node
    }

    fn mount(&self, cli: &Cli, options: &str) {
        let store = uri(self.address, "data") + options;
        cli.ok(["mount-store", &store, "/data"]);
        for path in ["/data/a/1", "/data/b/2", "/data/c/3"] {
            cli.ok(["write", "-p", path, "text"]);
        }
    }

    /// Shuts the valve, and returns when what `begin` has set going waits there.
    fn holding<T>(&self, begin: impl FnOnce() -> T) -> T {
        self.holding_only("", begin)
    }

    fn holding_only<T>(&self, text: &str, begin: impl FnOnce() -> T) -> T {
        self.is_asked.send_replace(false);
        self.held.send_replace(Some(text.into()));
        let begun = begin();
        let mut is_asked = self.is_asked.subscribe();
        let asked = async {
            tokio::time::timeout(WAIT_MAX, is_asked.wait_for(|is| *is))
                .await
                .is_ok()
        };
        assert!(
            self.runtime.block_on(asked),
            "the node has not asked the bucket"
        );
        begun
    }

    fn open(&self) {
        self.held.send_replace(None);
    }
}

async fn pass_on(
    mut client: TcpStream,
    server: SocketAddr,
    (held, is_asked): (watch::Sender<Option<String>>, watch::Sender<bool>),
) -> std::io::Result<()> {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};

    let mut server = TcpStream::connect(server).await?;
    let ((mut asked, mut to_client), (mut answered, mut to_server)) =
        (client.split(), server.split());
    let requests = async {
        let mut piece = vec![0; 1 << 16];
        while let length @ 1.. = asked.read(&mut piece).await? {
            let request = String::from_utf8_lossy(&piece[..length]);
            if held
                .borrow()
                .as_ref()
                .is_some_and(|text| request.contains(text))
            {
                is_asked.send_replace(true);
                _ = held.subscribe().wait_for(Option::is_none).await;
            }
            to_server.write_all(&piece[..length]).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = requests => ended,
        ended = copy(&mut answered, &mut to_client) => ended.map(drop),
    }
}

#[track_caller]
fn jobs(node: &Node<'_>, command: &str) -> Value {
    lines(&node.cli(), &format!("jobs {command}")).remove(0)
}

/// Returns the jobs that the node did not start by itself.
#[track_caller]
fn listed(cli: &Cli) -> Vec<Value> {
    let mut jobs = lines(cli, "jobs list");
    jobs.retain(|job| job["automatic"] == false);
    jobs
}

fn id(job: &Value) -> String {
    job["id"].as_str().expect("a job has an id").to_owned()
}

/// Once it has ended or is paused.
#[track_caller]
fn at_rest(node: &Node<'_>, id: &str) -> Value {
    node.http()
        .get(&format!("/api/v2/jobs/{id}?wait_ms=20000"))
        .ok()
        .json()
}

#[test]
fn each_kind_ends_with_its_result_which_outlives_the_node() {
    let home = Home::new();
    let node = home.start();
    node.http().write("/large", vec![7; 20_000]).ok();
    for (kind, count) in [
        ("verify", "checked_blobs"),
        ("gc", "checked_blobs"),
        ("rebuild-records", "edits"),
    ] {
        let job = jobs(&node, &format!("start {kind} --wait"));
        assert_eq!(job["state"], "succeeded", "{job}");
        assert!(job["progress"][count].as_u64() > Some(0), "{job}");
    }
    let failed = node
        .cli()
        .run(["jobs", "start", "sync-store", "/", "--wait"]);
    let said = String::from_utf8_lossy(&failed.stdout);
    assert!(
        !failed.status.success() && said.contains("no store is attached"),
        "{said}"
    );
    let before = listed(&node.cli());
    let kinds: Vec<_> = before
        .iter()
        .map(|job| job["kind"].as_str().unwrap())
        .collect();
    assert_eq!(kinds, ["sync_store", "rebuild_records", "gc", "verify"]);
    node.kill();

    let node = home.start();
    assert_eq!(listed(&node.cli()), before);
    let refused = node.cli().fails(["jobs", "pause", &id(&before[2])]);
    assert!(refused.contains("has already ended"), "{refused}");
}

#[test]
fn a_verification_that_finds_damage_fails_and_names_it() {
    let home = Home::new();
    let node = home.start();
    node.http().write("/large", vec![7; 20_000]).ok();
    node.stop();
    sh(
        &home.data(),
        "find . -type f -path '*b3-*' -print -exec dd status=none if=/dev/zero of={} count=1 conv=notrunc ';' | grep b3",
    );
    let node = home.start();
    let job = at_rest(&node, &id(&jobs(&node, "start verify")));
    assert_eq!(job["state"], "failed", "{job}");
    assert_eq!(job["problems"].as_array().unwrap().len(), 1, "{job}");
}

#[test]
fn a_paused_job_holds_nothing_and_is_paused_after_a_kill() {
    let (bucket, home) = (Bucket::start(), Home::new());
    let node = bucket.mounted_in(&home);
    let job = id(&bucket.holding(|| jobs(&node, "start sync-store /data")));
    assert_eq!(jobs(&node, &format!("pause {job}"))["state"], "pausing");
    bucket.open();
    let paused = at_rest(&node, &job);
    assert_eq!(
        (&paused["state"], &paused["progress"]["names"]),
        (&json!("paused"), &json!(3))
    );
    node.cli().ok(["write", "/data/a/4", "meanwhile"]);
    node.cli().ok(["mount-store", "sync", "/data"]);
    let twice = node.cli().fails(["jobs", "start", "sync-store", "/data"]);
    assert!(twice.contains(&job), "{twice}");
    node.kill();

    let node = home.start_with(&CREDENTIALS);
    assert_eq!(at_rest(&node, &job)["state"], "paused");
    jobs(&node, &format!("resume {job}"));
    let ended = at_rest(&node, &job);
    assert_eq!(
        (&ended["state"], &ended["progress"]["names"]),
        (&json!("succeeded"), &json!(7))
    );
}

#[test]
fn a_job_under_way_runs_again_after_a_kill_and_a_cancelled_one_does_not() {
    let (bucket, home) = (Bucket::start(), Home::new());
    let node = bucket.mounted_in(&home);
    let cancelled = id(&bucket.holding(|| jobs(&node, "start sync-store /data")));
    assert_eq!(
        jobs(&node, &format!("cancel {cancelled}"))["state"],
        "cancelled"
    );
    // It comes as far as the bucket only if the first has let go of the directory.
    let under_way = id(&bucket.holding(|| jobs(&node, "start sync-store /data")));
    node.kill();
    bucket.open();

    let node = home.start_with(&CREDENTIALS);
    assert_eq!(at_rest(&node, &under_way)["state"], "succeeded");
    assert_eq!(at_rest(&node, &cancelled)["state"], "cancelled");
}

#[test]
fn the_work_of_a_request_is_a_job_while_it_runs() {
    let (bucket, home) = (Bucket::start(), Home::new());
    let node = bucket.mounted_in(&home);
    let sync = || {
        let http = node.http();
        thread::spawn(move || http.post("/api/v2/stores/sync", &json!({"path": "/data"})))
    };
    let request = bucket.holding(sync);
    let job = listed(&node.cli()).remove(0);
    assert_eq!(
        (&job["background"], &job["started_by"]),
        (&json!(false), &json!("user:admin"))
    );
    jobs(&node, &format!("pause {}", id(&job)));
    bucket.open();
    assert_eq!(at_rest(&node, &id(&job))["state"], "paused");
    jobs(&node, &format!("resume {}", id(&job)));
    assert_eq!(request.join().unwrap().ok().json()["names"], 6);
    assert!(listed(&node.cli()).is_empty());

    let request = bucket.holding(sync);
    jobs(
        &node,
        &format!("cancel {}", id(&listed(&node.cli()).remove(0))),
    );
    let answer = request.join().unwrap();
    assert!(
        answer.status == 409 && answer.text().contains("cancelled"),
        "{answer:?}"
    );
}

/// Collects by itself wherever a collection would pause, and notes how far that was.
struct Meanwhile(Session, Mutex<Vec<u64>>);

#[async_trait]
impl Checkpoint<GcProgress> for Meanwhile {
    async fn reached(&self, so_far: &GcProgress) -> nexus_kernel::Result<()> {
        self.1.lock().await.push(so_far.checked_blobs);
        self.0.gc(false).await.map(drop)
    }
}

#[tokio::test]
async fn a_collection_holds_nothing_at_its_checkpoints() {
    let stores = Stores {
        metastore: Arc::new(MemoryMetastore::new()),
        objects: Arc::new(MemoryObjectStore::new(Arc::new(SystemClock))),
    };
    let by_key = Arc::new(KeyAuthorizer::new("root"));
    let zone = Zone::open(stores, by_key, ZoneConfig::default())
        .await
        .unwrap();
    let files = zone.session(Context::system());
    for byte in 0..3 {
        let (path, content) = (format!("/{byte}"), vec![byte; 20_000]);
        files
            .write(&path, content.into(), WriteOptions::default())
            .await
            .unwrap();
    }
    let meanwhile = Meanwhile(files.clone(), Mutex::default());
    let collected = tokio::time::timeout(WAIT_MAX, files.gc_with(false, &meanwhile));
    collected.await.unwrap().unwrap();
    assert_eq!(meanwhile.1.into_inner(), [0, 1, 2, 3]);
}

#[test]
fn the_last_hundred_are_kept() {
    let home = Home::new();
    let node = home.start();
    let run = |_| {
        let job = id(&node
            .http()
            .post("/api/v2/jobs", &json!({"kind": "gc", "dry_run": true}))
            .ok()
            .json());
        assert_eq!(at_rest(&node, &job)["state"], "succeeded");
        job
    };
    let ids: Vec<_> = (0..102).map(run).collect();
    let listed = |node: &Node<'_>| listed(&node.cli()).iter().rev().map(id).collect::<Vec<_>>();
    assert_eq!(listed(&node), ids[2..]);
    node.kill();
    assert_eq!(listed(&home.start()), ids[2..]);
}

#[test]
fn jobs_are_for_the_administrators_of_their_zone() {
    let home = Home::new();
    let node = home.start();
    let job = id(&jobs(&node, "start gc --wait"));
    let http = node.http().with_key(&writer(&node.cli()));
    assert_eq!(http.get("/api/v2/jobs").status, 403);
    assert_eq!(
        http.post("/api/v2/jobs", &json!({"kind": "gc"})).status,
        403
    );
    assert_eq!(
        http.request("POST", &format!("/api/v2/jobs/{job}/cancel"))
            .send()
            .status,
        403
    );

    let acme = node.cli_with(node.cli().ok(["zone", "create", "acme"]).trim());
    assert!(acme.fails(["jobs", "show", &job]).contains("no such job"));
    acme.ok(["jobs", "start", "verify", "--wait"]);
    for wrong in [
        json!({}),
        json!({"kind": "import"}),
        json!({"kind": "sync_store"}),
        json!({"kind": "gc", "path": "/"}),
        json!({"kind": "verify", "dry_run": true}),
    ] {
        assert_eq!(
            node.http().post("/api/v2/jobs", &wrong).status,
            400,
            "{wrong}"
        );
    }
    assert_eq!(listed(&node.cli()).len(), 1);
}

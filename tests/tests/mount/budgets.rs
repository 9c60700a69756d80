//! Holds everyday operations to budgets that do not depend on the clock: flushes, bytes written,
//! round trips and allocations. The node and the mount have their default settings, but the cost of
//! the SQL tables is left out.
//!
//! Background tasks add to the counts at arbitrary moments, so an operation is repeated and the
//! smallest of each count is judged.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]
#![expect(clippy::print_stdout, reason = "the report of the test has the counts")]

use std::array;
use std::cell::OnceCell;
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt, fchown};
use std::time::UNIX_EPOCH;

use nexus_node::{Config, Node};
use nexus_tests::{Cli, Home, Http, Random};
use serde_json::json;

use super::remote::Remote;

mod counters;

use counters::{HomeInMemory, Trace};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// The repetitions that create directories and fill caches, and are not counted.
const WARM_UP: usize = 2;
const REPETITIONS_MIN: usize = 5;
/// An operation is repeated up to this many times while it is over its budget.
const REPETITIONS_MAX: usize = 40;

const COLUMNS: [&str; 4] = ["flushes", "bytes written", "round trips", "allocations"];

struct Operation {
    name: &'static str,
    /// The budget for each of the [`COLUMNS`].
    budget: [u64; 4],
    content_bytes: u64,
    /// Takes the number of the repetition, and a new content that does not compress.
    run: fn(&Scene, usize, Vec<u8>),
}

const OPERATIONS: [Operation; 15] = [
    Operation {
        name: "PUT of 4 KiB",
        budget: [1, 5 * KIB, 1, 300],
        content_bytes: 4 * KIB,
        run: |scene, number, content| scene.put(&format!("/small/{number}"), content),
    },
    Operation {
        name: "PUT of 64 KiB",
        budget: [2, 68 * KIB, 1, 390],
        content_bytes: 64 * KIB,
        run: |scene, number, content| scene.put(&format!("/medium/{number}"), content),
    },
    Operation {
        name: "PUT of 10 MiB",
        budget: [4, 11 * MIB, 1, 1000],
        content_bytes: 10 * MIB,
        run: |scene, number, content| scene.put(&format!("/large/{number}"), content),
    },
    Operation {
        name: "GET of 4 KiB",
        budget: [0, 0, 1, 200],
        content_bytes: 0,
        run: |scene, _, _| scene.get("/api/v2/files/known/0"),
    },
    Operation {
        name: "stat",
        budget: [0, 0, 1, 200],
        content_bytes: 0,
        run: |scene, _, _| scene.get("/api/v2/stat?path=/known/0"),
    },
    Operation {
        name: "listing of 20 files",
        budget: [0, 0, 1, 320],
        content_bytes: 0,
        run: |scene, _, _| scene.get("/api/v2/list?path=/known"),
    },
    Operation {
        name: "rename of 4 KiB",
        budget: [1, 10 * KIB, 1, 360],
        content_bytes: 0,
        run: |scene, number, _| {
            let [from, to] = [number, number + 1].map(|it| format!("/renamed/{it}"));
            let names = json!({"from": from, "to": to});
            scene.http.post("/api/v2/rename", &names).ok();
        },
    },
    Operation {
        name: "mount: create, write, close",
        budget: [2, 6 * KIB, 2, 480],
        content_bytes: 4 * KIB,
        run: |scene, number, content| {
            fs::write(scene.mount().path(&format!("mounted/{number}")), content).unwrap();
        },
    },
    Operation {
        name: "mount: open, read, close",
        budget: [0, 0, 1, 110],
        content_bytes: 0,
        run: |scene, _, _| {
            assert_eq!(fs::read(scene.mount().path("known/0")).unwrap().len(), 4096);
        },
    },
    Operation {
        name: "mount: stat",
        budget: [0, 0, 0, 3],
        content_bytes: 0,
        run: |scene, _, _| assert!(scene.mount().path("known/0").is_file()),
    },
    Operation {
        name: "mount: save by rename",
        budget: [3, 20 * KIB, 3, 760],
        content_bytes: 4 * KIB,
        run: |scene, _, content| {
            let draft = scene.mount().path("mounted/draft");
            let mut file = File::create(&draft).unwrap();
            file.write_all(&content).unwrap();
            file.sync_all().unwrap();
            drop(file);
            fs::rename(draft, scene.mount().path("mounted/saved")).unwrap();
        },
    },
    Operation {
        name: "mount: unpack as tar does",
        budget: [2, 6 * KIB, 2, 480],
        content_bytes: 4 * KIB,
        run: |scene, number, content| {
            let path = scene.mount().path(&format!("mounted/unpacked-{number}"));
            let mut options = File::options();
            options.write(true).create_new(true).mode(0o600);
            let mut file = options.open(path).unwrap();
            file.write_all(&content).unwrap();
            file.set_modified(UNIX_EPOCH).unwrap();
            fchown(&file, Some(1), Some(1)).unwrap();
            file.set_permissions(Permissions::from_mode(0o644)).unwrap();
        },
    },
    Operation {
        name: "mount: write and read back",
        budget: [2, 6 * KIB, 2, 480],
        content_bytes: 4 * KIB,
        run: |scene, number, content| {
            let path = scene.mount().path(&format!("mounted/assembled-{number}"));
            let file = File::create_new(path).unwrap();
            // Like an assembler, this reads the page before it writes each part.
            for (offset, part) in (0_u64..).step_by(1024).zip(content.chunks(1024)) {
                let mut written = vec![0; usize::try_from(offset).unwrap()];
                file.read_exact_at(&mut written, 0).unwrap();
                assert!(content.starts_with(&written));
                file.write_all_at(part, offset).unwrap();
            }
        },
    },
    Operation {
        name: "mount: replace as git does",
        budget: [3, 12 * KIB, 3, 680],
        content_bytes: 4 * KIB,
        run: |scene, number, content| {
            let path = scene.mount().path(&format!("checkout/{number}"));
            fs::remove_file(&path).unwrap();
            fs::write(path, content).unwrap();
        },
    },
    Operation {
        name: "mount: mkdir and a file",
        budget: [3, 7 * KIB, 3, 720],
        content_bytes: 4 * KIB,
        run: |scene, number, content| {
            let directory = scene.mount().path(&format!("mounted/directory-{number}"));
            fs::create_dir(&directory).unwrap();
            fs::write(directory.join("file"), content).unwrap();
        },
    },
];

/// The clients of a node that has the files which the operations need.
struct Scene {
    http: Http,
    url: String,
    key: String,
    /// Started at its first use, so that the earlier operations do not pay for its change feed.
    mount: OnceCell<Remote>,
}

impl Scene {
    fn new(address: &str, key: &str) -> Self {
        let scene = Self {
            http: Http::new(address, key),
            url: format!("http://{address}"),
            key: key.to_owned(),
            mount: OnceCell::new(),
        };
        let mut random = Random::new(0);
        let known = (0..20).map(|number| format!("/known/{number}"));
        let checkout = (0..REPETITIONS_MAX).map(|number| format!("/checkout/{number}"));
        for path in known
            .chain(checkout)
            .chain(["/renamed/0", "/mounted/saved"].map(String::from))
        {
            scene.put(&path, content(&mut random, 4 * KIB));
        }
        scene
    }

    fn put(&self, path: &str, content: Vec<u8>) {
        self.http.write(path, content).ok();
    }

    fn get(&self, target: &str) {
        self.http.get(target).ok();
    }

    fn mount(&self) -> &Remote {
        let start = || Remote::mount(Cli::new(&self.url, &self.key));
        self.mount.get_or_init(start)
    }

    /// Returns, for each operation, the smallest rise of each of the counters that `read` returns.
    /// They are those of the columns from `column` on. `pause` runs before each counted repetition,
    /// and takes its number.
    fn measure<const N: usize>(
        self,
        column: usize,
        pause: fn(usize),
        mut read: impl FnMut() -> [u64; N],
    ) -> Vec<[u64; N]> {
        let mut rows = Vec::new();
        for (seed, operation) in (1..).zip(&OPERATIONS) {
            let mut random = Random::new(seed);
            let mut next_content = || content(&mut random, operation.content_bytes);
            for number in 0..WARM_UP {
                (operation.run)(&self, number, next_content());
            }
            let mut least = [u64::MAX; N];
            for number in WARM_UP..REPETITIONS_MAX {
                let bytes = next_content();
                pause(number);
                let before = read();
                (operation.run)(&self, number, bytes);
                let after = read();
                least = array::from_fn(|at| least[at].min(after[at] - before[at]));
                let mut pairs = least.iter().zip(&operation.budget[column..]);
                if number + 1 >= REPETITIONS_MIN && pairs.all(|(count, budget)| count <= budget) {
                    break;
                }
            }
            rows.push(least);
        }
        if let Some(mount) = self.mount.into_inner() {
            mount.unmount();
        }
        rows
    }
}

fn content(random: &mut Random, bytes: u64) -> Vec<u8> {
    random.content(usize::try_from(bytes).unwrap()).into()
}

/// Counts the flushes, bytes written and round trips of the real `nexus-node`.
fn measure_program() -> Vec<[u64; 3]> {
    let home = HomeInMemory::new();
    let (node, mut trace) = Trace::start(&home.0, "</");
    let http = node.http();
    Scene::new(node.address(), node.key()).measure(0, counters::outwait_timers, || {
        let [flushes, bytes] = trace.flushes_and_bytes();
        [flushes, bytes, counters::round_trips(&http)]
    })
}

/// Counts the allocations of a node in this process. They include those of the test's HTTP client,
/// but not those of `nexus mount`.
fn measure_allocations() -> Vec<[u64; 1]> {
    let home = HomeInMemory::new();
    let data = home.0.data();
    let settings = [
        ("data", data.to_str().unwrap()),
        ("listen", "127.0.0.1:0"),
        ("record_store", "none"),
    ];
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let starting = Box::pin(Node::start(Config::with(settings).unwrap()));
    let node = runtime.block_on(starting).unwrap();
    let key = &node.admin_key().unwrap().secret;
    let scene = Scene::new(&node.address().to_string(), key);
    let pause = |_: usize| counters::wait_until_nothing_allocates();
    let rows = scene.measure(3, pause, || [counters::allocations()]);
    runtime.block_on(node.shutdown()).unwrap();
    rows
}

/// Returns `!` for a count that is over its budget, and `?` for one that could double unnoticed.
/// The latter also exposes a counter that has stopped counting.
fn mark(count: u64, budget: u64) -> char {
    if count > budget {
        '!'
    } else if budget > 0 && 2 * count <= budget {
        '?'
    } else {
        ' '
    }
}

#[test]
fn everyday_operations_stay_within_their_budgets() {
    let rows = measure_program().into_iter().zip(measure_allocations());
    let heads = COLUMNS.map(|name| format!("{name:>22}  ")).concat();
    let mut table = format!("{:28}{heads}\n", "count / budget");
    for (operation, ([flushes, bytes, trips], [allocations])) in OPERATIONS.iter().zip(rows) {
        table.push_str(&format!("{:28}", operation.name));
        let counts = [flushes, bytes, trips, allocations];
        for (count, budget) in counts.into_iter().zip(operation.budget) {
            let cell = format!("{count} / {budget}");
            table.push_str(&format!("{cell:>22} {}", mark(count, budget)));
        }
        table.push('\n');
    }
    println!("{table}");
    assert!(
        !table.contains(['!', '?']),
        "! is over its budget: remove the added cost, or raise the budget if the cost is intended.\n\
         ? is at most half of its budget: lower the budget."
    );
}

/// A relaxed mount's other costs depend on timers, so only its round trips have a budget.
#[test]
fn a_relaxed_mount_replaces_existing_files_without_a_round_trip() {
    let home = Home::new();
    let node = home.start();
    let http = node.http();
    for number in 0..REPETITIONS_MAX {
        http.write(&format!("/checkout/{number}"), "old").ok();
    }
    let mount = Remote::mount_with(node.cli(), &["--relaxed"]);
    let mut trips = Vec::new();
    while trips.len() < REPETITIONS_MAX && trips.last() != Some(&0) {
        let path = mount.path(&format!("checkout/{}", trips.len()));
        let before = counters::round_trips(&http);
        fs::remove_file(&path).unwrap();
        fs::write(path, "new").unwrap();
        trips.push(counters::round_trips(&http) - before);
    }
    assert_eq!(trips.last(), Some(&0), "{trips:?}");
    mount.unmount();
}

/// How many opens share a round trip depends on a timer, so the best pass over the files is judged.
#[test]
fn small_files_are_opened_again_without_a_round_trip() {
    let home = Home::new();
    let node = home.start();
    let http = node.http();
    let names = ["a", "b", "c", "d", "e"].map(|name| format!("include/{name}"));
    for name in &names {
        http.write(&format!("/{name}"), name.clone()).ok();
    }
    let mount = Remote::mount(node.cli());
    let mut trips = Vec::new();
    while trips.len() < REPETITIONS_MAX && trips.last() != Some(&0) {
        let before = counters::round_trips(&http);
        for name in names.iter().chain(&names) {
            assert_eq!(fs::read_to_string(mount.path(name)).unwrap(), *name);
        }
        trips.push(counters::round_trips(&http) - before);
    }
    assert_eq!(trips.last(), Some(&0), "{trips:?}");
    mount.unmount();
}

/// The table of budgets leaves out what a checkpoint writes after the response. It copies the contents
/// of 64 KiB from the write-ahead log to their files, and must not copy the chunks of a large one.
#[test]
fn checkpoints_write_only_small_contents_a_second_time() {
    const CONTENTS: u64 = 16 * 64 * KIB + 10 * MIB;
    const BUDGET: u64 = CONTENTS + 16 * 64 * KIB + 64 * KIB;
    let home = HomeInMemory::new();
    let (node, mut trace) = Trace::start(&home.0, "/objects/");
    let mut random = Random::new(0);
    for (number, bytes) in [64 * KIB; 16].into_iter().chain([10 * MIB]).enumerate() {
        let path = format!("/{number}");
        node.http().write(&path, content(&mut random, bytes)).ok();
    }
    assert!(node.stop().success());
    let [_, written] = trace.flushes_and_bytes();
    assert!(
        (CONTENTS..=BUDGET).contains(&written),
        "the object store wrote {written} bytes for contents of {CONTENTS}; its budget is {BUDGET}"
    );
}

//! Tries every limit of `docs/reference/limits.md` against a real node whose memory is capped.
//! `limits/cases.txt` has the cases, and explains their notation.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]
#![expect(
    clippy::print_stdout,
    reason = "`cargo xtask limits` reports each case"
)]

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use nexus_tests::{Home, Node};

use script::Script;

mod functions;
mod in_process;
mod script;

/// The node's `memory.max`, which its peak memory must not exceed.
const MEMORY_MIB: u64 = 1_024;
/// How long a release build may take to refuse a request.
const REFUSED_WITHIN: Duration = Duration::from_secs(10);

struct Case {
    item: String,
    maximum: String,
    steps: Vec<String>,
}

impl Case {
    fn arguments_of<'a>(&'a self, verb: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.steps
            .iter()
            .filter_map(move |step| step.strip_prefix(verb)?.trim().split_once(' '))
    }

    fn start<'home>(&self, home: &'home Home) -> Node<'home> {
        start(home, &Vec::from_iter(self.arguments_of("with")))
    }
}

fn read(path: &str) -> String {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(path);
    std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for line in read("tests/tests/limits/cases.txt").lines() {
        if let Some((item, maximum)) = cells(line) {
            cases.push(Case {
                item: item.to_owned(),
                maximum: maximum.to_owned(),
                steps: Vec::new(),
            });
        } else if !line.is_empty() && !line.starts_with('#') {
            cases.last_mut().unwrap().steps.push(line.to_owned());
        }
    }
    cases
}

fn cells(row: &str) -> Option<(&str, &str)> {
    row.strip_prefix("| ")?.split_once(" | ")
}

fn start<'home>(home: &'home Home, settings: &[(&str, &str)]) -> Node<'home> {
    let memory = format!("{MEMORY_MIB}MiB");
    let node = home.start_with(&[settings, &[("NEXUS_MEMORY_MAX", &memory)]].concat());
    // This only stops a runaway node, because it also counts memory that is never touched.
    let bytes = Some((8 * MEMORY_MIB) << 20);
    let cap = rustix::process::Rlimit {
        current: bytes,
        maximum: bytes,
    };
    let pid = rustix::process::Pid::from_raw(node.process().id().cast_signed());
    rustix::process::prlimit(pid, rustix::process::Resource::Data, cap).unwrap();
    node
}

/// Runs the steps and checks the node afterwards. Returns the time of the slowest refusal.
fn run(node: &Node<'_>, number: usize, item: &str, steps: &[String]) -> Duration {
    let begun = Instant::now();
    let refusal = Script::run(node, &format!("/{number:03}"), steps);
    node.http().write("/alive", item).ok();
    assert_eq!(node.http().read("/alive").text(), item);
    let (took, peak) = (begun.elapsed().as_secs_f32(), node.peak_memory() >> 20);
    println!(
        "{took:6.1} s, refusal {:5} ms, {peak:4} MiB  {item}",
        refusal.as_millis()
    );
    assert!(peak <= MEMORY_MIB, "the node took {peak} MiB");
    refusal
}

#[test]
fn every_row_of_the_page_has_a_case() {
    let with_numbers = |(item, maximum): (&str, &str)| {
        let maximum = maximum.replace(',', "");
        let numbers = maximum.split(|it: char| !it.is_ascii_digit());
        (
            item.to_owned(),
            Vec::from_iter(numbers.flat_map(str::parse::<u64>)),
        )
    };
    let (page, cases) = (read("docs/reference/limits.md"), cases());
    let rows = page
        .lines()
        .filter_map(cells)
        .filter(|(item, _)| !["Item", "---"].contains(item));
    let rows = BTreeSet::from_iter(rows.map(with_numbers));
    let tried = BTreeSet::from_iter(cases.iter().map(|it| with_numbers((&it.item, &it.maximum))));
    let differing = Vec::from_iter(rows.symmetric_difference(&tried));
    assert!(
        differing.is_empty(),
        "limits.md and limits/cases.txt differ in {differing:?}"
    );
    for case in &cases {
        let checks = |step: &String| {
            step.contains(" => ") || step.starts_with("run ") || step.starts_with("see ")
        };
        assert!(
            case.steps.iter().any(checks),
            "{} checks nothing",
            case.item
        );
        for (file, test) in case.arguments_of("see") {
            assert!(
                read(file).contains(&format!("fn {test}()")),
                "{file} has no test {test}"
            );
        }
    }
}

/// Just above each limit the node behaves as documented, stays within its memory and still serves.
#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "`cargo xtask limits` selects cases through the environment"
)]
fn each_limit_holds_just_above_it() {
    let failed = match std::env::var("NEXUS_LIMITS") {
        Ok(selection) => run_whole_cases(&selection),
        Err(_) => run_cheap_steps(),
    };
    assert!(failed.is_empty(), "these cases failed: {failed:#?}");
}

fn run_cheap_steps() -> Vec<String> {
    let (home, mut failed) = (Home::new(), Vec::new());
    let shared = start(&home, &[]);
    for (number, case) in cases().into_iter().enumerate() {
        let steps = case.steps.split(|step| step == "slow").next().unwrap();
        let attempt = || match steps.first() {
            None => Duration::ZERO,
            Some(step) if step.starts_with("with ") => {
                run(&case.start(&Home::new()), number, &case.item, steps)
            }
            Some(_) => run(&shared, number, &case.item, steps),
        };
        failed.extend(
            catch_unwind(AssertUnwindSafe(attempt))
                .is_err()
                .then_some(case.item),
        );
    }
    failed
}

/// Gives each case a node of its own. `selection` has parts of items, separated by `|`.
fn run_whole_cases(selection: &str) -> Vec<String> {
    let mut cases = cases();
    cases.retain(|case| selection.split('|').any(|part| case.item.contains(part)));
    assert!(!cases.is_empty(), "no limit matches {selection:?}");
    let cases = Mutex::new(cases.into_iter());
    let fails = |case: &Case| {
        let attempt = || {
            let took = run(&case.start(&Home::new()), 0, &case.item, &case.steps);
            assert!(took <= REFUSED_WITHIN, "a refusal took {took:?}");
        };
        catch_unwind(attempt).is_err()
    };
    let work = || {
        let taken = std::iter::from_fn(|| cases.lock().unwrap().next());
        Vec::from_iter(taken.filter(fails).map(|case| case.item))
    };
    std::thread::scope(|scope| {
        let other = scope.spawn(work);
        [work(), other.join().unwrap()].concat()
    })
}

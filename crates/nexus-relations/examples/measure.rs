//! Measures the engine with 1,000,000 relationships on files. The argument is how many grants a shared file has: 3
//! unless given. Memory is read from `/proc`, so this needs Linux.

#![expect(clippy::print_stdout, reason = "it reports on its output")]

use std::hint::black_box;
use std::time::Instant;

use nexus_kernel::{Revision, Timestamp};
use nexus_relations::{Access, Files, Filter, Paging, Principal};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const TUPLES: u64 = 1_000_000;
const USERS: u64 = 100_000;
const GROUPS: u64 = 10_000;
const NOW: Timestamp = Timestamp::EPOCH;

fn main() -> Result<()> {
    let per_file = std::env::args().nth(1).map_or(Ok(3), |text| text.parse())?;
    let (before, start) = (resident_bytes()?, Instant::now());
    let mut files = Files::new("")?;
    for tuple in tuples(per_file) {
        files.load(&tuple.parse()?, Revision(1))?;
    }
    let (took, count) = (start.elapsed(), files.engine().len());
    println!(
        "load {count} tuples from text: {took:.2?}, {} bytes each",
        (resident_bytes()? - before) / count
    );

    // Every user is in group 0, through up to seven others.
    files.load(&"file:1#owner@group:0#member".parse()?, Revision(2))?;
    for (shared, users) in [(3, 1), (9, 1), (3, 1000), (9, 1000), (3, USERS)] {
        let [allow, deny] =
            [true, false].map(|allowed| nanoseconds(&files, shared, users, allowed));
        println!(
            "{shared} of 9 directories shared, {users} users and chains in turn: allow {allow} ns, deny {deny} ns"
        );
    }

    let (start, after) = (Instant::now(), None);
    files
        .engine()
        .read(&Filter::default(), Paging { after, limit: 1000 })?;
    println!(
        "read a page of 1,000 without a filter: {:.2?}",
        start.elapsed()
    );
    Ok(())
}

/// Groups in a tree, each user in two of them, and grants to users and to the innermost groups.
fn tuples(per_file: u64) -> impl Iterator<Item = String> {
    let innermost = |at: u64| GROUPS / 4 + at * 7919 % (GROUPS / 4 * 3);
    let nested = (1..GROUPS).map(|at| format!("group:{}#member@group:{at}#member", (at - 1) / 4));
    let members =
        (0..2 * USERS).map(move |at| format!("group:{}#member@user:{}", innermost(at), at / 2));
    let grants = (0..).map(move |at| {
        let file = 10 + at / per_file;
        match at % 3 {
            0 => format!("file:{file}#owner@user:{}", at * 31 % USERS),
            1 => format!("file:{file}#editor@group:{}#member", innermost(at)),
            _ => format!("file:{file}#viewer@group:{}#member", innermost(at)),
        }
    });
    nested.chain(members).chain(grants).take(TUPLES as usize)
}

/// The median time from a user's name and a chain of nine directories and a file to the answer, in batches of 1,000.
fn nanoseconds(files: &Files, shared: u64, users: u64, allowed: bool) -> u128 {
    let ask = |(user, chain): &(String, [u64; 10])| {
        files.rights(Principal::User(user), NOW).access(chain)
    };
    let question = |at: u64| {
        let mut chain = std::array::from_fn(|depth| {
            let inode = 10 + (at * 10 + depth as u64) * 7919 % 99_991;
            if (depth as u64) < shared {
                inode
            } else {
                inode + TUPLES
            }
        });
        if allowed {
            chain[0] = 1;
        }
        ((at * 104_729 % USERS).to_string(), chain)
    };
    let questions = (1..)
        .map(question)
        .filter(|question| (ask(question) != Access::None) == allowed);
    let questions: Vec<_> = questions.take(users as usize).collect();
    let mut turns = questions.iter().cycle();
    let batch = |_| {
        let start = Instant::now();
        for question in turns.by_ref().take(1000) {
            black_box(ask(black_box(question)));
        }
        start.elapsed().as_nanos() / 1000
    };
    let mut times: Vec<u128> = (0..501).map(batch).collect();
    times.sort_unstable();
    times[times.len() / 2]
}

fn resident_bytes() -> Result<usize> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes = line.and_then(|line| line.split_whitespace().next());
    Ok(kibibytes
        .ok_or("the system does not tell VmRSS")?
        .parse::<usize>()?
        * 1024)
}

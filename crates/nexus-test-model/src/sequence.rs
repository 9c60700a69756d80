//! Applies a sequence of operations from one caller to both a zone and the reference model, and
//! checks that they agree.

use std::fmt::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};

use nexus_fs::{At, Stores};
use nexus_kernel::{Revision, Timestamp};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::compare::{self, Comparison};
use crate::ops::{Draw, Mix, Op};
use crate::rows;
use crate::subject::Subject;
use crate::tree::Tree;
use crate::zone::{TICK, problems};

/// The cache size for a test, and how often the test compares the whole tree.
#[derive(Clone, Copy)]
pub struct Looks {
    pub cache_bytes: u64,
    /// The number of operations between full comparisons.
    pub every: usize,
}

/// Compares everything after every operation, with a tiny cache.
pub const CLOSE: Looks = Looks {
    cache_bytes: 4_000,
    every: 1,
};

type Failure = String;

/// Generates `count` operations from the seed. Each is drawn for the tree that the earlier ones
/// produce.
pub fn sequence(seed: u64, count: usize, mix: Mix) -> Vec<Op> {
    let mut draw = Draw {
        random: StdRng::seed_from_u64(seed),
        mix,
    };
    let mut tree = Tree::new(0);
    let mut ops = Vec::with_capacity(count);
    for now in 0..count {
        let op = draw.op(&tree);
        // A failed operation leaves the model unchanged, so its error can be ignored.
        let _ = tree.apply(&op, i64::try_from(now).unwrap());
        ops.push(op);
    }
    ops
}

/// Runs operations on a fresh zone; should they fail, looks for fewer that fail too.
pub fn check(seed: u64, ops: &[Op], looks: Looks, mut stores: impl FnMut() -> Stores) {
    let Err(failure) = run(seed, ops, looks, stores()) else {
        return;
    };
    let mut ops = ops.to_vec();
    let mut last = failure;
    let looks = Looks { every: 1, ..looks };
    // From the end, because what comes after the failure is of no use.
    let mut at = ops.len();
    while at > 0 {
        at -= 1;
        let mut fewer = ops.clone();
        fewer.remove(at);
        if let Err(failure) = run(seed, &fewer, looks, stores()) {
            (ops, last) = (fewer, failure);
            at = at.min(ops.len());
        }
    }
    let mut report = format!("seed {seed}: {last}\nafter:\n");
    for op in &ops {
        writeln!(report, "  {op:?}").unwrap();
    }
    panic!("{report}");
}

fn run(seed: u64, ops: &[Op], looks: Looks, stores: Stores) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let run = async {
        let subject = Subject::new(stores, looks.cache_bytes).await;
        let mut run = Run {
            subject,
            tree: Tree::new(0),
            random: StdRng::seed_from_u64(seed),
            past: Vec::new(),
            commits: Vec::new(),
        };
        for (i, op) in ops.iter().enumerate() {
            let now = (i64::try_from(i).unwrap() + 1) * TICK;
            run.step(op, now)
                .await
                .map_err(|failure| format!("operation {i}, {op:?}: {failure}"))?;
            if i % looks.every == 0 {
                run.look()
                    .await
                    .map_err(|failure| format!("after {op:?}: {failure}"))?;
            }
        }
        run.look_at_everything().await
    };
    let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(run)));
    result.unwrap_or_else(|_| Err("it panicked".into()))
}

struct Run {
    subject: Subject,
    tree: Tree,
    random: StdRng,
    /// Earlier states: the revision after which nothing moved, the time, the tree.
    past: Vec<(Revision, i64, Tree)>,
    commits: Vec<Revision>,
}

impl Run {
    async fn step(&mut self, op: &Op, now: i64) -> Result<(), Failure> {
        self.subject.clock.set(now);
        let want = self.tree.apply(op, now);
        let have = self.subject.apply(op).await;
        match (&have, want) {
            (Ok(changed), Ok(changes)) => {
                if let (Some(changed), true) = (changed, changes) {
                    self.commits.push(changed.revision);
                }
            }
            (Err(error), Err(kind)) if error.kind() == kind => {}
            _ => return Err(format!("answered {have:?}, should be {want:?}")),
        }
        if let (Ok(Some(changed)), Op::Write(path, _)) = (&have, op) {
            let stat = self.subject.session.stat(path, At::Latest).await;
            if stat.as_ref().ok() != changed.stat.as_ref() {
                return Err(format!("answered {changed:?}, then {stat:?}"));
            }
        }
        let revision = self.subject.session.revision().await.unwrap();
        self.past.push((revision, now, self.tree.clone()));
        Ok(())
    }

    fn compare<'a>(&'a mut self, at: At, tree: &'a Tree) -> Comparison<'a> {
        Comparison {
            session: &self.subject.session,
            at,
            tree,
            random: &mut self.random,
        }
    }

    /// The tree as it is, as it was some time ago, and the rows beneath.
    async fn look(&mut self) -> Result<(), Failure> {
        let tree = self.tree.clone();
        self.compare(At::Latest, &tree).tree().await?;
        self.compare(At::Latest, &tree).contents().await?;
        let earlier = self.random.random_range(0..self.past.len());
        let (revision, _, tree) = self.past[earlier].clone();
        self.compare(At::Revision(revision), &tree).tree().await?;
        self.compare(At::Revision(revision), &tree)
            .contents()
            .await?;
        let problems = rows::problems(&*self.subject.stores.metastore).await;
        if problems.is_empty() {
            return Ok(());
        }
        Err(format!("the rows do not agree: {problems:#?}"))
    }

    async fn look_at_everything(&mut self) -> Result<(), Failure> {
        self.look().await?;
        let tree = self.tree.clone();
        self.compare(At::Latest, &tree).versions().await?;
        let past = std::mem::take(&mut self.past);
        for (i, (revision, time, tree)) in past.iter().enumerate() {
            if i % 7 == 0 {
                self.compare(At::Revision(*revision), tree).tree().await?;
                self.compare(At::Time(Timestamp(*time + TICK - 1)), tree)
                    .contents()
                    .await?;
            }
        }
        let logged = compare::logged(&self.subject.session).await;
        let logged = logged.map_err(|error| format!("the log: {error:?}"))?;
        if logged != self.commits {
            let commits = &self.commits;
            return Err(format!(
                "the log holds {logged:?}, answered were {commits:?}"
            ));
        }
        let problems = problems(&self.subject.session).await;
        if problems.is_empty() {
            return Ok(());
        }
        Err(format!("verify finds {problems:?}"))
    }
}

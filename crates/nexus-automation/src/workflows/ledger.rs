//! Counts the executions of a zone and the bytes of their records. It decides which workflow may
//! start another execution, and which finished executions are purged.

use std::cmp::Reverse;
use std::collections::btree_map::Iter;
use std::collections::{BTreeMap, BinaryHeap, HashMap};

use super::run::Run;

/// The capacity of a zone for unfinished executions.
const OPEN_MAX: u64 = 50_000;
const FINISHED_MAX: u64 = 10_000;

#[derive(Clone, Copy, Default)]
struct Load {
    runs: u64,
    bytes: u64,
}

impl Load {
    fn add(&mut self, bytes: u64) {
        self.runs += 1;
        self.bytes += bytes;
    }

    fn remove(&mut self, bytes: u64) {
        self.runs -= 1;
        self.bytes -= bytes;
    }
}

/// Something to which unfinished executions are charged.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Account {
    Zone,
    Owner(String),
    Workflow(String),
    /// The API key that requested executions or, for POSTs, the workflow whose URL was called.
    Requester(String),
}

fn accounts_of(run: &Run) -> Vec<Account> {
    let workflow = run.charged_to.as_ref().unwrap_or(&run.workflow);
    let mut accounts = Vec::from(accounts_of_workflow(workflow, &run.owner.actor));
    let posted = (run.event["kind"] == "webhook").then_some(&run.workflow);
    accounts.extend(
        run.starter
            .as_ref()
            .or(posted)
            .cloned()
            .map(Account::Requester),
    );
    accounts
}

fn accounts_of_workflow(workflow: &str, owner: &str) -> [Account; 3] {
    [
        Account::Zone,
        Account::Owner(owner.to_owned()),
        Account::Workflow(workflow.to_owned()),
    ]
}

/// The unfinished executions.
///
/// An execution is admitted while the loads of its accounts add up to less than the zone's
/// capacity. A workflow therefore gets at most a third of the capacity and an owner at most half,
/// and each leaves room for the next.
#[derive(Default)]
pub(super) struct OpenRuns {
    loads: HashMap<Account, Load>,
    /// The bytes that were charged for each execution.
    charged: HashMap<u64, u64>,
    /// The capacity of the zone in bytes.
    pub bytes_max: u64,
}

impl OpenRuns {
    /// Adds an execution, or updates its size.
    pub(super) fn charge(&mut self, id: u64, run: &Run, bytes: u64) {
        let before = self.charged.insert(id, bytes);
        for account in accounts_of(run) {
            let load = self.loads.entry(account).or_default();
            load.add(bytes);
            if let Some(before) = before {
                load.remove(before);
            }
        }
    }

    pub(super) fn release(&mut self, id: u64, run: &Run) {
        let Some(bytes) = self.charged.remove(&id) else {
            return;
        };
        for account in accounts_of(run) {
            let load = self.loads.get_mut(&account).expect("it was charged");
            load.remove(bytes);
            if load.runs == 0 {
                self.loads.remove(&account);
            }
        }
    }

    pub(super) fn admits(&self, run: &Run) -> bool {
        match run.charged_to {
            // The first workflow of the chain is slowed down instead, which loses no event.
            Some(_) => {
                self.load(&Account::Owner(run.owner.actor.clone())).runs < OPEN_MAX * 3 / 4
                    && self.load(&Account::Zone).runs < OPEN_MAX
            }
            None => self.have_room(&accounts_of(run)),
        }
    }

    /// Returns whether a file change may start an execution of this workflow.
    pub(super) fn has_room_for(&self, workflow: &str, owner: &str) -> bool {
        self.have_room(&accounts_of_workflow(workflow, owner))
    }

    /// An account without executions may always have one, so that it makes progress however busy
    /// the others are.
    fn have_room(&self, accounts: &[Account]) -> bool {
        let loads = || accounts.iter().map(|account| self.load(account));
        let is_idle = |account: &Account| !self.loads.contains_key(account);
        let fits = loads().map(|load| load.runs).sum::<u64>() < OPEN_MAX
            && loads().map(|load| load.bytes).sum::<u64>() < self.bytes_max;
        fits || accounts.iter().any(is_idle) && self.load(&Account::Zone).runs < OPEN_MAX
    }

    fn load(&self, account: &Account) -> Load {
        self.loads.get(account).copied().unwrap_or_default()
    }
}

/// The finished executions whose records are stored.
#[derive(Default)]
pub(super) struct FinishedRuns {
    total: Load,
    workflows: HashMap<String, Records>,
}

#[derive(Default)]
struct Records {
    load: Load,
    /// The id and size of each execution, in the order in which they finished.
    runs: BTreeMap<u64, (u64, u64)>,
}

/// The records of a workflow that have not been chosen for purging.
type Remaining<'a> = (Load, Iter<'a, u64, (u64, u64)>);

impl FinishedRuns {
    /// Adds the execution that was the `number`th to finish.
    pub(super) fn add(&mut self, workflow: &str, number: u64, id: u64, bytes: u64) {
        let records = self.workflows.entry(workflow.to_owned()).or_default();
        records.runs.insert(number, (id, bytes));
        records.load.add(bytes);
        self.total.add(bytes);
    }

    pub(super) fn remove(&mut self, workflow: &str, number: u64) {
        if let Some(records) = self.workflows.get_mut(workflow)
            && let Some((_, bytes)) = records.runs.remove(&number)
        {
            records.load.remove(bytes);
            self.total.remove(bytes);
            if records.runs.is_empty() {
                self.workflows.remove(workflow);
            }
        }
    }

    /// Returns the number and id of the executions that exceed the limits. Each is the oldest of
    /// the workflow that uses the most, so a busy workflow does not displace the records of others.
    pub(super) fn excess(&self, bytes_max: u64) -> impl Iterator<Item = (u64, u64)> {
        let exceeds = move |load: Load| load.runs > FINISHED_MAX || load.bytes > bytes_max;
        let weight = move |load: Load| (load.runs * bytes_max).max(load.bytes * FINISHED_MAX);
        let mut total = self.total;
        let workflows = self.workflows.values().take_while(|_| exceeds(total));
        let mut left: Vec<_> = workflows.map(|it| (it.load, it.runs.iter())).collect();
        let first = move |(at, (load, runs)): (usize, &mut Remaining<'_>)| {
            Some((
                weight(*load),
                Reverse(runs.next().map(|(number, run)| (*number, *run))?),
                at,
            ))
        };
        let mut heaviest: BinaryHeap<_> = left.iter_mut().enumerate().filter_map(first).collect();
        std::iter::from_fn(move || {
            let (_, Reverse((number, (id, bytes))), at) =
                heaviest.pop().filter(|_| exceeds(total))?;
            total.remove(bytes);
            left[at].0.remove(bytes);
            heaviest.extend(first((at, &mut left[at])));
            Some((number, id))
        })
    }
}

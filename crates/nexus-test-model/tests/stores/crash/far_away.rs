//! Crash tests of the tiered store, whose blobs are in a remote store, with simulated power loss
//! and lost responses.
//!
//! A model tracks the values that each key may have, both while the store runs and after a crash.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use nexus_driver_memory::MemoryObjectStore;
use nexus_driver_tiered::{Acknowledge, TieredConfig, TieredStore};
use nexus_kernel::{Durability, Kind, ObjectStore, PutMode, PutOptions, PutOutcome, Result};
use nexus_service_api::SystemClock;
use nexus_testkit::object_store::{Faults, FaultyObjectStore, body, collect, key};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::disks::{Disks, Lie, unless_off};
use super::machine::runtime;

/// The number of simulated machines, each with its own seed. Raise it for a longer search.
const MACHINES: u64 = 6;
const STOPS: u32 = 8;
const KEYS: [&str; 6] = ["a", "a/b", "b/00/1", "b/00/2", "b/ff/3", "c"];

const TROUBLE: Faults = Faults {
    before_per_mille: 100,
    after_per_mille: 100,
    short_body_per_mille: 30,
    ..Faults::OFF
};

/// The ID and length of a key's content, or `None` if the key does not exist.
type State = Option<(u32, usize)>;

/// The model's knowledge of one key.
#[derive(Clone, Debug)]
struct Known {
    /// The states that the key may be in now.
    now: Vec<State>,
    /// The states that the key may be in after a power loss.
    kept: Vec<State>,
    /// The most recent actions on the key, with their results.
    deeds: VecDeque<(Deed, Answer)>,
}

impl Known {
    fn change(&mut self, to: State) {
        self.now = vec![to];
        self.kept.push(to);
    }

    fn may_change(&mut self, to: State) {
        self.now.push(to);
        self.kept.push(to);
    }

    fn promise(&mut self) {
        self.kept.clone_from(&self.now);
    }
}

#[derive(Clone, Copy, Debug)]
enum Deed {
    Put(State, PutOptions),
    Delete,
    Read,
}

struct Machine {
    disks: Disks,
    far: Arc<FaultyObjectStore>,
    known: Vec<Known>,
    random: StdRng,
    contents: u32,
    /// Since it served last. Else only its process has ended.
    has_lost_power: bool,
    config: TieredConfig,
}

impl Machine {
    fn new(seed: u64, acknowledge: Acknowledge) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let far = Arc::new(MemoryObjectStore::new(Arc::new(SystemClock)));
        let nothing = Known {
            now: vec![None],
            kept: vec![None],
            deeds: VecDeque::new(),
        };
        let mut config = TieredConfig::default();
        config.acknowledge = acknowledge;
        config.kept_bytes_max = 5_000;
        config.pack_bytes = 3_000;
        config.linger = Duration::from_millis(1);
        config.pause = Duration::from_millis(1);
        config.sweep_every = Duration::from_millis(3);
        Self {
            disks: Disks::new(&mut random, Lie::None),
            far: Arc::new(FaultyObjectStore::new(far, random.random(), Faults::OFF)),
            known: vec![nothing; KEYS.len()],
            contents: 0,
            has_lost_power: true,
            config,
            random,
        }
    }

    fn live(&mut self) -> Result<(), String> {
        self.disks.create_database(&mut self.random);
        for _ in 0..STOPS {
            for _ in 0..self.random.random_range(0..3) {
                // Starts that end half-way.
                self.disks.power.off_after(self.random.random_range(0..40));
                self.far.set_faults(TROUBLE);
                drop(runtime().block_on(self.open()));
                self.disks = self.disks.after_power_loss(&mut self.random);
                self.has_lost_power = true;
            }
            runtime().block_on(self.serve())?;
            self.has_lost_power = self.disks.power.is_off();
            self.disks = match self.has_lost_power {
                true => self.disks.after_power_loss(&mut self.random),
                false => self.disks.after_kill(),
            };
        }
        self.far.heal();
        let checked = async {
            let store = self
                .open()
                .await
                .map_err(|error| format!("no start: {error:?}"))?;
            self.check(&store).await
        };
        runtime().block_on(checked)
    }

    async fn open(&self) -> Result<TieredStore> {
        let far = Arc::clone(&self.far) as _;
        let config = self.config.clone();
        self.disks.tiered(Arc::new(SystemClock), far, config).await
    }

    /// From a start to a power loss, or to the end of the process.
    async fn serve(&mut self) -> Result<(), String> {
        self.far.heal();
        let store = self.open().await;
        let store = store.map_err(|error| format!("no start: {error:?}"))?;
        self.check(&store).await?;
        if self.random.random() {
            self.far.set_faults(TROUBLE);
        }
        self.disks.power.off_after(self.random.random_range(0..300));
        let ends_after = match self.random.random_ratio(1, 4) {
            true => self.random.random_range(0..30),
            false => u32::MAX,
        };
        for _ in 0..ends_after {
            if self.disks.power.is_off() {
                break;
            }
            match self.random.random_range(0..12) {
                0 => {
                    if let Some(Ok(())) = unless_off(&self.disks.power, store.sync()).await {
                        self.known.iter_mut().for_each(Known::promise);
                    }
                }
                1 => tokio::time::sleep(Duration::from_millis(2)).await,
                _ => self.round(&store).await?,
            }
        }
        Ok(())
    }

    /// Does something with several keys at the same time.
    async fn round(&mut self, store: &TieredStore) -> Result<(), String> {
        let mut deeds = Vec::new();
        for at in 0..KEYS.len() {
            if self.random.random_ratio(1, 3) {
                deeds.push((at, self.draw()));
            }
        }
        let answers = deeds
            .iter()
            .map(|(at, deed)| unless_off(&self.disks.power, perform(store, *at, *deed)));
        let answers = join_all(answers).await;
        for ((at, deed), answer) in deeds.into_iter().zip(answers) {
            let known = &mut self.known[at];
            let answer = answer.unwrap_or(Answer::Unknown);
            known.deeds.push_back((deed, answer));
            if known.deeds.len() > 12 {
                known.deeds.pop_front();
            }
            let before = known.clone();
            learn(known, deed, answer).ok_or_else(|| format!("{}: {before:?}", KEYS[at]))?;
        }
        Ok(())
    }

    fn draw(&mut self) -> Deed {
        let random = &mut self.random;
        let options = PutOptions {
            mode: match random.random() {
                true => PutMode::IfAbsent,
                false => PutMode::Overwrite,
            },
            durability: match random.random() {
                true => Durability::Sync,
                false => Durability::Relaxed,
            },
        };
        match random.random_range(0..10) {
            0..5 => {
                self.contents += 1;
                let size = [0, 4, 25, 400, 2_000, 4_000][random.random_range(0..6)];
                Deed::Put(Some((self.contents * u32::from(size > 0), size)), options)
            }
            5..7 => Deed::Delete,
            _ => Deed::Read,
        }
    }

    /// Compares what a start found with what was promised.
    async fn check(&mut self, store: &TieredStore) -> Result<(), String> {
        let listed = store.list("", None, 100).await;
        let listed = listed
            .map_err(|error| format!("no list: {error:?}"))?
            .objects;
        for (at, name) in KEYS.iter().enumerate() {
            let state = read(store, at).await;
            let state = state.map_err(|error| format!("{name} can't be read: {error:?}"))?;
            let known = &mut self.known[at];
            if !known.kept.contains(&state) {
                return Err(format!("{name} is {state:?}, of {known:?}"));
            }
            let size = listed.iter().find(|blob| blob.key.as_str() == *name);
            if size.map(|blob| blob.size as usize) != state.map(|(_, size)| size) {
                return Err(format!("{name} is {state:?}, but listed are {listed:?}"));
            }
            known.now = vec![state];
            if self.has_lost_power {
                known.promise();
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Debug)]
enum Answer {
    Stored,
    Taken,
    Deleted(bool),
    Found(State),
    /// Nothing happened.
    Failed,
    Unknown,
}

async fn perform(store: &TieredStore, at: usize, deed: Deed) -> Answer {
    let name = key(KEYS[at]);
    let answer = match deed {
        Deed::Put(state, options) => {
            let (content, size) = state.expect("nothing is deleted by a put");
            let bytes: Vec<u8> = content
                .to_le_bytes()
                .into_iter()
                .cycle()
                .take(size)
                .collect();
            let outcome = store.put(&name, body(bytes), options).await;
            outcome.map(|outcome| match outcome {
                PutOutcome::Stored { .. } => Answer::Stored,
                PutOutcome::AlreadyExists => Answer::Taken,
            })
        }
        Deed::Delete => store.delete(&name).await.map(Answer::Deleted),
        Deed::Read => read(store, at).await.map(Answer::Found),
    };
    answer.unwrap_or(match deed {
        Deed::Read => Answer::Failed,
        _ => Answer::Unknown,
    })
}

async fn read(store: &TieredStore, at: usize) -> Result<State> {
    let blob = match store.get(&key(KEYS[at]), None).await {
        Err(error) if error.kind() == Kind::NotFound => return Ok(None),
        opened => opened?,
    };
    let bytes = collect(blob.body).await?;
    let content = bytes
        .first_chunk()
        .map_or(0, |first| u32::from_le_bytes(*first));
    let pattern = content.to_le_bytes().into_iter().cycle();
    assert!(
        pattern.zip(&bytes).all(|(one, other)| one == *other),
        "{} is torn",
        KEYS[at]
    );
    Ok(Some((content, bytes.len())))
}

/// None if this can't have been the answer.
fn learn(known: &mut Known, deed: Deed, answer: Answer) -> Option<()> {
    match (deed, answer) {
        (_, Answer::Failed) => {}
        (Deed::Put(state, _), Answer::Unknown) => known.may_change(state),
        (_, Answer::Unknown) => known.may_change(None),
        (Deed::Put(state, options), Answer::Stored) => {
            if options.mode == PutMode::IfAbsent && !known.now.contains(&None) {
                return None;
            }
            known.change(state);
            if options.durability == Durability::Sync {
                known.promise();
            }
        }
        (Deed::Put(_, options), _) => {
            known.now.retain(Option::is_some);
            if options.durability == Durability::Sync {
                known.promise();
            }
        }
        (_, Answer::Found(state)) => {
            if !known.now.contains(&state) {
                return None;
            }
            known.now = vec![state];
        }
        (_, Answer::Deleted(existed)) => {
            if !known.now.iter().any(|state| state.is_some() == existed) {
                return None;
            }
            known.change(None);
        }
        _ => return None,
    }
    (!known.now.is_empty()).then_some(())
}

fn live(acknowledge: Acknowledge) {
    for seed in 0..nexus_testkit::widened(MACHINES) {
        let lived = Machine::new(seed, acknowledge).live();
        lived.unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
}

/// What this machine acknowledged as durable survives its power loss, also where the far store never got it.
#[test]
fn what_is_acknowledged_nearby_survives_power_loss() {
    live(Acknowledge::Near);
}

/// What the far store acknowledged survives a power loss, and what was deleted does not come back.
#[test]
fn what_is_acknowledged_from_afar_survives_power_loss() {
    live(Acknowledge::Far);
}

/// What a start has found waiting goes only for what came after it: never for what the far store had before.
#[test]
fn what_a_start_has_found_does_not_fall_back() {
    let put = |content, size, durability| {
        let mode = PutMode::Overwrite;
        Deed::Put(Some((content, size)), PutOptions { mode, durability })
    };
    for seed in 0..120 {
        let mut machine = Machine::new(seed, Acknowledge::Far);
        (machine.config.linger, machine.config.linger_max) =
            (Duration::from_hours(1), Duration::from_hours(1));
        machine.disks.create_database(&mut machine.random);
        let last = match seed % 3 {
            0 => vec![Deed::Delete],
            times => (0..times as u32)
                .map(|more| put(3 + more, 400, Durability::Relaxed))
                .collect(),
        };
        let first = vec![
            put(1, 400, Durability::Sync),
            put(2, 4, Durability::Relaxed),
        ];
        // The second start makes durable what the first has left.
        for (deeds, loses_power) in [(first, false), (vec![], true), (last, true), (vec![], true)] {
            runtime().block_on(async {
                let store = machine.open().await.unwrap();
                let checked = machine.check(&store).await;
                checked.unwrap_or_else(|why| panic!("seed {seed}: {why}"));
                let is_changed = !deeds.is_empty();
                for deed in deeds {
                    learn(&mut machine.known[0], deed, perform(&store, 0, deed).await).unwrap();
                }
                if loses_power && is_changed {
                    // In the middle of a flush, when some of it is durable.
                    machine
                        .disks
                        .power
                        .off_after(machine.random.random_range(0..12));
                    unless_off(&machine.disks.power, store.sync()).await;
                }
            });
            machine.has_lost_power = loses_power;
            machine.disks = match loses_power {
                true => machine.disks.after_power_loss(&mut machine.random),
                false => machine.disks.after_kill(),
            };
        }
    }
}

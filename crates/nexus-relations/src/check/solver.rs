//! Finds out whether one subject has a rule to an object: the least fixpoint of the rules over the relationships.
//!
//! The subject is fixed, so "has rule R to object O" is one unknown per (O, R). They are solved depth first, on a stack
//! of its own: relationships may lead arbitrarily deep. Unknowns that depend on each other in a circle begin as `No` and
//! are solved again until none of them rises; this is Tarjan's algorithm with a loop at the head of each component. A
//! value is kept only when it is final. The schema is stratified, so what is excluded is always final.

use std::collections::{BTreeSet, HashMap};

use nexus_kernel::{Error, Result, Timestamp};

use super::STEPS_MAX;
use crate::caveat::Verdict;
use crate::schema::{How, RuleId, Schema, Union};
use crate::store::{Edge, Holders, ObjectId, Store, TraitsId};
use crate::tuple::Facts;

/// In the order of truth, so that a union is the greatest and an intersection the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value {
    No,
    /// It depends on facts that are missing.
    Maybe,
    Yes,
}

impl Value {
    const fn not(self) -> Self {
        match self {
            Self::No => Self::Yes,
            Self::Maybe => Self::Maybe,
            Self::Yes => Self::No,
        }
    }
}

/// Whom the questions are about, and what holds meanwhile.
pub(super) struct Asked<'a> {
    pub(super) subject: ObjectId,
    pub(super) holders: Holders,
    /// Stands for all subjects of that type, if any tuple names them.
    pub(super) everyone: Option<ObjectId>,
    pub(super) now: Timestamp,
    pub(super) facts: &'a Facts,
}

type Unknown = (ObjectId, RuleId);

/// What is known of an unknown.
#[derive(Clone, Copy)]
struct Known {
    /// Never more than the truth.
    value: Value,
    state: State,
    /// Somebody used the value before it was final.
    used: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Final,
    /// Being solved, by the frame of this number.
    Open(usize),
    /// Solved as far as the frame of this number allows.
    Tied(usize),
    /// To be solved again when somebody asks.
    Stale,
}

/// An unknown that is being solved.
struct Frame {
    /// How many were begun before it. Its depth would not do: what is tied to a frame may outlast it.
    number: usize,
    unknown: Unknown,
    value: Value,
    /// Under which condition the one below wants to know.
    guard: Value,
    /// Where its parts begin in `parts`.
    parts: usize,
    /// How many parts have been answered.
    answered: usize,
    /// Where those tied to it begin in `tied`.
    tied: usize,
    /// The lowest open unknown that the value depends on.
    low: usize,
    /// `Solver::rises` when it was begun.
    rises: u64,
}

/// Depends on no open unknown.
const FREE: usize = usize::MAX;

/// What a value is made of: another unknown, under the condition of the tuple that leads there.
struct Part {
    unknown: Unknown,
    traits: TraitsId,
}

pub(super) struct Solver<'a> {
    schema: &'a Schema,
    store: &'a Store,
    asked: Asked<'a>,
    known: HashMap<Unknown, Known>,
    frames: Vec<Frame>,
    parts: Vec<Part>,
    tied: Vec<Unknown>,
    begun: usize,
    /// How often a value rose that had been used.
    rises: u64,
    steps: u64,
    /// What caveats were asked for and did not get.
    pub(super) missing: BTreeSet<String>,
}

impl<'a> Solver<'a> {
    pub(super) fn new(schema: &'a Schema, store: &'a Store, asked: Asked<'a>) -> Self {
        Self {
            schema,
            store,
            asked,
            known: HashMap::new(),
            frames: Vec::new(),
            parts: Vec::new(),
            tied: Vec::new(),
            begun: 0,
            rises: 0,
            steps: 0,
            missing: BTreeSet::new(),
        }
    }

    /// Whether the subject has `rule` to `object`.
    pub(super) fn solve(&mut self, object: ObjectId, rule: RuleId) -> Result<Value> {
        self.steps = 0;
        let answer = self.run((object, rule));
        if answer.is_err() {
            // What was open is not known.
            self.known.clear();
            self.frames.clear();
            self.parts.clear();
            self.tied.clear();
        }
        answer
    }

    fn run(&mut self, unknown: Unknown) -> Result<Value> {
        if let Some((value, _)) = self.look_up(unknown) {
            return Ok(value);
        }
        self.begin(unknown, Value::Yes)?;
        loop {
            let frame = self
                .frames
                .last()
                .expect("the loop ends with the last frame");
            if self.parts.len() == frame.parts || self.is_decided(frame) {
                if let Some(value) = self.finish()? {
                    return Ok(value);
                }
                continue;
            }
            let part = self.parts.pop().expect("the frame has parts left");
            let guard = self.holds(part.traits);
            if guard == Value::No {
                self.answer(Value::No, FREE);
            } else if let Some((value, low)) = self.look_up(part.unknown) {
                self.answer(value.min(guard), low);
            } else {
                self.begin(part.unknown, guard)?;
            }
        }
    }

    /// The value of an unknown that is final, or that is being solved further down the stack.
    fn look_up(&mut self, unknown: Unknown) -> Option<(Value, usize)> {
        let known = self.known.get_mut(&unknown)?;
        let low = match known.state {
            State::Final => return Some((known.value, FREE)),
            State::Open(number) | State::Tied(number) => number,
            State::Stale => return None,
        };
        known.used = true;
        Some((known.value, low))
    }

    fn begin(&mut self, unknown: Unknown, guard: Value) -> Result<()> {
        let number = self.begun;
        self.begun += 1;
        let open = State::Open(number);
        let first = Known {
            value: Value::No,
            state: open,
            used: false,
        };
        self.known.entry(unknown).or_insert(first).state = open;
        self.frames.push(Frame {
            number,
            unknown,
            value: Value::No,
            guard,
            parts: self.parts.len(),
            answered: 0,
            tied: self.tied.len(),
            low: FREE,
            rises: self.rises,
        });
        self.take_apart(unknown)
    }

    /// Puts the parts of the top frame's unknown on the stack, and gives it its first value.
    fn take_apart(&mut self, (object, rule): Unknown) -> Result<()> {
        let (schema, store) = (self.schema, self.store);
        let counts = counts_at(store, self.asked.now);
        let before = self.parts.len();
        let is_same = object == self.asked.subject && self.asked.holders == Holders::of(rule);
        let value = match &schema.rule(rule).how {
            _ if is_same => Value::Yes,
            How::Union(union) => self.take_union_apart(object, union),
            How::Intersection(rules) => {
                let part = |rule: &RuleId| Part {
                    unknown: (object, *rule),
                    traits: TraitsId::NONE,
                };
                self.parts.extend(rules.iter().map(part));
                Value::Yes
            }
            How::Exclusion(from, what) => {
                // The last one is answered first.
                for rule in [*what, *from] {
                    self.parts.push(Part {
                        unknown: (object, rule),
                        traits: TraitsId::NONE,
                    });
                }
                Value::Yes
            }
            How::Each(arrow) => {
                let mut value = Value::No;
                for edge in store.edges(object, arrow.over).filter(counts) {
                    let kind = store.kind(edge.subject);
                    let Some(target) = kind.and_then(|kind| arrow.target(kind)) else {
                        value = Value::No;
                        self.parts.truncate(before);
                        break;
                    };
                    value = Value::Yes;
                    self.parts.push(Part {
                        unknown: (edge.subject, target),
                        traits: edge.traits,
                    });
                }
                value
            }
        };
        self.frames.last_mut().expect("a frame was begun").value = value;
        self.steps += 1 + (self.parts.len() - before) as u64;
        if self.steps <= STEPS_MAX {
            return Ok(());
        }
        let message = "the answer leads over too many relationships; split large groups, or ask about something nearer";
        Err(Error::limit(message).with("steps", STEPS_MAX))
    }

    fn take_union_apart(&mut self, object: ObjectId, union: &Union) -> Value {
        let Asked {
            subject,
            holders,
            everyone,
            ..
        } = self.asked;
        let store = self.store;
        let counts = counts_at(store, self.asked.now);
        let is_same = object == subject
            && match holders.rule() {
                Some(rule) => union.includes.contains(&rule),
                None => union.itself,
            };
        if is_same {
            return Value::Yes;
        }
        let mut value = Value::No;
        for relation in &union.direct {
            let named = store.edge(object, *relation, holders, subject);
            let everyone =
                everyone.and_then(|all| store.edge(object, *relation, Holders::ITSELF, all));
            for edge in named.into_iter().chain(everyone).filter(counts) {
                value = value.max(self.holds(edge.traits));
            }
            if value == Value::Yes {
                return value;
            }
            for edge in store.edges_to_holders(object, *relation).filter(counts) {
                let rule = edge
                    .holders
                    .rule()
                    .expect("these lead to the holders of a rule");
                self.parts.push(Part {
                    unknown: (edge.subject, rule),
                    traits: edge.traits,
                });
            }
        }
        for arrow in &union.arrows {
            for edge in store.edges(object, arrow.over).filter(counts) {
                let kind = store.kind(edge.subject);
                if let Some(target) = kind.and_then(|kind| arrow.target(kind)) {
                    self.parts.push(Part {
                        unknown: (edge.subject, target),
                        traits: edge.traits,
                    });
                }
            }
        }
        let part = |rule: &RuleId| Part {
            unknown: (object, *rule),
            traits: TraitsId::NONE,
        };
        self.parts.extend(union.others.iter().map(part));
        value
    }

    /// Whether the condition of a tuple holds.
    fn holds(&mut self, traits: TraitsId) -> Value {
        let condition = self
            .store
            .traits(traits)
            .and_then(|traits| traits.condition.as_ref());
        let Some((caveat, written)) = condition else {
            return Value::Yes;
        };
        match self
            .schema
            .caveat(*caveat)
            .decide(written, self.asked.facts)
        {
            Verdict::Holds => Value::Yes,
            Verdict::Fails => Value::No,
            Verdict::Depends(mut missing) => {
                self.missing.append(&mut missing);
                Value::Maybe
            }
        }
    }

    /// Takes the answer to one part of the top frame.
    fn answer(&mut self, part: Value, low: usize) {
        let frame = self.frames.last_mut().expect("a part belongs to a frame");
        frame.value = match self.schema.rule(frame.unknown.1).how {
            How::Union(_) => frame.value.max(part),
            How::Exclusion(..) if frame.answered == 1 => frame.value.min(part.not()),
            How::Intersection(_) | How::Each(_) | How::Exclusion(..) => frame.value.min(part),
        };
        frame.answered += 1;
        frame.low = frame.low.min(low);
    }

    /// Whether no further part can change the value.
    fn is_decided(&self, frame: &Frame) -> bool {
        match self.schema.rule(frame.unknown.1).how {
            How::Union(_) => frame.value == Value::Yes,
            _ => frame.value == Value::No,
        }
    }

    /// Ends the top frame and answers the one below; or begins it again, if it is the head of a circle in which a value
    /// rose. Gives the value when no frame is left.
    fn finish(&mut self) -> Result<Option<Value>> {
        let frame = self.frames.last_mut().expect("there is a frame to finish");
        let number = frame.number;
        self.parts.truncate(frame.parts);
        let known = self
            .known
            .get_mut(&frame.unknown)
            .expect("it was noted when it was begun");
        if frame.value > known.value {
            known.value = frame.value;
            self.rises += u64::from(known.used);
        }
        let value = known.value;
        let is_final = value == Value::Yes || frame.low >= number;
        if is_final && value != Value::Yes && frame.low == number && self.rises != frame.rises {
            (frame.low, frame.answered, frame.rises) = (FREE, 0, self.rises);
            let (unknown, tied) = (frame.unknown, frame.tied);
            self.release(tied, FREE);
            self.take_apart(unknown)?;
            return Ok(None);
        }
        let Frame {
            unknown,
            guard,
            tied,
            low,
            ..
        } = self.frames.pop().expect("it was there above");
        let low = if is_final {
            // In a circle whose values no longer rise, they are all true.
            let settled = if value != Value::Yes && low == number {
                number
            } else {
                FREE
            };
            self.release(tied, settled);
            known_mut(&mut self.known, unknown).state = State::Final;
            FREE
        } else {
            known_mut(&mut self.known, unknown).state = State::Tied(low);
            self.tied.push(unknown);
            low
        };
        if self.frames.is_empty() {
            return Ok(Some(value));
        }
        self.answer(value.min(guard), low);
        Ok(None)
    }

    /// Lets go of those that were tied since `start`: final if tied to `settled` or above, else to be solved again.
    fn release(&mut self, start: usize, settled: usize) {
        for unknown in self.tied.drain(start..) {
            let known = known_mut(&mut self.known, unknown);
            known.state = match known.state {
                State::Tied(low) if low >= settled => State::Final,
                State::Tied(_) => State::Stale,
                state => state,
            };
        }
    }
}

/// Which tuples have not expired.
fn counts_at(store: &Store, now: Timestamp) -> impl Fn(&&Edge) -> bool + Copy {
    move |edge| {
        let traits = store.traits(edge.traits);
        let expires = traits.and_then(|traits| traits.expires);
        expires.is_none_or(|expires| now < expires)
    }
}

fn known_mut(known: &mut HashMap<Unknown, Known>, unknown: Unknown) -> &mut Known {
    known
        .get_mut(&unknown)
        .expect("what is open or tied is noted")
}

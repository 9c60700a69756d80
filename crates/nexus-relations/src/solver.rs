//! Computes whether one subject has a rule on an object, as the least fixpoint of the rules over
//! the relationships.
//!
//! The subject is fixed, so "has rule R on object O" is one unknown for each pair (O, R). Unknowns
//! are solved depth first, on an explicit stack, because relationships may nest arbitrarily deep.
//! Unknowns that depend on each other in a cycle start as `No` and are solved again until no value
//! rises. This is Tarjan's algorithm with a loop at the root of each component. A value is reused
//! later only if it is final. The schema is stratified, so the value of an excluded set is always
//! final.

use hashbrown::HashMap;
use nexus_kernel::{Result, Timestamp};

use crate::budget::Budget;
use crate::caveat::Verdict;
use crate::graph::{Graph, Part, Unknown};
use crate::schema::RuleBody;
use crate::store::{Edge, Holders, ObjectId};
use crate::tuple::Facts;

/// A truth value. The order makes a union the maximum of its operands, and an intersection the
/// minimum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    No,
    /// The value depends on missing facts.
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

/// The subject, time and facts that all checks of one solver share.
#[derive(Clone, Copy)]
pub(crate) struct CheckContext<'a> {
    pub(crate) subject: ObjectId,
    pub(crate) holders: Holders,
    /// The wildcard of the subject's type, if any tuple names it.
    pub(crate) everyone: Option<ObjectId>,
    pub(crate) now: Timestamp,
    pub(crate) facts: &'a Facts,
}

/// The solver's current knowledge of an unknown.
#[derive(Clone, Copy)]
struct Known {
    /// A lower bound on the true value.
    value: Value,
    state: State,
    /// Whether the value was read before it was final.
    used: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// Solved. The number gives the order in which unknowns became final.
    Final(usize),
    /// Being solved by the frame with this number.
    Open(usize),
    /// Provisionally solved: the value depends on the open frame with this number.
    Tied(usize),
    /// Must be solved again when it is next needed.
    Stale,
}

/// An unknown that is being solved.
struct Frame {
    /// The number of frames begun before this one. Stack depth would not work as an id, because an
    /// unknown that is tied to a frame may outlast the frame.
    number: usize,
    unknown: Unknown,
    value: Value,
    /// The value of the condition on the tuple through which the parent frame reached this unknown.
    guard: Value,
    /// The index in `parts` at which this frame's parts begin.
    parts: usize,
    /// How many parts have been evaluated.
    answered: usize,
    /// The index in `tied` at which the unknowns tied to this frame begin.
    tied: usize,
    /// The lowest number of an open frame that the value depends on (Tarjan's low-link).
    low: usize,
    /// The value of `Solver::rises` when the frame was begun.
    rises: u64,
}

/// The low-link of a value that depends on no open frame.
const FREE: usize = usize::MAX;

pub(crate) struct Solver<'a> {
    pub(crate) graph: Graph<'a>,
    pub(crate) asked: CheckContext<'a>,
    pub(crate) budget: Budget,
    known: HashMap<Unknown, Known>,
    frames: Vec<Frame>,
    parts: Vec<Part<'a>>,
    tied: Vec<Unknown>,
    begun: usize,
    finished: usize,
    /// How often a value has risen after it had been read.
    rises: u64,
}

impl<'a> Solver<'a> {
    pub(crate) fn new(graph: Graph<'a>, asked: CheckContext<'a>, budget: Budget) -> Self {
        Self {
            graph,
            asked,
            budget,
            known: HashMap::new(),
            frames: Vec::new(),
            parts: Vec::new(),
            tied: Vec::new(),
            begun: 0,
            finished: 0,
            rises: 0,
        }
    }

    /// Switches to another subject of the same type, keeping the remaining budget.
    pub(crate) fn switch_subject(&mut self, subject: ObjectId) {
        self.asked.subject = subject;
        self.known.clear();
    }

    /// Returns the position at which an unknown was proven, if it was. Everything that its proof
    /// depends on has an earlier position.
    pub(crate) fn proven_at(&self, unknown: Unknown) -> Option<usize> {
        let known = self.known.get(&unknown)?;
        match (known.value, known.state) {
            (Value::Yes, State::Final(at)) => Some(at),
            _ => None,
        }
    }

    /// Computes whether the subject has the rule on the object.
    pub(crate) fn solve(&mut self, unknown: Unknown) -> Result<Value> {
        let answer = self.run(unknown);
        if answer.is_err() {
            // Discard all state, because the open unknowns were left unsolved.
            self.known.clear();
            self.frames.clear();
            self.parts.clear();
            self.tied.clear();
        }
        answer
    }

    /// Returns the value that a part contributes to its rule.
    pub(crate) fn value_of(&mut self, part: &Part<'_>) -> Result<Value> {
        let value = match self.holds(part.edge) {
            Value::No => Value::No,
            guard => guard.min(self.value_behind(part)?),
        };
        Ok(if part.excluded { value.not() } else { value })
    }

    /// Returns the value of a part's unknown, ignoring the expiry and caveat of its tuple.
    pub(crate) fn value_behind(&mut self, part: &Part<'_>) -> Result<Value> {
        part.unknown
            .map_or(Ok(Value::No), |unknown| self.solve(unknown))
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
            let guard = self.holds(part.edge);
            let Some(unknown) = part.unknown.filter(|_| guard != Value::No) else {
                self.answer(Value::No, FREE);
                continue;
            };
            match self.look_up(unknown) {
                Some((value, low)) => self.answer(value.min(guard), low),
                None => self.begin(unknown, guard)?,
            }
        }
    }

    /// Returns the value and low-link of an unknown that is final, or that is being solved further
    /// down the stack.
    fn look_up(&mut self, unknown: Unknown) -> Option<(Value, usize)> {
        let known = self.known.get_mut(&unknown)?;
        let low = match known.state {
            State::Final(_) => return Some((known.value, FREE)),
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
        self.push_parts(unknown)
    }

    /// Pushes the parts of the top frame's unknown on the stack, and sets the frame's initial
    /// value.
    fn push_parts(&mut self, unknown: Unknown) -> Result<()> {
        let (graph, now) = (self.graph, self.asked.now);
        let before = self.parts.len();
        let mut steps = 1;
        let mut value = self.outright(unknown);
        if value != Value::Yes {
            graph.for_parts(unknown, |part| {
                steps += 1;
                if graph.counts(&part, now) {
                    self.parts.push(part);
                }
            });
            // The stack is popped from the end, so reverse the parts to evaluate them in order.
            self.parts[before..].reverse();
            if graph.union(unknown).is_none() && self.parts.len() > before {
                value = Value::Yes;
            }
        }
        self.frames.last_mut().expect("a frame was begun").value = value;
        self.budget.spend(steps)
    }

    /// Returns the value that an unknown has without consulting any other unknown.
    fn outright(&self, unknown: Unknown) -> Value {
        if self.is_subject(unknown) {
            return Value::Yes;
        }
        let values = self.naming(unknown).map(|edge| self.holds(Some(edge)));
        values.max().unwrap_or(Value::No)
    }

    /// Returns whether an unknown holds without a tuple, as when `group:eng#member` is a member of
    /// `group:eng`.
    pub(crate) fn is_subject(&self, unknown: Unknown) -> bool {
        unknown.0 == self.asked.subject && self.graph.includes(unknown, self.asked.holders)
    }

    /// Returns the tuples of an unknown that name the subject or its wildcard, including expired
    /// ones.
    pub(crate) fn naming(&self, unknown: Unknown) -> impl Iterator<Item = &'a Edge> + use<'a> {
        let (store, asked) = (self.graph.store, self.asked);
        self.graph
            .relations(unknown)
            .iter()
            .flat_map(move |relation| {
                let edge = |subject| store.edge(unknown.0, *relation, asked.holders, subject);
                edge(asked.subject)
                    .into_iter()
                    .chain(asked.everyone.and_then(edge))
            })
    }

    /// Evaluates the expiry and caveat of a tuple. Returns `Yes` if there is no tuple.
    pub(crate) fn holds(&self, edge: Option<&Edge>) -> Value {
        match edge.map_or(Verdict::Holds, |edge| self.verdict(edge)) {
            Verdict::Holds => Value::Yes,
            Verdict::Fails => Value::No,
            Verdict::Depends(_) => Value::Maybe,
        }
    }

    pub(crate) fn verdict(&self, edge: &Edge) -> Verdict {
        let Graph { schema, store } = self.graph;
        match store.condition(edge) {
            _ if !store.counts(edge, self.asked.now) => Verdict::Fails,
            Some((caveat, written)) => schema.caveat(*caveat).decide(written, self.asked.facts),
            None => Verdict::Holds,
        }
    }

    /// Combines the value of one part into the top frame.
    fn answer(&mut self, part: Value, low: usize) {
        let frame = self.frames.last_mut().expect("a part belongs to a frame");
        frame.value = match self.graph.schema.rule(frame.unknown.1).how {
            RuleBody::Union(_) => frame.value.max(part),
            RuleBody::Exclusion(..) if frame.answered == 1 => frame.value.min(part.not()),
            RuleBody::Intersection(_) | RuleBody::Each(_) | RuleBody::Exclusion(..) => {
                frame.value.min(part)
            }
        };
        frame.answered += 1;
        frame.low = frame.low.min(low);
    }

    /// Whether no further part can change the value.
    fn is_decided(&self, frame: &Frame) -> bool {
        match self.graph.schema.rule(frame.unknown.1).how {
            RuleBody::Union(_) => frame.value == Value::Yes,
            _ => frame.value == Value::No,
        }
    }

    /// Pops the top frame and passes its value to the parent frame, or restarts it if it is the
    /// root of a cycle in which a value rose. Returns the value once no frame is left.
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
            self.push_parts(unknown)?;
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
            // Once no value in a cycle rises any more, all of its values are correct.
            let settled = if value != Value::Yes && low == number {
                number
            } else {
                FREE
            };
            self.release(tied, settled);
            known_mut(&mut self.known, unknown).state = State::Final(self.finished);
            self.finished += 1;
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

    /// Releases the unknowns that were tied since `start`. Those tied to frame `settled` or later
    /// become final, and the rest become stale.
    fn release(&mut self, start: usize, settled: usize) {
        for unknown in self.tied.drain(start..) {
            let known = known_mut(&mut self.known, unknown);
            known.state = match known.state {
                State::Tied(low) if low >= settled => State::Final(self.finished),
                State::Tied(_) => State::Stale,
                state => state,
            };
        }
    }
}

fn known_mut(known: &mut HashMap<Unknown, Known>, unknown: Unknown) -> &mut Known {
    known
        .get_mut(&unknown)
        .expect("what is open or tied is noted")
}

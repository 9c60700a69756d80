//! The rules that a site knows: revocations, hooks, quotas and erasures.
//!
//! They have their own numbers and their own vector, so no file can hold them back. All of them are in
//! memory, and in the records below `sync/rules/`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use nexus_federation::mechanisms::{RuleKind, Unconfirmed};
use nexus_kernel::{Durability, Guard, KeyRange, Op, Result, Scan};
use nexus_services::task::run_to_completion;
use nexus_tree::records::{decode, encode};
use nexus_tree::tree::Tree;
use nexus_tree::{journal, keys};
use prost::Message;
use tokio::sync::watch;
use tokio::time::Instant;

use super::not_eventual;
use crate::messages::{Outcome, Rules, SharedRule};
use crate::records::hash_of;
use crate::vector::{Dot, Vector};

const POSITION: &str = "position";
const RULES: &str = "rule/";
const SEEN: &str = "seen/";
/// Beyond this many rules or bytes, the oldest that all sites have confirmed are dropped.
const RULES_MAX: usize = 20_000;
const RULES_BYTES_MAX: usize = 16 << 20;
/// A message has about this many bytes of rules, and explains this many problems.
const PAGE_BYTES: usize = 4 << 20;
const PROBLEMS_MAX: usize = 16;
const COMMIT_OPS: usize = 256;
/// What an erasure left behind is reported for a day.
pub(super) const REMAINS_NANOS: i64 = 24 * 3_600 * 1_000_000_000;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Position {
    /// The rules that the site has stored, or that later ones have replaced.
    #[prost(message, required, tag = "1")]
    pub vector: Vector,
    /// The newest erasure of each origin among them.
    #[prost(message, required, tag = "2")]
    pub erasures: Vector,
    /// The kinds whose local state has been recorded once.
    #[prost(uint32, repeated, tag = "3")]
    pub watched: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Kept {
    #[prost(message, required, tag = "1")]
    pub rule: SharedRule,
    #[prost(bool, tag = "2")]
    pub is_applied: bool,
    /// Why the rule could not be applied, or what it has left behind.
    #[prost(string, optional, tag = "3")]
    pub problem: Option<String>,
}

/// The last known local state of a credential, a hook or a quota. A difference from it becomes a rule.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Seen {
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub value: Bytes,
}

#[derive(Default)]
pub(super) struct Book {
    pub position: Position,
    /// By [slot](SharedRule::slot).
    pub rules: BTreeMap<String, Kept>,
    /// By kind and name.
    pub seen: BTreeMap<(u32, String), Bytes>,
}

/// What this site knows about the rules of another.
#[derive(Clone, Default)]
pub(super) struct Peer {
    /// Absent until the first exchange.
    pub vector: Option<Vector>,
    pub outcomes: Arc<BTreeMap<Dot, Outcome>>,
    pub is_outdated: bool,
    /// When an exchange last failed.
    pub failed: Option<Instant>,
}

/// Changes of a book. `None` removes a record.
#[derive(Default)]
struct Edit {
    position: Position,
    rules: Vec<(String, Option<Kept>)>,
    seen: Vec<((u32, String), Option<Bytes>)>,
    /// Committed last.
    also: Vec<Op>,
}

#[derive(nexus_macros::SendSync)]
pub(super) struct Rulebook {
    tree: Arc<Tree>,
    origin: u64,
    pub book: watch::Sender<Book>,
    writing: Arc<tokio::sync::Mutex<()>>,
}

fn key(kind: &str, name: &str) -> Bytes {
    journal::key(&["sync/rules/", kind, name].concat())
}

impl SharedRule {
    pub(super) fn is(&self, kind: RuleKind) -> bool {
        self.kind == kind as u32
    }

    /// Of the rules with one slot, only the latest counts. No erasure replaces another, and a revocation
    /// only its equal.
    pub(super) fn slot(&self) -> String {
        let (kind, name) = (self.kind, &self.name);
        hash_of(&match self.identities.iter().min() {
            _ if self.is(RuleKind::Revocation) => format!("{kind} {name} {:?}", self.value),
            Some(directory) if self.is(RuleKind::Quota) => format!("{kind} {directory}"),
            _ if self.is(RuleKind::Quota) || self.is(RuleKind::Hook) => format!("{kind} {name}"),
            _ => format!("{kind} {} {}", self.id.origin, self.id.counter),
        })
    }

    pub(super) fn is_later_than(&self, other: &Self) -> bool {
        (self.clock, self.id) > (other.clock, other.id)
    }
}

impl Position {
    fn add(&mut self, rule: &SharedRule) {
        self.vector.add([rule.id]);
        self.erasures
            .add(rule.is(RuleKind::Erasure).then_some(rule.id));
    }
}

impl Peer {
    /// Returns why the site has not confirmed a rule. What it left behind counts for rules since a time.
    fn verdict(&self, rule: &SharedRule, since: i64) -> Option<Unconfirmed> {
        let has_it = self.vector.as_ref().is_some_and(|it| it.covers(rule.id));
        match self.outcomes.get(&rule.id) {
            _ if !has_it && self.is_outdated => Some(Unconfirmed::Outdated),
            _ if !has_it => Some(Unconfirmed::Waiting),
            Some(it) if !it.is_applied || rule.clock >= since => {
                let problem = it.problem.clone();
                Some(problem.map_or(Unconfirmed::Waiting, Unconfirmed::Failed))
            }
            _ => None,
        }
    }
}

impl Book {
    /// Returns the rules of a kind that are still to be applied, oldest first.
    pub(super) fn pending(&self, kind: RuleKind) -> Vec<Kept> {
        let all = self.rules.values();
        let mut pending =
            Vec::from_iter(all.filter(|it| !it.is_applied && it.rule.is(kind)).cloned());
        pending.sort_by_key(|it| (it.rule.clock, it.rule.id));
        pending
    }

    /// Returns why a site has not confirmed all rules of a kind. A failure comes before other reasons.
    pub(super) fn verdict(&self, peer: &Peer, kind: RuleKind, since: i64) -> Option<Unconfirmed> {
        let rules = self.rules.values().filter(|it| it.rule.is(kind));
        let verdicts = rules.filter_map(|it| peer.verdict(&it.rule, since));
        verdicts.max_by_key(|it| matches!(it, Unconfirmed::Failed(_)))
    }

    /// Returns the message for a site with this vector. If that is unknown, it carries no rules.
    pub(super) fn offer(&self, theirs: Option<&Vector>, now: i64) -> Rules {
        let mut message = Rules {
            vector: self.position.vector.clone(),
            erasures: self.position.erasures.clone(),
            after: theirs.unwrap_or(&self.position.vector).clone(),
            ..Rules::default()
        };
        let (mut lacking, mut problems) = (Vec::new(), 0);
        for kept in self.rules.values() {
            let (id, is_applied) = (kept.rule.id, kept.is_applied);
            if !message.after.covers(id) {
                lacking.push(&kept.rule);
            }
            let is_recent = now.saturating_sub(kept.rule.clock) < REMAINS_NANOS;
            let problem = kept.problem.as_ref().filter(|_| !is_applied || is_recent);
            let problem = problem.filter(|_| problems < PROBLEMS_MAX).cloned();
            if !is_applied || problem.is_some() {
                problems += usize::from(problem.is_some());
                message.outcomes.push(Outcome {
                    id,
                    is_applied,
                    problem,
                });
            }
        }
        lacking.sort_by_key(|it| it.id);
        let mut bytes = 0;
        for rule in lacking {
            message.has_more = bytes >= PAGE_BYTES;
            if message.has_more {
                break;
            }
            bytes += rule.encoded_len();
            message.rules.push(rule.clone());
        }
        message
    }
}

impl Rulebook {
    pub(super) async fn open(tree: Arc<Tree>, origin: u64) -> Result<Arc<Self>> {
        let (mut book, all) = (Book::default(), KeyRange::prefix(key("", "")));
        let rows = tree.scanner(Scan::forward(all, 64)).all().await?;
        // The position sorts first. It is written last, so a crash can leave it behind the rules.
        for row in rows {
            if row.key.starts_with(&key(RULES, "")) {
                let kept: Kept = decode(row.value.bytes)?;
                book.position.add(&kept.rule);
                book.rules.insert(kept.rule.slot(), kept);
            } else if row.key.starts_with(&key(SEEN, "")) {
                let seen: Seen = decode(row.value.bytes)?;
                book.seen.insert((seen.kind, seen.name), seen.value);
            } else if row.key == key(POSITION, "") {
                book.position = decode(row.value.bytes)?;
            }
        }
        Ok(Arc::new(Self {
            tree,
            origin,
            book: watch::Sender::new(book),
            writing: Arc::default(),
        }))
    }

    pub(super) fn read<T>(&self, with: impl FnOnce(&Book) -> T) -> T {
        with(&self.book.borrow())
    }

    /// Stores what `make` adds to an edit, even if the caller goes away.
    async fn edit(self: &Arc<Self>, make: impl FnOnce(&Book, &mut Edit) + Send) -> Result<()> {
        let turn = Arc::clone(&self.writing).lock_owned().await;
        let edit = self.read(|book| {
            let mut edit = Edit {
                position: book.position.clone(),
                ..Edit::default()
            };
            make(book, &mut edit);
            let is_empty = edit.rules.is_empty() && edit.seen.is_empty() && edit.also.is_empty();
            (!is_empty || edit.position != book.position).then_some(edit)
        });
        let (Some(edit), this) = (edit, Arc::clone(self)) else {
            return Ok(());
        };
        run_to_completion(async move {
            let _turn = turn;
            this.store(edit).await
        })
        .await
    }

    #[nexus_macros::compile_once]
    async fn store(&self, edit: Edit) -> Result<()> {
        let write = |key: Bytes, value: Option<Bytes>| match value {
            Some(value) => Op::Put(key, value),
            None => Op::Delete(key),
        };
        let mut ops = Vec::new();
        for (slot, kept) in &edit.rules {
            ops.push(write(key(RULES, slot), kept.as_ref().map(encode)));
        }
        for ((kind, name), value) in edit.seen.clone() {
            let key = key(SEEN, &hash_of(&format!("{kind} {name}")));
            ops.push(write(
                key,
                value.map(|value| encode(&Seen { kind, name, value })),
            ));
        }
        ops.push(Op::Put(key(POSITION, ""), encode(&edit.position)));
        ops.extend(edit.also);
        for some in ops.chunks(COMMIT_OPS) {
            // The deletion lets the commit use the reserve of a full disk.
            let mut some = some.to_vec();
            some.push(Op::Delete(keys::ROOM.into()));
            let is_eventual = vec![Guard::Present(journal::key("sync/state"))];
            let committed = self.tree.commit_rows(is_eventual, some, Durability::Sync);
            committed.await?.ok_or_else(not_eventual)?;
        }
        self.book.send_modify(|book| {
            book.position = edit.position;
            for (slot, kept) in edit.rules {
                match kept {
                    Some(kept) => book.rules.insert(slot, kept),
                    None => book.rules.remove(&slot),
                };
            }
            for (name, value) in edit.seen {
                match value {
                    Some(value) => book.seen.insert(name, value),
                    None => book.seen.remove(&name),
                };
            }
        });
        Ok(())
    }

    /// Numbers rules that already hold at this site, and records the local state that they describe.
    pub(super) async fn publish(
        self: &Arc<Self>,
        kind: RuleKind,
        rules: Vec<SharedRule>,
        seen: Vec<(String, Option<Bytes>)>,
        also: Option<Op>,
    ) -> Result<()> {
        let (now, number) = (self.tree.clock.now().0, kind as u32);
        let edited = self.edit(move |book, edit| {
            let earlier = book.rules.values().filter(|it| it.rule.is(kind));
            let clock = earlier.map(|it| it.rule.clock + 1).fold(now, i64::max);
            for mut rule in rules {
                rule.id = edit.position.vector.next_of(self.origin);
                (rule.kind, rule.clock) = (number, clock);
                // A user can be disabled again, after each site has enabled them.
                let known = book.rules.get(&rule.slot());
                if kind == RuleKind::Revocation
                    || known.is_none_or(|it| it.rule.value != rule.value)
                {
                    edit.position.add(&rule);
                    let kept = Kept {
                        rule,
                        is_applied: true,
                        problem: None,
                    };
                    edit.rules.push((kept.rule.slot(), Some(kept)));
                }
            }
            edit.seen = Vec::from_iter(seen.into_iter().map(|it| ((number, it.0), it.1)));
            edit.also.extend(also);
            if !edit.position.watched.contains(&number) {
                edit.position.watched.push(number);
            }
        });
        edited.await
    }

    /// Stores the rules of a message, unless its sender assumed that this site has some which it has lost.
    pub(super) async fn receive(self: &Arc<Self>, message: Rules) -> Result<()> {
        let edited = self.edit(move |book, edit| {
            if !book.position.vector.covers_all(&message.after) {
                return;
            }
            for rule in message.rules {
                let slot = rule.slot();
                let known = book.rules.get(&slot);
                edit.position.add(&rule);
                if !book.position.vector.covers(rule.id)
                    && known.is_none_or(|it| rule.is_later_than(&it.rule))
                {
                    let kept = Kept {
                        rule,
                        is_applied: false,
                        problem: None,
                    };
                    edit.rules.push((slot, Some(kept)));
                }
            }
            if !message.has_more {
                edit.position.vector.add(message.vector.dots());
                edit.position.erasures.add(message.erasures.dots());
            }
        });
        edited.await
    }

    /// Records what has become of some rules, unless later ones have replaced them.
    pub(super) async fn settle(self: &Arc<Self>, rules: Vec<Kept>) -> Result<()> {
        let edited = self.edit(move |book, edit| {
            for kept in rules {
                let slot = kept.rule.slot();
                let known = book.rules.get(&slot);
                if known.is_some_and(|it| it.rule.id == kept.rule.id && *it != kept) {
                    edit.rules.push((slot, Some(kept)));
                }
            }
        });
        edited.await
    }

    /// Keeps the book within its limits. Only a restored site can lack a rule that all have confirmed,
    /// but every new site needs the quotas and hooks, so those go last.
    pub(super) async fn trim(self: &Arc<Self>, peers: Vec<Peer>) -> Result<()> {
        let edited = self.edit(move |book, edit| {
            let mut bytes: usize = book.rules.values().map(Message::encoded_len).sum();
            if book.rules.len() <= RULES_MAX && bytes <= RULES_BYTES_MAX {
                return;
            }
            let mut done = Vec::from_iter(book.rules.iter().filter(|(_, kept)| {
                kept.is_applied
                    && peers
                        .iter()
                        .all(|it| it.verdict(&kept.rule, i64::MAX).is_none())
            }));
            done.sort_by_key(|(_, Kept { rule, .. })| {
                let is_setting = rule.is(RuleKind::Quota) || rule.is(RuleKind::Hook);
                (is_setting && rule.value.is_some(), rule.clock)
            });
            for (slot, kept) in done {
                if book.rules.len() - edit.rules.len() <= RULES_MAX && bytes <= RULES_BYTES_MAX {
                    break;
                }
                bytes -= kept.encoded_len();
                edit.rules.push((slot.clone(), None));
            }
        });
        edited.await
    }
}

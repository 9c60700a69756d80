//! Merges the refs and stashes of a run into the real ones, without losing a commit of either side.

use std::collections::{BTreeSet, HashSet};

use nexus_kernel::Result;

use super::{Fetched, Sides};
use crate::git::scratch::Refs;

const HEADS: &str = "refs/heads/";
const TAGS: &str = "refs/tags/";
const REMOTES: &str = "refs/remotes/";

pub(super) struct RefMerge<'a> {
    sides: &'a Sides<'a>,
    pinned: Refs,
    own: Refs,
    result: Refs,
    /// The branches that must not move, because a real checkout stays on them.
    pub(super) fixed: HashSet<String>,
    /// The message for the logs of the refs.
    pub(super) message: String,
}

/// What happens to a ref.
#[derive(PartialEq, Eq)]
enum Fate {
    Stays,
    /// It gets the run's value, or is deleted as in the run.
    Follows,
    /// It stays, and the run's value gets another name.
    Diverges,
}

impl<'a> RefMerge<'a> {
    pub(super) fn new(sides: &'a Sides<'a>) -> Result<Self> {
        Ok(Self {
            sides,
            pinned: sides.pinned.refs()?,
            own: sides.own.refs()?,
            result: sides.real.refs()?,
            fixed: HashSet::new(),
            message: format!("nexus run keep {}", sides.scratch.run.name),
        })
    }

    fn fate(&self, name: &str) -> Result<Fate> {
        let [pinned, own, real] =
            [&self.pinned, &self.own, &self.result].map(|refs| refs.get(name));
        let is_free = !self.fixed.contains(name) && !self.is_blocked(name);
        let is_linear = name.starts_with(HEADS) || name.starts_with(REMOTES);
        let git = &self.sides.result;
        Ok(match (own, real) {
            _ if own == pinned || own == real => Fate::Stays,
            _ if real == pinned && is_free => Fate::Follows,
            (None, _) => Fate::Stays,
            (Some(own), Some(real)) if is_linear && git.is_ancestor(own, real)? => Fate::Stays,
            // A branch that was reset outside must not get its commits back.
            (Some(own), Some(real)) if is_linear && is_free && git.is_ancestor(real, own)? => {
                match pinned {
                    Some(pinned) if !git.is_ancestor(pinned, real)? => Fate::Diverges,
                    _ => Fate::Follows,
                }
            }
            _ if name.starts_with(REMOTES) => Fate::Stays,
            _ => Fate::Diverges,
        })
    }

    /// Returns whether another ref is in the way of a name, as `a` is in the way of `a/b`.
    fn is_blocked(&self, name: &str) -> bool {
        let below = format!("{name}/");
        let next = self.result.range(below.clone()..).next();
        let mut above = name.match_indices('/').map(|(end, _)| &name[..end]);
        next.is_some_and(|(other, _)| other.starts_with(&below))
            || above.any(|it| self.result.contains_key(it))
    }

    /// Returns whether a branch will have the same commit as in the run.
    pub(super) fn will_match(&self, name: &str) -> Result<bool> {
        Ok(self.own.get(name) == self.result.get(name) || self.fate(name)? == Fate::Follows)
    }

    pub(super) fn value(&self, name: &str) -> Option<&String> {
        self.result.get(name)
    }

    /// Merges all refs. The caller labels the commits of the branches in `labelled` itself.
    pub(super) fn merge(&mut self, labelled: &[&str], fetched: &mut Fetched) -> Result<()> {
        let mut diverged = Vec::new();
        // Deletions come first, because a deleted name may be in the way of a new one.
        let deleted = self
            .pinned
            .keys()
            .filter(|name| !self.own.contains_key(*name));
        for names in [
            deleted.cloned().collect::<Vec<_>>(),
            self.own.keys().cloned().collect(),
        ] {
            let mut commands = String::new();
            for name in names {
                match (self.fate(&name)?, self.own.get(&name).cloned()) {
                    (Fate::Follows, Some(object)) => {
                        commands += &format!("update {name} {object}\n");
                        self.result.insert(name, object);
                    }
                    (Fate::Follows, None) => {
                        commands += &format!("delete {name}\n");
                        self.result.remove(&name);
                    }
                    (Fate::Diverges, Some(object)) if !labelled.contains(&name.as_str()) => {
                        diverged.push((name, object));
                    }
                    _ => {}
                }
            }
            if !commands.is_empty() {
                self.sides
                    .result
                    .text(&["update-ref", "-m", &self.message, "--stdin"], &commands)?;
            }
        }
        diverged
            .iter()
            .try_for_each(|(name, object)| self.divert(name, object, fetched))
    }

    fn divert(&mut self, name: &str, object: &str, fetched: &mut Fetched) -> Result<()> {
        let kind = [HEADS, TAGS]
            .into_iter()
            .find(|kind| name.starts_with(kind))
            .unwrap_or("refs/");
        let short = &name[kind.len()..];
        let label = self.label(kind, &format!("-{short}"), object)?;
        fetched.notes.push(format!(
            "{short} has changed or is checked out outside the run, so the run's version is {label}"
        ));
        fetched.branches.extend((kind == HEADS).then_some(label));
        Ok(())
    }

    /// Creates the branch `nexus/RUN`, and returns its name.
    pub(super) fn label_branch(&mut self, commit: &str) -> Result<String> {
        let branch = self.label(HEADS, "", commit)?;
        // The work of the next checkout must not replace this one's.
        self.fixed.insert(format!("{HEADS}{branch}"));
        Ok(branch)
    }

    /// Returns whether a commit follows from an old one, apart from the uncommitted work of an earlier keep.
    fn is_superseded(&self, old: &str, new: &str) -> Result<bool> {
        let git = &self.sides.result;
        let subject = git.text(
            &["log", "-1", "--no-show-signature", "--format=%s", old, "--"],
            "",
        )?;
        let is_work = subject == super::uncommitted::message(self.sides.scratch.run);
        let base = is_work.then(|| git.query(&["rev-parse", "-q", "--verify", &format!("{old}^")]));
        git.is_ancestor(base.transpose()?.flatten().as_deref().unwrap_or(old), new)
    }

    /// Points a ref that is named after the run at an object. An existing branch is reused only if the
    /// object supersedes it.
    fn label(&mut self, kind: &str, ending: &str, object: &str) -> Result<String> {
        let run = &self.sides.scratch.run.name;
        let is_valid = !run.contains("..") && !run.ends_with('.') && !run.ends_with(".lock");
        let run = if is_valid {
            run.clone()
        } else {
            run.replace('.', "-")
        };
        let separator = if self.result.contains_key(&format!("{kind}nexus")) {
            '-'
        } else {
            '/'
        };
        let mut short = format!("nexus{separator}{run}{ending}");
        for number in 2.. {
            let name = format!("{kind}{short}");
            let is_usable = match self.result.get(&name) {
                Some(old) => old == object || kind == HEADS && self.is_superseded(old, object)?,
                None => !self.is_blocked(&name),
            };
            if is_usable && !self.fixed.contains(&name) {
                self.sides
                    .result
                    .text(&["update-ref", "-m", &self.message, &name, object], "")?;
                self.result.insert(name, object.to_owned());
                break;
            }
            short = format!("nexus{separator}{run}-{number}{ending}");
        }
        Ok(short)
    }

    /// Puts the run's new stashes on top of the real ones.
    pub(super) fn merge_stashes(&self, fetched: &mut Fetched) -> Result<()> {
        let [pinned, own, real] = [
            self.sides.pinned.stashes()?,
            self.sides.own.stashes()?,
            self.sides.real.stashes()?,
        ];
        for (_, message) in pinned
            .iter()
            .filter(|stash| real.contains(stash) && !own.contains(stash))
        {
            fetched.notes.push(format!(
                "the run has dropped a stash, which stays in your list: {message}"
            ));
        }
        let known = [pinned, real].concat();
        for (commit, message) in own {
            if known.iter().all(|(other, _)| *other != commit) {
                let arguments = [
                    "update-ref",
                    "--create-reflog",
                    "-m",
                    &message,
                    "refs/stash",
                    &commit,
                ];
                self.sides.result.text(&arguments, "")?;
            }
        }
        Ok(())
    }
}

/// Keeps the real commits and tags reachable that the run has rewritten, deleted or left behind.
pub(super) fn save_replaced(
    sides: &Sides<'_>,
    real_tips: &[String],
    fetched: &mut Fetched,
) -> Result<()> {
    let tips = sides.result.tips()?;
    let held: HashSet<&String> = tips.iter().collect();
    let mut commands = String::new();
    for old in real_tips
        .iter()
        .filter(|tip| !held.contains(tip))
        .collect::<BTreeSet<_>>()
    {
        let options = ["--objects", "--max-count=1", "--missing=allow-promisor"];
        if !sides
            .result
            .walk(&options, std::slice::from_ref(old), &tips)?
            .is_empty()
        {
            commands += &format!("update refs/nexus/replaced/{old} {old}\n");
        }
    }
    if !commands.is_empty() {
        sides.result.text(&["update-ref", "--stdin"], &commands)?;
        let note =
            "the commits that the run rewrote or dropped stay reachable below refs/nexus/replaced";
        fetched.notes.push(note.to_owned());
    }
    Ok(())
}

//! The table of a zone's active hooks. It intercepts file operations and calls the matching hooks
//! in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::ArcSwap;
use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::{HookFailure, HookTime};
use nexus_fs::{BULK_READ, FEED_PATTERNS_MAX, Intent, Interceptor, PathPattern};
use nexus_kernel::{Error, Result};
use nexus_service_api::guest::qualify;
use nexus_service_api::{HookCall, Verdict};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::HookRegistration;
use super::endpoint::Endpoint;
use super::inherited::{Inherited, Origin, within};
use crate::context::{Counts, Dependencies, ZoneContext, truncated_to};
use crate::hook_rule::Rule;
use crate::plugins::{IN_A_HOOK, LoadedPlugin};
use crate::relay::Relay;
use crate::sandbox_forks::Refusals;
use crate::yaml::unknown;

const READ: &str = "read";
pub(super) const ACTIONS: [&str; 7] = [
    "write", READ, BULK_READ, "delete", "mkdir", "copy", "rename",
];
const TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// The maximum number of queued calls to `after` hooks. Further calls are dropped and counted as
/// failures.
const AFTER_CALLS_MAX: usize = 10_000;
const REASON_BYTES_MAX: usize = 500;

pub(super) fn is_read(action: &str) -> bool {
    matches!(action, READ | BULK_READ)
}

pub(super) enum Target {
    Endpoint(Arc<ZoneContext>, Endpoint),
    /// A hook that the sites call that have approved it.
    Shared(Arc<ZoneContext>, HookRegistration),
    Plugin(Arc<LoadedPlugin>),
    /// A hook of a zone above this subzone.
    Parent(Relay, Origin),
}

pub(super) struct Hook {
    pub name: String,
    rule: Rule,
    patterns: Vec<PathPattern>,
    target: Target,
    calls: AtomicU64,
    failures: AtomicU64,
    problem: Mutex<Option<String>>,
}

impl Hook {
    pub(super) fn new(name: String, rule: Rule, target: Target) -> Result<Arc<Self>> {
        if let Some(action) = rule
            .actions
            .iter()
            .find(|action| !ACTIONS.contains(&action.as_str()))
        {
            return Err(Error::invalid(format!(
                "unknown action {}",
                unknown(action, ACTIONS)
            )));
        }
        if rule.actions.is_empty() {
            return Err(Error::invalid(format!(
                "a hook needs at least one action; choose from: {}",
                ACTIONS.join(", ")
            )));
        }
        if rule.timeout.is_zero()
            || rule.timeout > TIMEOUT_MAX
            || rule.paths.len() > FEED_PATTERNS_MAX
        {
            return Err(Error::invalid(
                "a hook's timeout must be between 1 ms and 30 s, and a hook can have at \
                 most 64 path patterns",
            ));
        }
        // The root of a mounted zone is not a glob, and selects everything.
        let is_everywhere = rule.paths.iter().any(|glob| glob == "/");
        let patterns = rule
            .paths
            .iter()
            .filter(|_| !is_everywhere)
            .map(|glob| Ok(PathPattern::new(glob, "/")?.with_trees()));
        Ok(Arc::new(Self {
            name,
            patterns: patterns.collect::<Result<_>>()?,
            rule,
            target,
            calls: AtomicU64::default(),
            failures: AtomicU64::default(),
            problem: Mutex::default(),
        }))
    }

    pub(super) fn origin(&self) -> Option<&Origin> {
        match &self.target {
            Target::Parent(_, origin) => Some(origin),
            _ => None,
        }
    }

    /// Describes this hook of `zone` to the subzone at `point`, unless it cannot apply there.
    pub(super) fn handed_down(&self, zone: &str, point: &str) -> Option<Inherited> {
        let (zone, top) = self
            .origin()
            .map_or((zone, "/"), |it| (it.zone.as_str(), it.top.as_str()));
        let (zone, top, mut rule) = (zone.to_owned(), within(top, point), self.rule.clone());
        let mut applies = self.patterns.iter().map(|glob| glob.may_match_below(&top));
        rule.paths.retain(|_| applies.next() == Some(true));
        (self.patterns.is_empty() || !rule.paths.is_empty()).then(|| Inherited {
            name: self.name.clone(),
            origin: Origin { zone, top },
            rule,
        })
    }

    fn wants(&self, when: HookTime, Intent { call, is_of_a_tree }: &Intent) -> bool {
        let is_at = |path: &String| {
            let above = self.origin().map(|origin| within(&origin.top, path));
            let path = above.as_ref().unwrap_or(path);
            let fits = |glob: &PathPattern| {
                glob.matches(path) || (*is_of_a_tree && glob.may_match_below(path))
            };
            self.patterns.is_empty() || self.patterns.iter().any(fits)
        };
        // The zone above removes a subzone's root, and calls its hooks itself.
        let is_done_above = self.origin().is_some() && call.action == "delete" && call.path == "/";
        self.rule.when == when
            && !is_done_above
            && self.rule.actions.iter().any(|action| action == call.action)
            && std::iter::once(&call.path).chain(&call.old_path).any(is_at)
    }

    pub(super) async fn call(&self, call: &HookCall) -> Result<Verdict> {
        self.calls.fetch_add(1, Relaxed);
        if let Target::Plugin(plugin) = &self.target {
            plugin.await_compiled().await;
        }
        let answer = async {
            match &self.target {
                Target::Endpoint(context, endpoint) => {
                    endpoint
                        .call(context, &context.name, call, self.rule.timeout)
                        .await
                }
                Target::Shared(context, hook) => {
                    let verdict = hook.call_shared(context, call).await?;
                    // A hook that no site has approved was not called, and allows everything.
                    self.calls.fetch_sub(u64::from(verdict.is_none()), Relaxed);
                    Ok(verdict.unwrap_or(Verdict::Allow))
                }
                Target::Plugin(plugin) => plugin.hook(call).await,
                Target::Parent(relay, origin) => relay.call(origin, &self.name, call).await,
            }
        };
        let answer = tokio::time::timeout(self.rule.timeout, IN_A_HOOK.scope((), answer)).await;
        match answer.map_err(|_| Error::unavailable("the hook timed out"))?? {
            Verdict::Rewrite(_) if call.before && call.content.is_none() => Err(Error::invalid(
                "the hook returned new content, but the call included no content to rewrite",
            )),
            verdict => Ok(verdict),
        }
    }

    fn failed(&self, counts: &Counts, error: &Error) {
        counts.hooks_failed.fetch_add(1, Relaxed);
        self.note_failure(error);
    }

    pub(super) fn note_failure(&self, error: &Error) {
        self.failures.fetch_add(1, Relaxed);
        let problem = truncated_to(&error.to_string(), REASON_BYTES_MAX).to_owned();
        if self.problem.lock().replace(problem.clone()).as_ref() != Some(&problem) {
            tracing::warn!(hook = self.name, problem, "a hook failed");
        }
    }

    pub(super) fn to_api(&self) -> nexus_api::Hook {
        nexus_api::Hook {
            name: self
                .origin()
                .map_or_else(|| self.name.clone(), |it| qualify(&it.zone, &self.name)),
            when: self.rule.when,
            actions: self.rule.actions.clone(),
            paths: self.rule.paths.clone(),
            target: match &self.target {
                Target::Endpoint(
                    _,
                    Endpoint::Address { url: target, .. }
                    | Endpoint::Program(target)
                    | Endpoint::Shared { target, .. },
                ) => target.clone(),
                Target::Shared(_, hook) => hook.target().to_owned(),
                Target::Plugin(plugin) => plugin.installed.directory.clone(),
                Target::Parent(_, origin) => format!("inherited from the zone {}", origin.zone),
            },
            order: self.rule.order,
            timeout_ms: self.rule.timeout.as_millis() as u64,
            on_failure: self.rule.on_failure,
            calls: self.calls.load(Relaxed),
            failures: self.failures.load(Relaxed),
            problem: self.problem.lock().clone(),
            secret: None,
        }
    }
}

pub(super) struct Table {
    hooks: ArcSwap<Vec<Arc<Hook>>>,
    hears_reads: AtomicBool,
    hears_changes: AtomicBool,
    /// Set when the table is closed. The hooks have then been removed, so operations that they
    /// would have checked are rejected.
    is_closed: AtomicBool,
    after_calls: mpsc::Sender<(Arc<Hook>, HookCall)>,
    counts: Arc<Counts>,
    refusals: Arc<Refusals>,
}

impl Table {
    /// Returns the table and the task that calls the `after` hooks.
    pub(super) fn new(means: &Dependencies) -> (Arc<Self>, impl Future<Output = ()> + use<>) {
        let counts = Arc::clone(&means.counts);
        let (after_calls, mut calls) = mpsc::channel(AFTER_CALLS_MAX);
        let table = Arc::new(Self {
            hooks: ArcSwap::default(),
            hears_reads: AtomicBool::default(),
            hears_changes: AtomicBool::default(),
            is_closed: AtomicBool::default(),
            after_calls,
            counts: Arc::clone(&counts),
            refusals: Arc::clone(&means.refusals),
        });
        let after_task = async move {
            while let Some((hook, call)) = calls.recv().await {
                if let Err(error) = hook.call(&call).await {
                    hook.failed(&counts, &error);
                }
            }
        };
        (table, after_task)
    }

    pub(super) fn all(&self) -> Arc<Vec<Arc<Hook>>> {
        self.hooks.load_full()
    }

    /// Replaces the hook called `name` with `hooks`. If `name` ends in `/`, replaces all hooks of
    /// that plugin. Calls must not overlap.
    pub(super) fn replace(&self, name: &str, hooks: Vec<Arc<Hook>>) {
        let goes =
            |hook: &Hook| hook.name == name || (name.ends_with('/') && hook.name.starts_with(name));
        self.replace_where(&|hook| hook.origin().is_none() && goes(hook), hooks);
    }

    pub(super) fn replace_where(&self, goes: &dyn Fn(&Hook) -> bool, mut hooks: Vec<Arc<Hook>>) {
        hooks.extend(self.all().iter().filter(|hook| !goes(hook)).cloned());
        hooks.sort_by(|a, b| (a.rule.order, &a.name).cmp(&(b.rule.order, &b.name)));
        let actions = || hooks.iter().flat_map(|hook| &hook.rule.actions);
        self.hears_reads
            .store(actions().any(|action| is_read(action)), Relaxed);
        self.hears_changes
            .store(actions().any(|action| !is_read(action)), Relaxed);
        self.hooks.store(Arc::new(hooks));
    }

    /// Returns the hooks, unless closing has removed them.
    pub(super) fn in_force(&self) -> Result<Arc<Vec<Arc<Hook>>>> {
        let hooks = self.all();
        match self.is_closed.load(Relaxed) {
            true => Err(Error::unavailable("the zone is closing; retry the request")),
            false => Ok(hooks),
        }
    }

    pub(super) fn close(&self) {
        self.is_closed.store(true, Relaxed);
        self.hooks.store(Arc::default());
    }
}

#[async_trait]
impl Interceptor for Table {
    fn is_listening(&self, for_reads: bool) -> bool {
        match for_reads {
            true => self.hears_reads.load(Relaxed) && IN_A_HOOK.try_with(|()| ()).is_err(),
            false => self.hears_changes.load(Relaxed),
        }
    }

    fn has_a_say(&self, intent: &Intent) -> bool {
        self.hooks
            .load()
            .iter()
            .any(|hook| hook.wants(HookTime::Before, intent))
            || self.is_closed.load(Relaxed)
    }

    async fn before(&self, mut intent: Intent) -> Result<Option<Bytes>> {
        let (hooks, mut rewritten) = (self.in_force()?, None);
        for hook in hooks.iter() {
            if !hook.wants(HookTime::Before, &intent) {
                continue;
            }
            let refusal = match hook.call(&intent.call).await {
                Ok(Verdict::Allow) => continue,
                Ok(Verdict::Rewrite(content)) => {
                    intent.call.size = content.len() as u64;
                    rewritten = Some(content);
                    intent.call.content.clone_from(&rewritten);
                    continue;
                }
                Ok(Verdict::Refuse(reason)) => {
                    let reason = truncated_to(reason.trim(), REASON_BYTES_MAX)
                        .replace(char::is_control, " ");
                    Error::denied(format!("a hook rejected the operation: {reason}"))
                }
                Err(error) => {
                    hook.failed(&self.counts, &error);
                    if hook.rule.on_failure == HookFailure::Allow {
                        continue;
                    }
                    Error::unavailable(
                        "a required hook failed; an administrator can see the cause with \
                         `nexus hooks list`",
                    )
                    .because(error)
                }
            };
            let refusal = refusal
                .with("hook", &hook.name)
                .with("path", &intent.call.path);
            if !is_read(intent.call.action) {
                self.refusals
                    .note(&intent.call.path, || refusal.to_string());
            }
            return Err(refusal);
        }
        if rewritten.is_some() {
            let why = || {
                format!(
                    "a hook tried to rewrite {}, which is not possible in a mount",
                    intent.call.path
                )
            };
            self.refusals.note(&intent.call.path, why);
        }
        Ok(rewritten)
    }

    fn after(&self, mut intent: Intent) {
        intent.call.before = false;
        for hook in self
            .hooks
            .load()
            .iter()
            .filter(|hook| hook.wants(HookTime::After, &intent))
        {
            if self
                .after_calls
                .try_send((Arc::clone(hook), intent.call.clone()))
                .is_err()
            {
                hook.failed(
                    &self.counts,
                    &Error::limit(
                        "calls were dropped because the hook is too slow; use a webhook \
                         if no event may be lost",
                    ),
                );
            }
        }
    }
}

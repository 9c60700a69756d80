//! Converts a zone's retention policies into the limits that one collection applies.

use std::cmp::Reverse;
use std::sync::Arc;

use nexus_api::quoting::literal_glob;
use nexus_kernel::{Result, Revision, Timestamp};

use super::agents::AgentChanges;
use super::inherited::UNKNOWN_TOP;
use super::rows::Row;
use super::thinning::{Calendar, Kept};
use super::{RETENTION_DEFAULT, RetentionPolicy};
use crate::shared::Shared;
use crate::text::pattern::PathPattern;

/// The policies as of a given time, with their ages converted to revisions.
pub(super) struct Plan {
    /// Every unpinned state that ended at or before this revision is deleted, whatever its path.
    pub floor: Revision,
    /// No state that ended after this revision is deleted, because another site may need it.
    pub held_since: Option<Revision>,
    /// The rules, most specific first.
    rules: Vec<Rule>,
    /// What precedes a path of this zone in the patterns.
    top: String,
    former_tops: Vec<String>,
    /// The states up to this revision also keep their [former limits](Self::former_limits).
    pub moved_at: Revision,
}

/// The history that one policy allows to be deleted.
#[derive(Clone, Default)]
pub(super) struct Limits {
    /// States that ended at or before this revision may be deleted.
    ended_until: Option<Revision>,
    /// The number of newest versions to keep.
    versions_max: Option<u64>,
    /// If the policy thins history, every state outside this set may be deleted.
    kept: Option<Arc<Kept>>,
    /// In the limits of one file, the changes by agents that must not shorten its retention.
    pub agents: Option<Arc<AgentChanges>>,
}

impl Limits {
    /// Returns whether a state may be deleted, given the newest version of its file.
    pub(super) fn allow_deleting(&self, row: &Row, newest: u64) -> bool {
        let newer = newest.saturating_sub(row.version);
        self.ended_until.is_some_and(|end| row.end <= end)
            || self.versions_max.is_some_and(|most| most <= newer)
            || self
                .kept
                .as_ref()
                .is_some_and(|kept| !kept.includes(row.since, row.end, newer))
    }

    /// Returns the revision before which all history may be deleted, if there is one.
    fn floor(&self) -> Option<Revision> {
        self.ended_until
            .max(self.kept.as_deref().and_then(Kept::oldest))
    }

    fn keep_everything(&self) -> bool {
        self.ended_until.is_none() && self.versions_max.is_none() && self.kept.is_none()
    }
}

struct Rule {
    pattern: PathPattern,
    limits: Limits,
}

impl Plan {
    pub(super) async fn make(zone: &Shared, now: Timestamp) -> Result<Self> {
        let all = zone.policies_in_force().await?;
        let (former_tops, moved_at) = (all.former_tops.clone(), Revision(all.moved_at));
        let (top, mut policies) = (all.top.clone(), all.into_policies());
        let own_default = literal_glob(&top) + RETENTION_DEFAULT;
        let has_default = policies
            .iter()
            .any(|it| it.pattern == RETENTION_DEFAULT || it.pattern == own_default);
        let mut calendar = Calendar::new(zone, now);
        policies.sort_by_cached_key(|policy| Reverse(specificity(policy)));
        let mut rules = Vec::with_capacity(policies.len());
        for policy in policies {
            let mut limits = Limits {
                versions_max: policy.limits.max_versions,
                ..Limits::default()
            };
            if let Some(age) = policy.limits.max_age {
                limits.ended_until = Some(zone.revision_before(now, age).await?);
            }
            if !policy.keep.is_empty() {
                limits.kept = Some(Arc::new(calendar.kept_by(policy.keep).await?));
            }
            rules.push(Rule {
                pattern: PathPattern::new(&policy.pattern, "/")?,
                limits,
            });
        }
        calendar.finish();
        // Without a default policy, the paths that match no policy keep everything.
        let floors = rules.iter().map(|rule| rule.limits.floor());
        let allowed = floors.min().flatten().filter(|_| has_default);
        let held_since = zone.held_since().await?;
        let allowed = allowed.min(held_since.or(allowed));
        let floor = zone.floor.get().max(allowed.unwrap_or_default());
        Ok(Self {
            floor,
            held_since,
            rules,
            top,
            former_tops,
            moved_at,
        })
    }

    /// Returns whether the plan allows nothing to be deleted.
    pub(super) fn is_idle(&self) -> bool {
        self.floor == Revision::ZERO && !self.has_rules()
    }

    /// Returns whether any rule has limits, so that paths have to be resolved.
    pub(super) fn has_rules(&self) -> bool {
        self.rules.iter().any(|rule| !rule.limits.keep_everything())
    }

    /// Returns the limits for a path, which apply in addition to the floor.
    pub(super) fn limits(&self, path: &str) -> Limits {
        self.limits_below(&self.top, path)
    }

    /// Returns the limits for a path at each place from which an agent moved this subzone.
    pub(super) fn former_limits(&self, path: &str) -> Vec<Limits> {
        let limits = self.former_tops.iter().map(|top| match top.as_str() {
            UNKNOWN_TOP => Limits::default(),
            top => self.limits_below(top, path),
        });
        limits.collect()
    }

    fn limits_below(&self, top: &str, path: &str) -> Limits {
        let path = [top, path].concat();
        let rule = self.rules.iter().find(|rule| rule.pattern.matches(&path));
        rule.map(|rule| rule.limits.clone()).unwrap_or_default()
    }
}

/// Returns the sort key of a policy. The policy with the greater key takes precedence.
fn specificity(policy: &RetentionPolicy) -> (bool, usize, usize, Reverse<String>) {
    let text = policy.pattern.clone();
    let Ok(pattern) = PathPattern::new(&text, "/") else {
        // Unreachable, because the pattern was validated when the policy was set.
        return (false, 0, 0, Reverse(text));
    };
    let fixed = crate::path::names(&pattern.base_dir()).count();
    (
        pattern.literal().is_some(),
        fixed,
        text.len(),
        Reverse(text),
    )
}

//! Converts a zone's retention policies into the limits that one collection applies.

use std::cmp::Reverse;

use nexus_kernel::{Result, Revision, Timestamp};

use super::{RETENTION_DEFAULT, RetentionPolicy};
use crate::pattern::PathPattern;
use crate::shared::Shared;

/// The policies as of a given time, with their ages converted to revisions.
pub(super) struct Plan {
    /// Every unpinned state that ended at or before this revision is deleted, whatever its path.
    pub floor: Revision,
    /// The rules, most specific first.
    rules: Vec<Rule>,
}

/// The history that one policy allows to be deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Limits {
    /// States that ended at or before this revision may be deleted.
    pub ended_until: Option<Revision>,
    /// The number of newest versions to keep.
    pub versions_max: Option<u64>,
}

struct Rule {
    pattern: PathPattern,
    limits: Limits,
}

impl Plan {
    pub(super) async fn make(zone: &Shared, now: Timestamp) -> Result<Self> {
        let mut policies = zone.policies().await?;
        let reach = reach(&policies);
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
            rules.push(Rule {
                pattern: PathPattern::new(&policy.pattern, "/")?,
                limits,
            });
        }
        let mut floor = zone.floor.get();
        if let Some(age) = reach {
            floor = floor.max(zone.revision_before(now, age).await?);
        }
        Ok(Self { floor, rules })
    }

    /// Returns whether the plan allows nothing to be deleted.
    pub(super) fn is_idle(&self) -> bool {
        self.floor == Revision::ZERO && !self.has_rules()
    }

    /// Returns whether any rule has limits, so that paths have to be resolved.
    pub(super) fn has_rules(&self) -> bool {
        let limited = |rule: &Rule| rule.limits != Limits::default();
        self.rules.iter().any(limited)
    }

    /// Returns the limits for a path, which apply in addition to the floor.
    pub(super) fn limits(&self, path: &str) -> Limits {
        let rule = self.rules.iter().find(|rule| rule.pattern.matches(path));
        rule.map(|rule| rule.limits).unwrap_or_default()
    }
}

/// Returns the age beyond which every policy allows all history to be deleted. There is no such age
/// without a default policy, because paths that match no policy keep everything.
fn reach(policies: &[RetentionPolicy]) -> Option<std::time::Duration> {
    let is_default = |policy: &RetentionPolicy| policy.pattern == RETENTION_DEFAULT;
    policies.iter().find(|policy| is_default(policy))?;
    let ages = policies.iter().map(|policy| policy.limits.max_age);
    ages.collect::<Option<Vec<_>>>()?.into_iter().max()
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

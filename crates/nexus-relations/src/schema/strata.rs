//! Checks that a schema is stratified, meaning that no permission depends on its own exclusion. For
//! example, `allowed = user - blocked` with `blocked = allowed` has no solution.

use nexus_kernel::Result;

use super::rules::{Rule, RuleBody, RuleId, SubjectForm};
use super::written::error_at;

pub(super) fn check(source: &str, rules: &[Rule]) -> Result<()> {
    let components = components(rules);
    for (rule, component) in rules.iter().zip(&components) {
        if let RuleBody::Exclusion(_, what) = rule.how
            && components[what.index()] == *component
        {
            let message =
                "the excluded set depends on the permission that excludes it; remove the cycle";
            return Err(error_at(source, rule.at, message));
        }
    }
    Ok(())
}

/// Returns the rules that a rule directly depends on, on any object.
pub(super) fn parts(rules: &[Rule], id: RuleId) -> Vec<RuleId> {
    match &rules[id.index()].how {
        RuleBody::Union(union) => {
            let targets = union.arrows.iter().flat_map(|arrow| &arrow.targets);
            let mut parts: Vec<RuleId> = targets.map(|(_, target)| *target).collect();
            parts.extend(&union.others);
            let allowed = union
                .direct
                .iter()
                .flat_map(|direct| &rules[direct.index()].allowed);
            parts.extend(allowed.filter_map(|allowed| match allowed.who {
                SubjectForm::HoldersOf(rule) => Some(rule),
                SubjectForm::One | SubjectForm::Everyone => None,
            }));
            parts
        }
        RuleBody::Intersection(parts) => parts.clone(),
        RuleBody::Exclusion(from, what) => vec![*from, *what],
        RuleBody::Each(arrow) => arrow.targets.iter().map(|(_, target)| *target).collect(),
    }
}

/// Returns the strongly connected component of each rule, so that mutually dependent rules get the
/// same number. This is Tarjan's algorithm with an explicit stack, because a schema may be deep.
fn components(rules: &[Rule]) -> Vec<usize> {
    const NEW: usize = usize::MAX;
    let parts: Vec<Vec<RuleId>> = (0..)
        .map(RuleId)
        .take(rules.len())
        .map(|id| parts(rules, id))
        .collect();
    let mut seen = vec![NEW; rules.len()];
    let mut low = vec![NEW; rules.len()];
    let mut component = vec![NEW; rules.len()];
    let (mut open, mut count) = (Vec::new(), 0);
    for start in 0..rules.len() {
        let mut path = if seen[start] == NEW {
            vec![(start, 0)]
        } else {
            Vec::new()
        };
        while let Some((rule, next)) = path.pop() {
            if next == 0 {
                (seen[rule], low[rule]) = (count, count);
                count += 1;
                open.push(rule);
            }
            if let Some(part) = parts[rule].get(next).map(|part| part.index()) {
                path.push((rule, next + 1));
                if seen[part] == NEW {
                    path.push((part, 0));
                } else if component[part] == NEW {
                    low[rule] = low[rule].min(seen[part]);
                }
                continue;
            }
            if let Some((above, _)) = path.last() {
                low[*above] = low[*above].min(low[rule]);
            }
            while low[rule] == seen[rule] && component[rule] == NEW {
                let member = open.pop().expect("the rule itself is still open");
                component[member] = rule;
            }
        }
    }
    component
}

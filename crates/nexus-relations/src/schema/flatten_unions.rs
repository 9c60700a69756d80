//! Flattens nested unions in a compiled schema, so that a check visits each object once.

use super::rules::{Arrow, Rule, RuleBody, RuleId, Union};

pub(super) fn unions(rules: &mut [Rule]) {
    let ids =
        (0..rules.len()).map(|id| RuleId(u16::try_from(id).expect("rules are numbered by u16")));
    let dissolved: Vec<Option<Union>> = ids.map(|id| dissolved(rules, id)).collect();
    for (rule, union) in rules.iter_mut().zip(dissolved) {
        if let Some(union) = union {
            rule.how = RuleBody::Union(union);
        }
    }
    for id in 0..rules.len() {
        if let RuleBody::Union(union) = &rules[id].how {
            let needed = needed_arrows(rules, &union.arrows);
            if let RuleBody::Union(union) = &mut rules[id].how {
                union.arrows = needed;
            }
        }
    }
}

fn dissolved(rules: &[Rule], id: RuleId) -> Option<Union> {
    let RuleBody::Union(_) = &rules[id.index()].how else {
        return None;
    };
    let mut whole = Union::default();
    let mut named = vec![id];
    while let Some(id) = named.pop() {
        match &rules[id.index()].how {
            RuleBody::Union(part) if !whole.includes.contains(&id) => {
                whole.includes.push(id);
                whole.itself |= part.itself;
                add_new(&mut whole.direct, &part.direct);
                add_new(&mut whole.arrows, &part.arrows);
                named.extend(&part.others);
            }
            RuleBody::Union(_) => {}
            _ => add_new(&mut whole.others, &[id]),
        }
    }
    whole.direct.sort_unstable();
    Some(whole)
}

fn add_new<T: Clone + PartialEq>(all: &mut Vec<T>, more: &[T]) {
    for one in more {
        if !all.contains(one) {
            all.push(one.clone());
        }
    }
}

/// Removes arrows that another arrow subsumes. In `parent->edit + parent->view`, where every editor
/// may view, following both arrows would double the work at each level.
fn needed_arrows(rules: &[Rule], arrows: &[Arrow]) -> Vec<Arrow> {
    let mut needed = arrows.to_vec();
    let mut at = 0;
    while at < needed.len() {
        let arrow = &needed[at];
        let is_covered = |other: &Arrow| other != arrow && covers(rules, other, arrow);
        if needed.iter().any(is_covered) {
            needed.remove(at);
        } else {
            at += 1;
        }
    }
    needed
}

fn covers(rules: &[Rule], wide: &Arrow, narrow: &Arrow) -> bool {
    let gives = |wide: RuleId, narrow| match &rules[wide.index()].how {
        RuleBody::Union(union) => union.includes.contains(&narrow),
        _ => wide == narrow,
    };
    let mut targets = narrow.targets.iter();
    wide.over == narrow.over
        && targets.all(|(kind, narrow)| wide.target(*kind).is_some_and(|wide| gives(wide, *narrow)))
}

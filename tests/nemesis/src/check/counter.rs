//! Checks the counter that clients read, increment and write back while they hold a lease.

use std::collections::{BTreeSet, HashMap};

use super::{Rule, Violation};
use crate::history::{COUNTER, Call, History};

pub(super) fn check(history: &History) -> Vec<Violation> {
    let (mut grants, mut tokens) = (BTreeSet::new(), HashMap::new());
    for operation in &history.operations {
        match operation.call {
            Call::Lock => grants.extend(operation.revision()),
            Call::Add { token, value } => drop(tokens.insert(value, token)),
            _ => {}
        }
    }
    let (mut found, mut count) = (Vec::new(), 0);
    for version in history.stored.get(&COUNTER).into_iter().flatten() {
        if version.value.count != count + 1 {
            let evidence = format!("the counter was {count}, and then {version:?}");
            found.push(Violation::new(Rule::LostUpdate, evidence));
        }
        count = version.value.count;
        // A fencing token is the revision at which its lease was granted.
        if let Some(token) = tokens.get(&version.value)
            && let Some(later) = grants.range(token + 1..).next()
            && *later < version.revision
        {
            let evidence = format!("{version:?} under lease {token}, after lease {later}");
            found.push(Violation::new(Rule::FenceIgnored, evidence));
        }
    }
    found
}

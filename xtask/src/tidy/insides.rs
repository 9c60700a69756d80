//! Checks that a feature module of `nexus-fs` is used only through its top-level file, so that its
//! submodules can change without affecting other features. Only the modules that assemble the
//! features may import their submodules.

use super::modules::{Module, graphs};
use super::{Finding, Tree};

/// The crate whose modules are features.
const FEATURES: &str = "crates/nexus-fs";
/// The top-level modules that only group features.
const SUBJECTS: [&str; 7] = [
    "cleanup",
    "coordination",
    "files",
    "history",
    "mounts",
    "services",
    "text",
];
/// The modules that assemble the features.
const TOGETHER: [&str; 2] = ["shared", "zone"];

pub(super) fn findings(tree: &Tree) -> Vec<Finding> {
    let graphs = graphs(tree);
    let graph = graphs.get(FEATURES).into_iter().flatten();
    let imports = graph.flat_map(|(from, targets)| targets.iter().map(move |to| (from, to)));
    let inside = imports.filter(|(from, to)| is_inside_another(from, to));
    inside.map(|(from, to)| finding(from, to)).collect()
}

fn feature_of(module: &Module) -> &[String] {
    let is_grouped = module
        .first()
        .is_some_and(|it| SUBJECTS.contains(&it.as_str()));
    &module[..module.len().min(1 + usize::from(is_grouped))]
}

fn is_inside_another(from: &Module, to: &Module) -> bool {
    let user = from.first().map_or("", String::as_str);
    let feature = feature_of(to);
    feature != to && !from.starts_with(feature) && !TOGETHER.contains(&user)
}

fn finding(from: &Module, to: &Module) -> Finding {
    let path = format!("{FEATURES}/src/{}.rs", from.join("/"));
    let message = format!(
        "this file imports {}, a submodule of another feature; export what it needs from \
         {}.rs instead",
        to.join("/"),
        feature_of(to).join("/")
    );
    Finding::in_file(&path, message)
}

#[cfg(test)]
mod tests {
    use super::super::tests::file;
    use super::*;

    /// Any module may import from a feature's top-level file. Only the feature itself and the
    /// modules that assemble the features may import its submodules.
    #[test]
    fn only_what_puts_features_together_imports_a_part_of_one() {
        for (user, import, found) in [
            ("undo", "crate::coordination::locks::Lock", 0),
            (
                "coordination/tasks",
                "crate::coordination::locks::queue::Queue",
                1,
            ),
            ("zone", "crate::coordination::locks::queue::Queue", 0),
            (
                "coordination/locks/lease",
                "crate::coordination::locks::queue::Queue",
                0,
            ),
        ] {
            let files = vec![
                file("crates/nexus-fs/src/coordination/locks.rs", "mod queue;"),
                file("crates/nexus-fs/src/coordination/locks/queue.rs", ""),
                file(
                    &format!("crates/nexus-fs/src/{user}.rs"),
                    &format!("use {import};"),
                ),
            ];
            assert_eq!(findings(&Tree { files }).len(), found, "{user} {import}");
        }
    }
}

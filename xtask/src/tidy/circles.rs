//! Limits the size of import cycles. Modules in a cycle can only be understood, changed and moved
//! together. An import from a file's own parent module does not count, because the two form one
//! module.

use std::collections::BTreeMap;

use super::modules::{Graph, Module, graphs};
use super::{Finding, Tree};

/// The maximum number of files in an import cycle.
const CIRCLE_MAX: usize = 5;

/// Returns one finding for each cycle that is too large.
pub(super) fn findings(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, graph) in graphs(tree) {
        let circles = circles(&graph).into_iter();
        let large = circles.filter(|circle| circle.len() > CIRCLE_MAX);
        findings.extend(large.map(|circle| finding(name, &circle)));
    }
    findings
}

fn finding(package: &str, circle: &[&Module]) -> Finding {
    let names: Vec<String> = circle.iter().map(|module| module.join("/")).collect();
    let message = format!(
        "{} modules form an import cycle, and the limit is {CIRCLE_MAX}; move what they \
         share into a module that imports none of them ({})",
        circle.len(),
        names.join(", ")
    );
    Finding::in_file(&format!("{package}/src"), message)
}

/// Returns the strongly connected components that have more than one module (Tarjan, 1972).
fn circles(graph: &Graph) -> Vec<Vec<&Module>> {
    let mut search = Search {
        graph,
        seen: BTreeMap::new(),
        stack: Vec::new(),
        circles: Vec::new(),
    };
    for module in graph.keys() {
        if !search.seen.contains_key(module) {
            search.visit(module);
        }
    }
    search.circles
}

struct Search<'g> {
    graph: &'g Graph,
    /// The order in which each module was first visited.
    seen: BTreeMap<&'g Module, usize>,
    stack: Vec<&'g Module>,
    circles: Vec<Vec<&'g Module>>,
}

impl<'g> Search<'g> {
    fn visit(&mut self, module: &'g Module) -> usize {
        let number = self.seen.len();
        self.seen.insert(module, number);
        self.stack.push(module);
        let mut earliest = number;
        for next in &self.graph[module] {
            let Some((next, _)) = self.graph.get_key_value(next) else {
                continue;
            };
            let reached = match self.seen.get(next) {
                None => self.visit(next),
                Some(number) if self.stack.contains(&next) => *number,
                Some(_) => continue,
            };
            earliest = earliest.min(reached);
        }
        if earliest == number {
            let start = self.stack.iter().position(|one| *one == module);
            let circle = self
                .stack
                .split_off(start.expect("the module was pushed onto the stack above"));
            if circle.len() > 1 {
                self.circles.push(circle);
            }
        }
        earliest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::SourceFile;
    use crate::tidy::modules::graph;

    fn tree(files: &[(&str, &str)]) -> Tree {
        let files = files.iter().map(|(path, text)| SourceFile {
            path: (*path).to_owned(),
            text: (*text).to_owned(),
        });
        Tree {
            files: files.collect(),
        }
    }

    fn ring(length: usize) -> Vec<(String, String)> {
        (0..length)
            .map(|n| {
                let next = (n + 1) % length;
                (
                    format!("a/src/m{n}.rs"),
                    format!("use crate::m{next}::Thing;"),
                )
            })
            .collect()
    }

    /// An import cycle may have five files, but not six.
    #[test]
    fn a_circle_of_six_files_is_found_and_one_of_five_is_not() {
        for (length, found) in [(5, 0), (6, 1)] {
            let ring = ring(length);
            let files: Vec<_> = ring.iter().map(|(p, t)| (&**p, &**t)).collect();
            assert_eq!(findings(&tree(&files)).len(), found, "{length}");
        }
    }

    #[test]
    fn imports_in_groups_by_super_and_in_place_count() {
        let files = [
            ("a/src/lib.rs", "mod one; mod two;"),
            ("a/src/one.rs", "mod part; use crate::{two::{self, Two}};"),
            ("a/src/one/part.rs", "use super::super::two::Two;"),
            ("a/src/two.rs", "fn f() { crate::one::part::g() }"),
        ];
        let files = tree(&files);
        let all: Vec<&SourceFile> = files.files.iter().collect();
        let graph = graph(&all);
        let found = circles(&graph);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].len(), 2, "{found:?}");
    }

    /// A file may import from its parent module.
    #[test]
    fn a_part_of_a_module_may_use_its_module() {
        let files = [
            ("a/src/one.rs", "mod part; pub use part::Part;"),
            ("a/src/one/part.rs", "use super::One;"),
        ];
        let files = tree(&files);
        let all: Vec<&SourceFile> = files.files.iter().collect();
        assert!(circles(&graph(&all)).is_empty());
    }
}

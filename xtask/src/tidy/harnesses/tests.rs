use super::super::tests::{file, messages};
use super::*;
use crate::workspace::fixtures::{package, target};

const TEST: &str = "#[tokio::test]\nasync fn works() {}";
const DOCTEST: &str = "/// ```\n/// f();\n/// ```\nfn f() {}";

fn found(kind: &str, (test, doctest): (bool, bool), module: &str) -> String {
    let mut target = target(kind, "a", "src/root.rs");
    (target.test, target.doctest) = (test, doctest);
    let files = vec![file("src/root.rs", "mod b;"), file("src/b.rs", module)];
    messages(&findings(&package("a", vec![target]), &Tree { files }))
}

#[test]
fn a_test_that_would_not_run_is_found() {
    for kind in ["lib", "bin", "example"] {
        assert!(found(kind, (false, false), TEST).contains("the test `b::works` never runs"));
        assert_eq!(found(kind, (true, false), TEST), "");
    }
}

#[test]
fn a_doctest_that_would_not_run_is_found() {
    assert!(found("lib", (false, false), DOCTEST).contains("a doctest in src/b.rs never runs"));
    assert_eq!(found("lib", (false, true), DOCTEST), "");
}

#[test]
fn an_empty_harness_or_doctest_run_of_a_library_is_found() {
    assert!(found("lib", (true, false), "").contains("set `test = false`"));
    assert!(found("lib", (false, true), "").contains("set `doctest = false`"));
    assert_eq!(found("lib", (false, false), ""), "");
}

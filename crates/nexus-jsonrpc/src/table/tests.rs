//! Tests the consistency of the table of JSON-RPC methods.

use super::*;

#[test]
fn the_table_is_in_order_so_that_every_method_is_found() {
    assert!(METHODS.is_sorted_by(|a, b| a.name < b.name));
    for method in METHODS {
        assert_eq!(find(method.name).map(|found| found.name), Some(method.name));
    }
    assert!(find("workspace_snapshots").is_none());
}

/// A method whose parameters are not a struct would bypass the check for unknown parameter names.
#[test]
fn only_the_methods_that_refuse_every_call_declare_no_parameters() {
    let undeclared = METHODS.iter().filter(|it| (it.parameters)().is_none());
    assert_eq!(
        undeclared.map(|method| method.name).collect::<Vec<_>>(),
        [
            "sandbox_connect",
            "sandbox_disconnect",
            "skills_create_from_file"
        ]
    );
}

#[test]
fn a_limited_parameter_belongs_to_a_method_that_does_not_read_it() {
    for parameter in crate::limited::ALL {
        for name in parameter.methods {
            let fields = (find(name).expect(name).parameters)().expect(name);
            assert!(!fields.contains(&parameter.name), "{name}");
        }
    }
    assert!(SINGLE_COMMITS.iter().all(|name| find(name).is_some()));
}

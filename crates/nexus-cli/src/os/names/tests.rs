//! Tests of the names that each system refuses.

use super::*;

/// Returns the first path of a listing that the system refuses.
fn first_refused<'a>(system: System, paths: &[&'a str]) -> Option<&'a str> {
    let levels = Vec::new();
    let mut names = LocalNames { system, levels };
    paths.iter().copied().find(|it| names.admit(it).is_err())
}

#[test]
fn windows_refuses_names_that_it_forbids_or_that_lead_elsewhere() {
    let names = r"..\up C:file a:stream \top a? a* a|b <a> dot. .. nul NUL.tar.gz com1 LPT².txt conin$ GIT~1 longna~2.txt d/aux";
    for name in names.split(' ').chain(["space ", "con .txt", "a\nb", "\""]) {
        assert_eq!(first_refused(System::Windows, &[name]), Some(name));
        assert_eq!(first_refused(System::Linux, &[name]), None);
    }
    let ordinary = [
        ".git",
        "a b",
        "null",
        "com10",
        "com",
        "a~",
        "notes~1.html",
        "ü",
    ];
    assert_eq!(first_refused(System::Windows, &ordinary), None);
}

#[test]
fn names_collide_only_within_one_directory() {
    for system in [System::MacOs, System::Windows] {
        assert_eq!(first_refused(system, &["a", "a/X", "b", "b/x", "x"]), None);
        assert_eq!(first_refused(system, &["A", "A/x", "a"]), Some("a"));
        assert_eq!(first_refused(system, &["d", "d/É", "d/é"]), Some("d/é"));
    }
    for pair in [["e\u{301}", "é"], ["ss", "ß"]] {
        assert_eq!(first_refused(System::MacOs, &pair), Some(pair[1]));
        assert_eq!(first_refused(System::Windows, &pair), None);
    }
    assert_eq!(first_refused(System::Linux, &["A", "a"]), None);
}

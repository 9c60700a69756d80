//! Tests the parsing of points in history on the command line.

use super::*;

const NOW: Timestamp = Timestamp(1_700_000_000_000_000_000);

/// An age such as `10m ago` is resolved by the node's clock, not by the client's.
#[test]
fn an_age_is_left_to_the_node() {
    for (text, age) in [
        ("3s ago", "3s"),
        ("10m ago", "600s"),
        ("2 days ago", "172800s"),
        ("1h 30m ago", "5400s"),
        ("1900ms ago", "1s"),
    ] {
        assert_eq!(at(text, NOW).unwrap(), At::from(age), "{text}");
        assert_eq!(since(text, NOW).unwrap(), At::from(age), "{text}");
    }
    assert!(at("yesterday ago", NOW).is_err());
}

/// A displayed time is rounded down to the second. A change shown with that time must be visible at
/// that time, and must also be included in the changes since that time.
#[test]
fn a_time_to_the_second_names_all_of_that_second() {
    let shown = "2023-11-14 22:13:20Z";
    assert_eq!(
        at(shown, NOW).unwrap(),
        At::from("2023-11-14T22:13:20.999999999Z")
    );
    assert_eq!(
        since(shown, NOW).unwrap(),
        At::from("2023-11-14T22:13:19.999999999Z")
    );
    assert_eq!(moment(shown, NOW).unwrap(), NOW);
    let exact = "2023-11-14T22:13:20Z";
    assert_eq!(at(exact, NOW).unwrap(), At::from(exact));
}

#[test]
fn other_points_are_left_to_the_node() {
    for text in [
        "latest",
        "42",
        "r42",
        ">=42",
        "2026-01-31T12:00:00Z",
        "nonsense",
        "yesterday",
    ] {
        assert_eq!(at(text, NOW).unwrap(), At::from(text));
    }
}

#[test]
fn a_side_of_a_diff_is_a_version_or_a_point() {
    assert_eq!(version_at("v3", NOW).unwrap(), VersionAt::Version(3));
    assert_eq!(
        version_at("42", NOW).unwrap(),
        VersionAt::At(At::from("42"))
    );
}

#[test]
fn numbers_may_have_their_letter() {
    assert_eq!(version("3"), Ok(3));
    assert_eq!(version("v3"), Ok(3));
    assert!(version("r3").is_err());
    assert_eq!(revision("r42"), Ok(Revision(42)));
    assert!(revision("-1").is_err());
}

#[test]
fn an_expiry_is_a_time_or_a_length_of_time() {
    assert_eq!(
        moment("1d", NOW).unwrap(),
        NOW.plus_nanos(86_400_000_000_000)
    );
    assert_eq!(moment("2023-11-14T22:13:20Z", NOW).unwrap(), NOW);
    for wrong in ["", "soon", "-1d", "1 month"] {
        assert!(moment(wrong, NOW).is_err(), "{wrong}");
    }
}

//! Tests the parsing and display of dates and times.

use super::*;

/// 2026-12-22 20:15:03.7 in Berlin.
const NOW: Timestamp = Timestamp(1_797_966_903_700_000_000);

/// Returns Berlin's time zone from a POSIX rule, so that no time zone database is needed.
fn berlin() -> TimeZone {
    TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("these are rules")
}

fn read(text: &str, of: Nearest) -> Option<String> {
    let written = ParsedTime::read(text, NOW, &berlin(), of)?;
    Some(shown(written.begin()?, berlin()))
}

/// The offset, the date and the seconds are optional. A time without an offset is in the local time
/// zone.
#[test]
fn people_write_times_in_many_ways() {
    for (text, time) in [
        ("2026-12-22 19:15:03+01:00", "2026-12-22 19:15:03+01:00"),
        ("2026-12-22 18:15:03Z", "2026-12-22 19:15:03+01:00"),
        ("2026-12-22 18:15 UTC", "2026-12-22 19:15:00+01:00"),
        ("2026-12-22 13:15 -0500", "2026-12-22 19:15:00+01:00"),
        ("2026-12-22T13:15-05", "2026-12-22 19:15:00+01:00"),
        ("2026-12-22 19:15", "2026-12-22 19:15:00+01:00"),
        ("2026-07-01 19:15", "2026-07-01 19:15:00+02:00"),
        ("2026-12-22", "2026-12-22 00:00:00+01:00"),
        ("20:15", "2026-12-22 20:15:00+01:00"),
        ("20:16", "2026-12-21 20:16:00+01:00"),
        ("19:15Z", "2026-12-22 20:15:00+01:00"),
        ("yesterday 20:15", "2026-12-21 20:15:00+01:00"),
        ("today 09:00", "2026-12-22 09:00:00+01:00"),
    ] {
        assert_eq!(read(text, Nearest::Past).as_deref(), Some(time), "{text}");
    }
    let next = read("20:15", Nearest::Future);
    assert_eq!(next.as_deref(), Some("2026-12-23 20:15:00+01:00"));
}

#[test]
fn what_is_no_time_is_left_to_others() {
    for text in [
        "",
        "42",
        "20261222",
        "r42",
        "r42^",
        "op:42",
        "yesterday",
        "latest",
        "2h",
        "monday",
        "before-20:15",
        "2026-13-01",
        "25:00",
        "12:00+5",
        "UTC",
        "Z",
    ] {
        assert_eq!(read(text, Nearest::Past), None, "{text}");
    }
}

/// A time that is shown names a state with all that happened in that second.
#[test]
fn a_time_that_is_shown_can_be_typed_back() {
    for zone in [TimeZone::UTC, berlin()] {
        let text = shown(NOW, zone);
        let written = ParsedTime::read(&text, NOW, &berlin(), Nearest::Past).expect("it is a time");
        assert!(written.has_offset);
        assert!(
            written.begin() <= Some(NOW) && written.end() >= Some(NOW),
            "{text}"
        );
    }
    assert_eq!(shown(NOW, TimeZone::UTC), "2026-12-22 19:15:03Z");
    let whole = exact(NOW, berlin());
    assert_eq!(whole, "2026-12-22T20:15:03.7+01:00");
    let exact = ParsedTime::read("19:15:03.25Z", NOW, &berlin(), Nearest::Past);
    let exact = exact.expect("it is a time");
    assert_eq!(exact.begin(), exact.end());
}

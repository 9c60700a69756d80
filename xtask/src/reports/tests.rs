use super::*;

#[test]
fn the_units_of_a_crate_are_added_up() {
    let page = r#"<script>const UNIT_DATA = [
        {"name": "a", "target": "", "duration": 1.5},
        {"name": "fresh", "target": "", "duration": 0.0},
        {"name": "a", "target": " lib (test)", "duration": 2.0}
    ]; const CONCURRENCY_DATA = [];</script>"#;
    assert_eq!(crates(page), Some(Times::from([("a".to_owned(), 3.5)])));
    assert_eq!(crates("<html>"), None);
}

#[test]
fn a_test_is_named_with_its_program() {
    let junit = r#"<testsuite name="fs" time="9.0">
        <testcase name="a::b" classname="fs" timestamp="2026" time="0.250"></testcase>"#;
    let mut reports = Reports::default();
    reports.add_junit("core", junit).unwrap();
    assert_eq!(
        reports.tests,
        Times::from([("fs a::b (core)".to_owned(), 0.25)])
    );
    assert!(reports.take_skips().is_empty());
}

#[test]
fn a_test_that_skips_itself_is_reported_with_its_reason() {
    let junit =
        "<testcase name=\"a\" classname=\"fs\" time=\"0\"><system-out>\nskipped: it&apos;s old\n";
    let mut reports = Reports::default();
    reports.add_junit("core", junit).unwrap();
    assert_eq!(reports.take_skips()["it's old"], ["fs a"]);
}

#[test]
fn the_ten_slowest_are_listed_slowest_first() {
    let times = (1..=12).map(|n| (format!("t{n}"), f64::from(n))).collect();
    let table = ten_slowest("tests", times);
    let lines: Vec<_> = table.lines().collect();
    assert_eq!(lines[0], "slowest tests (12 took 78 s in all):");
    assert_eq!((lines[1], lines[10]), ("   12.0 s  t12", "    3.0 s  t3"));
    assert_eq!(lines.len(), 11);
}

//! Runs the tests of the file operations again on a real node, where every request crosses a mount.

use nexus_tests::places::Place;

const SUITES: [&str; 9] = [
    "conditions::",
    "grpc::",
    "inodes::",
    "json_rpc_files::",
    "mcp::",
    "points::",
    "rest::",
    "rest_content::",
    "uploads::",
];

/// The tests in those suites that use more than a guest gets.
const NOT_FOR_GUESTS: &[&str] = &["forwarded::"];

fn rerun(place: Place) {
    let skips = NOT_FOR_GUESTS.iter().flat_map(|test| ["--skip", test]);
    place.rerun(&SUITES.into_iter().chain(skips).collect::<Vec<_>>());
}

#[test]
fn the_suites_pass_below_a_local_mount() {
    rerun(Place::LocalMount);
}

#[test]
fn the_suites_pass_below_a_remote_mount() {
    rerun(Place::RemoteMount);
}

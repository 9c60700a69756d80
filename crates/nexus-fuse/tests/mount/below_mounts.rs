//! Runs the tests of system calls again, below a local and a remote zone mount.

use nexus_tests::places::Place;
use nexus_tests::widened;

/// The groups of tests that use only system calls. The other groups test how a mount starts, or
/// replace the stores or the options of the mount.
const SUITES: [&str; 8] = [
    "allocate::",
    "attributes::",
    "files::",
    "listing::",
    "locks::a_program_that_waits",
    "names::",
    "replaced::",
    "xattrs::",
];

/// The tests in those groups that open the zone themselves or need the root of the FUSE mount.
const IN_PROCESS: [&str; 11] = [
    "a_read_only_mount_refuses",
    "an_overwritten_file",
    "what_was_synced",
    "a_new_file_is_not_cut",
    "a_directory_is_listed_with_itself",
    "nothing_is_missed",
    "replaced_past_the_mount",
    "attributes_are_the_metadata",
    "the_versions_of_a_file",
    "keys_that_name_facts",
    "versions_of_the_past",
];

/// Tests that make hundreds of durable changes. Only `cargo xtask wide` runs them again.
const SLOW: [&str; 4] = [
    "replaced::",
    "many_threads_write",
    "a_reader_goes_back",
    "names_are_found_while",
];

fn rerun(place: Place) {
    let slow = SLOW.iter().filter(|_| widened(1) == 1);
    let skips = IN_PROCESS.iter().chain(slow);
    let skips = skips.flat_map(|test| ["--skip", test]);
    place.rerun(&SUITES.into_iter().chain(skips).collect::<Vec<_>>());
}

#[test]
fn system_calls_work_below_a_local_mount() {
    rerun(Place::LocalMount);
}

#[test]
fn system_calls_work_below_a_remote_mount() {
    rerun(Place::RemoteMount);
    if widened(1) > 1 {
        rerun(Place::MemberMount);
    }
}

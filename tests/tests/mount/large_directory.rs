//! Checks that a mount can list, search by name and remove a directory with thousands of entries,
//! and that a listing contains each name exactly once.

use std::collections::HashSet;
use std::fs;

use nexus_tests::{Home, run, sh};

const ENTRIES: usize = 5_000;

#[test]
fn a_large_directory_is_listed_whole() {
    let (home, count) = (Home::new(), nexus_tests::widened(ENTRIES));
    let mounted = home.mount();
    let directory = mounted.path("many");
    fs::create_dir(&directory).expect("it is free");
    for n in 0..count {
        let file = fs::File::create(directory.join(format!("entry-{n}")));
        file.expect("it is free");
    }
    let listed = || {
        let entries = fs::read_dir(&directory).expect("it is there");
        let names = entries.map(|entry| entry.expect("it is there").file_name());
        names.collect::<Vec<_>>()
    };
    let names = listed();
    assert_eq!(names.len(), count);
    assert_eq!(names.iter().collect::<HashSet<_>>().len(), count);
    assert_eq!(
        sh(&directory, "find . -type f | wc -l").trim(),
        count.to_string()
    );
    mounted.unmount();

    // Mount again, so that the caches of the node and the kernel are empty.
    let mounted = home.mount();
    assert_eq!(listed(), names);
    let metadata = fs::metadata(directory.join("entry-1234"));
    assert_eq!(metadata.expect("it is there").len(), 0);
    run(std::process::Command::new("rm").arg("-r").arg(&directory));
    assert!(!directory.exists());
    mounted.unmount();
}

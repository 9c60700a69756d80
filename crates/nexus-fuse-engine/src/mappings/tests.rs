//! Tests the detection of shared writable memory mappings of a file.

use nexus_types::Ino;

use super::maps_to_write;

#[test]
fn a_file_that_a_program_shares_to_write_is_found() {
    let line = |rights: &str, ino: u64| {
        format!("7f1c0a000000-7f1c0a001000 {rights} 00000000 00:3a {ino}    /a b")
    };
    assert!(maps_to_write(&line("rw-s", 42), Ino(42)));
    for other in [line("r--s", 42), line("rw-p", 42), line("rw-s", 43)] {
        assert!(!maps_to_write(&other, Ino(42)), "{other}");
    }
    assert!(!maps_to_write("", Ino(0)));
}

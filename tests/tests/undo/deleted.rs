//! Checks who can find and restore the files that were deleted or replaced.

use nexus_tests::Home;

use super::team::{Team, column, ok, paste_redo};

#[test]
fn deleted_files_are_listed_and_restored_also_where_the_name_is_reused() {
    let home = Home::new();
    let node = home.start();
    let Team { coder, ann, .. } = Team::of(&node);
    let http = node.http();
    for path in [
        "/team/2026/budget",
        "/team/2026/plan",
        "/team/note",
        "/docs/old",
    ] {
        http.write(path, "old").ok();
    }
    let before = http.revision();
    ok(&coder, "rm /team/note");
    ok(&coder, "rm -r /team/2026");
    ok(&coder, "--session docs rm -r /docs");
    let listed = ok(&ann, "deleted /team");
    let is_listed = ["/team/2026", "/team/note", "budget", "/docs"].map(|it| listed.contains(it));
    assert_eq!(is_listed, [true, true, false, false], "{listed}");
    for line in [
        "deleted",
        "deleted /team/2026/budget",
        "history /team/2026/budget",
    ] {
        let printed = ok(&ann, line);
        assert!(printed.contains("coder"), "{line}: {printed}");
    }

    // One file comes back without the rest of its folder.
    for how in [format!("--to {before}"), "--deleted".to_owned()] {
        let printed = ok(&ann, &format!("restore /team/2026/budget {how}"));
        assert_eq!(http.read("/team/2026/budget").text(), "old");
        assert_eq!(http.read("/team/2026/plan").status, 404);
        paste_redo(&ann, &printed);
        assert_eq!(http.read("/team/2026/budget").status, 404);
    }
    ok(&ann, "restore /team/note --deleted");
    assert!(!ok(&ann, "deleted /team").contains("/team/note"));

    ok(&ann, "write -p /docs/new new");
    for line in ["restore /docs --deleted", "undo --session docs"] {
        let printed = ok(&ann, line);
        assert_eq!(http.read("/docs/old").text(), "old", "{line}");
        assert_eq!(http.read("/docs/new").text(), "new", "{line}");
        paste_redo(&ann, &printed);
        assert_eq!(http.read("/docs/old").status, 404, "{line}");
    }
}

#[test]
fn a_file_that_moves_to_a_public_folder_does_not_reveal_the_text_that_it_replaced() {
    let home = Home::new();
    let node = home.start();
    let lead = node.cli();
    ok(&lead, "mkdir /public");
    let key = ok(
        &lead,
        "keys create guest --rights read-only --prefix /public",
    );
    let guest = node.cli_with(&key);
    for (name, is_removed_first) in [("replaced", false), ("recreated", true)] {
        let (private, public) = (format!("/private/{name}"), format!("/public/{name}"));
        ok(&lead, &format!("write -p {private} salaries"));
        let etag = column(&lead, &format!("versions {private}"), "etag").remove(0);
        ok(&lead, "write /private/draft harmless");
        if is_removed_first {
            ok(&lead, &format!("rm {private}"));
        }
        ok(&lead, &format!("mv /private/draft {private}"));
        ok(&lead, &format!("mv {private} {public}"));

        assert!(column(&lead, &format!("history {public}"), "etag").contains(&etag));
        assert_eq!(ok(&guest, &format!("cat {public}")), "harmless");
        for command in ["versions", "history"] {
            let printed = ok(&guest, &format!("--json {command} {public}"));
            assert!(!printed.contains(&etag), "{command}: {printed}");
            assert!(!printed.contains("/private"), "{command}: {printed}");
        }
        for version in ["1", "2"] {
            let output = guest.run(["cat", public.as_str(), "--version", version]);
            assert_ne!(String::from_utf8_lossy(&output.stdout), "salaries");
        }
    }
}

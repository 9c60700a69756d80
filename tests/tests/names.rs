//! Tests file names that look like the `PATH@{POINT}` syntax for a point in history.

use nexus_tests::Home;

/// If a file has such a name, every command uses that file. Otherwise, the name refers to the
/// earlier state of the path before the `@`.
#[test]
fn a_file_named_like_a_point_is_itself_to_every_command() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok(["write", "/d/a", "old word\n", "--parents"]);
    let now = cli.ok(["sync"]);
    let revision = now
        .trim()
        .rsplit('r')
        .next()
        .expect("it is durable up to a revision");
    let name = format!("/d/a@{{{revision}}}");
    cli.ok(["write", "/d/a", "new word\n"]);
    assert_eq!(cli.ok(["cat", &name]), "old word\n");

    cli.ok(["write", &name, "its own word\n"]);
    cli.ok(["edit", &name, "--old", "its", "--new", "my"]);
    let own = "my own word\n";
    assert_eq!(cli.ok(["cat", &name]), own);
    assert_eq!(cli.ok(["cat", &format!("{name}@{{latest}}")]), own);
    assert_eq!(cli.ok(["cp", &format!("nx:{name}"), "-"]), own);
    cli.ok(["cp", &format!("nx:{name}"), "nx:/d/b"]);
    assert_eq!(cli.ok(["cat", "/d/b"]), own);
    cli.ok_with_input(["cp", "-", &format!("nx:{name}")], b"sent word\n");
    for (command, expected) in [
        (&["cat"][..], "sent word"),
        (&["stat"], &name),
        (&["ls"], &name),
        (&["du"], &name),
        (&["grep", "word"], "sent word"),
        (&["lineage"], &name),
        (&["diff"], "+sent word"),
        (&["diff", "/d/b"], "+sent word"),
    ] {
        let said = cli.ok(command.iter().copied().chain([&*name]));
        assert!(said.contains(expected), "{command:?}: {said}");
    }
    // The history of the other file is still accessible with `--at`.
    assert_eq!(cli.ok(["cat", "/d/a", "--at", revision]), "old word\n");
}

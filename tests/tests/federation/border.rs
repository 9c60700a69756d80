//! Tests who may enter a mount, and who may manage one.

use nexus_tests::Home;
use serde_json::json;

use super::lines;
use crate::mcp::Program;
use crate::sharing::{key, ok, refused};

#[test]
fn a_guest_has_only_the_roles_that_the_target_grants() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    let design = node.cli_with(&ok(&admin, "zone create design"));
    ok(&design, "write -p /public/logo blue");
    ok(&design, "write /private plans");
    ok(&design, "ln -s /private /public/escape");
    ok(&design, "ln -s ../private /public/climb");
    ok(&admin, "zone mount design:/public /company/design");

    assert_eq!(ok(&ann, "ls /company"), "design/");
    ann.fails(["cat", "/company/design/logo"]);
    ann.fails(["write", "/company/design/new", "x"]);
    ok(&design, "share /public --with user:@root/ann");
    assert_eq!(ok(&ann, "cat /company/design/logo"), "blue");
    ann.fails(["write", "/company/design/new", "x"]);
    ok(&admin, "groups add artists ann");
    ok(
        &admin,
        "share /company/design --with group:artists --as editor",
    );
    ok(&ann, "write /company/design/new x");
    assert!(ok(&design, "log /public/new").contains("user:@root/ann"));
    ok(&design, "share / --with user:@root/ann");
    for cli in [&ann, &admin] {
        for link in ["escape", "climb"] {
            let said = cli.fails(["cat", &format!("/company/design/{link}")]);
            assert!(!said.contains("plans"), "{said}");
        }
    }

    ok(&admin, "groups remove artists ann");
    ann.fails(["write", "/company/design/new", "y"]);
    ok(&admin, "restrict /company");
    refused(&ann, "cat /company/design/logo", "no such file");
    assert_eq!(ok(&ann, "zone mounts"), "");
    ok(&admin, "restrict /company --lift");
    ok(&design, "unshare / --with user:@root/ann");
    assert_eq!(ok(&ann, "cat /company/design/logo"), "blue");
    ok(&design, "unshare /public --with user:@root/ann");
    ann.fails(["cat", "/company/design/logo"]);
}

#[test]
fn a_key_keeps_its_limits_across_a_mount() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    ok(&admin, "zone create eng --at /eng");
    ok(&admin, "zone mount eng /view --read-only");
    ok(&admin, "share /eng --with everyone --as editor");
    ok(&admin, "write -p /eng/in/f needle");
    ok(&admin, "write /eng/out needle");
    refused(&admin, "write /view/f x", "read-only");
    let reader = node.cli_with(&ok(&admin, "keys create reader --rights read-only"));
    assert_eq!(ok(&reader, "cat /eng/out"), "needle");
    reader.fails(["write", "/eng/out", "x"]);

    let bound = ok(
        &admin,
        "keys create bound --rights read-write --prefix /eng/in",
    );
    let ann = node.cli_with(&key(&node, "ann"));
    let delegated = ok(&ann, "delegate agent:helper write /eng/in --for 1h");
    for key in [&bound, &delegated] {
        let cli = node.cli_with(key);
        ok(&cli, "write /eng/in/new x");
        cli.fails(["cat", "/eng/out"]);
        cli.fails(["cat", "/view/in/f"]);
        assert_eq!(lines(&cli, "grep -l needle /"), ["/eng/in/f"]);
    }
    ok(&admin, "share /eng --with ann --as denied");
    node.cli_with(&delegated).fails(["cat", "/eng/in/f"]);
}

#[test]
fn agents_and_users_cannot_manage_mounts() {
    let (home, other) = (Home::new(), Home::new());
    let (node, peer) = (home.start(), other.start());
    let admin = node.cli();
    ok(&admin, "zone create eng --at /company/eng");
    ok(&admin, "zone create spare");
    ok(&peer.cli(), "mkdir /specs");
    let invitation = ok(&peer.cli(), "zone share /specs");
    let agent = ok(&admin, "keys create bot --agent --rights admin");
    let olga = node.cli_with(&key(&node, "olga"));
    ok(&olga, "mkdir /olga");
    let join = format!("zone join {invitation} /olga/specs --peer bob");
    let of_administrators = [
        "zone create new --at /new",
        "zone mount spare /spare",
        "zone unmount /company/eng",
        "zone split /olga",
        "zone destroy spare --confirm spare",
        "rm /company/eng",
        "rm -r /company",
    ];
    let is_denied = |cli: &nexus_tests::Cli, line: &str| {
        let said = cli.fails(format!("--json {line}").split(' '));
        assert!(said.contains("permission_denied"), "{line}: {said}");
    };
    ok(&admin, "groups add operators agent:bot");
    for cli in [&olga, &node.cli_with(&agent)] {
        for line in of_administrators
            .into_iter()
            .chain([&*join, "zone share /olga"])
        {
            is_denied(cli, line);
        }
    }
    let mut tools = Program::start(&node.cli_with(&agent), &[]);
    let unmount = json!({"name": "unmount_zone", "arguments": {"path": "/company/eng"}});
    tools.ask(
        "tools/call",
        &json!({"name": "call_operation", "arguments": unmount}),
    );
    let remove = json!({"path": "/company", "recursive": true});
    assert!(node.http().with_key(&agent).rpc("rmdir", &remove)["error"].is_object());
    assert!(ok(&admin, "zone mounts").contains("/company/eng"));

    ok(&admin, "groups add operators olga");
    ok(&olga, &join);
    ok(&olga, "zone share /olga");
    is_denied(&olga, "zone share /company");
    of_administrators
        .into_iter()
        .for_each(|line| is_denied(&olga, line));
}

//! Tests what the directory's changes mean for accounts and their rights.

use nexus_testkit::oidc_server::{CLIENT_ID, OidcServer};
use nexus_tests::{Home, Node, WAIT_MAX};
use serde_json::json;

use super::{Scim, id};
use crate::people::{PASSWORD, add_ann, sign_in};
use crate::sharing::{key, ok, refused};

/// A deactivation by SCIM ends the user's keys, logins, agents and links, and nothing revives them.
#[test]
fn deactivation_ends_every_credential_for_good() {
    let home = Home::new();
    let node = home.start();
    let (admin, token) = (node.cli(), ok(&node.cli(), "users scim-token"));
    let scim = Scim(node.http().with_key(&token));
    add_ann(&node);
    assert_eq!(scim.get("Users")["totalResults"], 0);
    let taken = scim.send("POST", "Users", &json!({"userName": "ann@example.org"}));
    assert!(taken.status == 409 && taken.text().contains("--scim-name"));
    ok(&admin, "users set ann --scim-name ann@example.org");
    let ann = scim
        .find("Users", "userName eq \"ann@example.org\"")
        .remove(0);

    let login = admin.ok_with_input(["login", "ann"], PASSWORD.as_bytes());
    let own = node.cli_with(login.trim());
    ok(&own, "agents register helper");
    ok(&own, "write /f text");
    let link = ok(&own, "links create /f").replace(node.url(), "");
    let keys = [
        login.trim(),
        &key(&node, "ann"),
        &ok(&own, "delegate fixer write /"),
        &ok(&admin, "keys create helper --agent --rights read-write"),
    ];
    let works = |node: &Node<'_>, expected: bool| {
        let others = [
            node.http().without_key().get(&link),
            sign_in(node, "/api/v2/sessions", "ann", PASSWORD),
        ];
        for answer in keys
            .map(|key| node.http().with_key(key).read("/f"))
            .iter()
            .chain(&others)
        {
            assert_eq!(answer.status == 200, expected, "{}", answer.text());
        }
    };
    let eng = node.cli_with(&ok(&admin, "zones create eng"));
    ok(&eng, "users add anna --email ann@example.org");
    works(&node, true);
    scim.replace(&ann, &json!({"active": false}));
    assert!(ok(&eng, "users list").contains("disabled"));
    works(&node, false);
    // A later request for the leaver spares whoever has been given the address since.
    ok(&eng, "users set anna --email=");
    ok(&eng, "users add heir --email ann@example.org");
    scim.patch(&ann, &json!([{"op": "remove", "path": "active"}]))
        .ok();
    assert_eq!(ok(&eng, "users list").matches("disabled").count(), 1);
    refused(&admin, "users enable ann", "the directory has deactivated");
    node.kill();

    let node = home.start();
    let (admin, scim) = (node.cli(), Scim(node.http().with_key(&token)));
    scim.replace(&ann, &json!({"active": true}));
    works(&node, false);
    let own = node.cli_with(&key(&node, "ann"));
    ok(&own, "cat /f");
    ok(&admin, "users disable ann");
    for active in [true, false, true] {
        scim.replace(&ann, &json!({"active": active}));
        assert!(ok(&admin, "users list").contains("disabled"));
    }
    ok(&admin, "users set ann --scim-name=");
    assert_eq!(scim.get("Users")["totalResults"], 0);
}

#[test]
fn deactivation_logs_the_access_that_it_cannot_end() {
    let homes = [Home::new(), Home::new()];
    let [node, branch] = homes.each_ref().map(Home::start);
    let (admin, scim) = (node.cli(), Scim::of(&node, &node.cli()));
    let ann = scim.user("ann");
    for line in [
        "users set ann --rights admin",
        "zones create team --at /team",
        "zones consistency team eventual",
        "zones create acme",
        "--zone acme keys create ann --rights read-write",
    ] {
        ok(&admin, line);
    }
    let own = node.cli_with(&ok(&admin, "keys create ann --rights admin"));
    let invitation = ok(&own, "zones share /team --replica");
    ok(
        &branch.cli(),
        &format!("zones join {invitation} /team --replica --known-as branch"),
    );
    scim.replace(&ann, &json!({"active": false}));
    for words in [
        "the site branch, which they invited",
        "nexus --zone acme users offboard ann",
        "that user:ann made as an administrator",
    ] {
        node.process()
            .wait_for_line(words, WAIT_MAX, |line| line.find(words));
    }
}

/// Rights stay with a renamed user or group, and never pass to one that reuses a name or an address.
#[test]
fn a_reused_name_inherits_nothing() {
    let (provider, home) = (OidcServer::start(), Home::new());
    let node = home.start_with(&[
        ("NEXUS_PUBLIC_URL", "https://nexus.example"),
        ("NEXUS_OIDC_ISSUER", &provider.issuer()),
        ("NEXUS_OIDC_CLIENT_ID", CLIENT_ID),
    ]);
    let (admin, scim) = (node.cli(), Scim::of(&node, &node.cli()));
    let [first, second, third] = ["1", "2", "3"].map(|subject| {
        let claims = json!({"sub": subject, "email": "ann@example.org", "email_verified": true});
        node.cli_with(&provider.token_with(&claims.to_string()))
    });
    let (ann, sales) = (
        scim.user("ann@example.org"),
        scim.create("Groups", &json!({"displayName": "Sales"})),
    );
    for (path, with) in [("/own", "ann@example.org"), ("/team", "scim-sales")] {
        ok(&admin, &format!("mkdir {path}"));
        ok(&admin, &format!("restrict {path}"));
        ok(&admin, &format!("share {path} --with {with}"));
    }
    assert_eq!(ok(&first, "ls /"), "own/");
    let inner = scim.create(
        "Groups",
        &json!({"displayName": "operators", "members": [{"value": id(&ann)}]}),
    );
    scim.replace(
        &sales,
        &json!({"displayName": "Trade", "members": [{"value": id(&inner)}]}),
    );
    refused(&first, "zone share /own", "operators");
    for active in [false, true] {
        scim.replace(&ann, &json!({"active": active}));
        assert_eq!(first.run(["ls"]).status.success(), active);
        refused(&second, "ls", "no active account");
    }
    scim.replace(&ann, &json!({"userName": "lee@example.org"}));
    let heir = scim.user("ann@example.org");
    scim.create(
        "Groups",
        &json!({"displayName": "Sales", "members": [{"value": id(&heir)}]}),
    );
    assert_eq!(ok(&first, "ls /"), "own/\nteam/");
    assert_eq!(ok(&second, "ls /"), "");

    for path in [&ann, &heir, &sales] {
        scim.delete(path);
    }
    // Nobody has signed in to this account, so its return may be another person's arrival.
    let unused = scim.user("ann@example.org");
    for active in [false, true] {
        scim.replace(&unused, &json!({"active": active}));
        refused(&third, "ls", "no active account");
    }
    ok(
        &admin,
        "users set ann@example.org-3 --email ann@example.org",
    );
    assert_eq!(ok(&third, "ls /"), "");
}

#[test]
fn the_directory_takes_over_no_existing_name() {
    let home = Home::new();
    let node = home.start();
    let (admin, scim) = (node.cli(), Scim::of(&node, &node.cli()));
    key(&node, "bob");
    ok(&admin, "users add Cy");
    let users = ["admin", "bob", "cy", "everyone", "@root/x y"].map(|name| scim.user(name));
    ok(&admin, "users set bob-2 --rights admin");
    scim.replace(&users[1], &json!({"userName": "eve@example.org"}));
    let all = node.http().get("/api/v2/users").ok().text();
    for name in ["admin-2", "cy-2", "everyone-2", "root-x-y"] {
        assert!(all.contains(&format!("\"name\":\"{name}\"")), "{all}");
    }
    assert!(!all.contains("\"email\""), "{all}");
}

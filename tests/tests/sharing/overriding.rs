//! Checks that write access alone does not allow a user to change or remove another user's snapshot
//! or workspace.

use nexus_tests::Home;

use super::{key, ok, refused};

const REFUSAL: &str = "only its creator, an owner";

#[test]
fn a_snapshot_or_workspace_is_ended_by_its_maker_an_owner_or_an_administrator() {
    let home = Home::new();
    let node = home.start();
    let [ann, bob, eve] = ["ann", "bob", "eve"].map(|name| node.cli_with(&key(&node, name)));
    let admin = node.cli();
    ok(&admin, "snapshot create / audit");
    ok(&admin, "snapshot pin audit");
    ok(&admin, "workspace register /");
    for line in [
        "snapshot unpin audit",
        "snapshot delete audit",
        "workspace unregister /",
    ] {
        refused(&eve, line, REFUSAL);
    }
    let expiry = serde_json::json!({"expires": "2200-01-01T00:00:00Z"});
    let as_eve = node.http().with_key(&key(&node, "eve"));
    let answer = as_eve
        .request("PATCH", "/api/v2/snapshots/audit")
        .json(&expiry)
        .send();
    assert_eq!(answer.status, 403, "{}", answer.text());

    // Ann owns the directory because she creates it.
    ok(&ann, "mkdir -p /p/closed");
    for cli in [&bob, &ann, &admin] {
        ok(&bob, "snapshot create /p s");
        ok(&bob, "workspace register /p");
        for line in ["snapshot delete s", "workspace unregister /p"] {
            refused(&eve, line, REFUSAL);
            ok(cli, line);
        }
    }

    // What an agent creates under a delegation belongs to the delegating user, but the agent does
    // not own what that user creates.
    let agent = node.cli_with(&ok(&bob, "delegate agent:fixer write /p --for 1h"));
    ok(&agent, "snapshot create /p agents");
    ok(&bob, "snapshot delete agents");
    ok(&bob, "snapshot create /p bobs");
    refused(&agent, "snapshot delete bobs", REFUSAL);

    // An owner does not give up the history of a part in which she has no role.
    ok(&admin, "restrict /p/closed");
    refused(&ann, "snapshot delete bobs", REFUSAL);
}

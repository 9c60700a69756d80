"""Tests relationships, shares and agents."""

from datetime import datetime

import httpx
from support import KEY, URL, client, raises, run_checks, same
from nexus_client import NexusPermissionError, ValidationError


def _post(path, /, **body):
    answer = httpx.post(f"{URL}/api/v2/{path}", json=body, headers={"Authorization": f"Bearer {KEY}"})
    return answer.raise_for_status().json()


root = client()
ann, bob = (client(_post("keys", name=name, id=name, rights="read-write")["secret"]) for name in ["ann", "bob"])
ANN, BOB = ("user", "ann"), ("user", "bob")
_post("shares/restrict", path="/")


def a_grant_on_a_directory_holds_below_it(folder):
    top, file = ("file", folder), ("file", f"{folder}/deep/a.txt")
    root.write(file[1], b"text")
    same(root.rebac_check(ANN, "read", file), False)
    root.rebac_create(ANN, "member-of", ("group", "eng"))
    made = root.rebac_create(("group", "eng", "member"), "direct_viewer", top, expires_at=datetime(2200, 1, 1))
    same(made["consistency_token"], f"v{made['revision']}")
    same(ann.read(file[1]), b"text")
    checks = [(ANN, "read", file), (ANN, "write", file), (BOB, "read", file), (("user", "nobody"), "read", file)]
    same(root.rebac_check_batch(checks), [True, False, False, False])
    same(root.rebac_expand("read", file), [ANN])
    assert "user:ann is in group:eng" in ann.rebac_explain(ANN, "read", file)["reason"]
    [listed] = root.rebac_list_tuples(relation="direct_viewer", object=top)
    same((listed["tuple_id"], listed["object_id"], listed["expires_at"][:4]), (made["tuple_id"], folder, "2200"))
    same(bob.rebac_list_tuples(), [])
    for call in [lambda: ann.rebac_create(BOB, "direct_viewer", top), lambda: bob.rebac_delete(made["tuple_id"])]:
        with raises(NexusPermissionError):
            call()
    same([root.rebac_delete(made["tuple_id"]), root.rebac_delete(made)], [True, False])
    same(ann.exists(file[1]), False)


def everybody_can_be_a_viewer(folder):
    root.mkdir(folder)
    with raises(ValidationError, "both users and agents"):
        root.rebac_create(("agent", "*"), "direct_viewer", ("file", folder))
    made = root.rebac_create(("*", "*"), "direct_viewer", ("file", folder))
    assert bob.exists(folder)
    root.rebac_delete(made["tuple_id"])
    same(root.rebac_list_tuples(object=("file", folder)), [])


def an_owner_shares_with_a_user(folder):
    top = ("file", folder)
    root.mkdir(folder)
    root.share_with_user(top, "ann", "owner")
    share = ann.share_with_user(top, "bob", "editor")
    bob.write(f"{folder}/b.txt", b"his")
    same([(one["share_id"], one["resource_id"]) for one in bob.list_incoming_shares("bob")], [(share, folder)])
    same({one["recipient_id"] for one in ann.list_outgoing_shares(top)}, {"ann", "bob"})
    same([ann.revoke_share(top, "bob"), ann.revoke_share_by_id(share)], [True, False])
    same(bob.exists(folder), False)


def an_agent_has_what_its_user_has(folder):
    root.write(f"{folder}/a.txt", b"text")
    agent = client(ann.register_agent("analyst", "Data Analyst", generate_api_key=True)["api_key"])
    same(agent.exists(folder), False)
    root.share_with_user(("file", folder), "ann")
    same(agent.read(f"{folder}/a.txt"), b"text")
    same([(one["name"], one["user_id"]) for one in ann.list_agents()], [("Data Analyst", "ann")])
    same([bob.get_agent("analyst"), bob.delete_agent("analyst"), ann.delete_agent("analyst")], [None, False, True])


def a_namespace_is_a_type_of_the_schema():
    config = {
        "relations": {"owner": {}, "editor": {}, "signer": {}, "viewer": {"union": ["editor", "owner"]}},
        "permissions": {"read": ["viewer"], "sign": {"intersection": ["owner", "signer"]}, "burn": []},
    }
    plan = ("document", "plan")
    root.namespace_create("document", config)
    root.register_namespace({"object_type": "report", "config": {"relations": {"reader": {}}}})
    same(root.get_namespace("document"), {"object_type": "document", "config": config})
    assert {"file", "group", "document", "report"} <= {one["object_type"] for one in root.namespace_list()}
    made = root.rebac_create(ANN, "owner", plan, expires_at=datetime(2200, 1, 1))
    checks = [(ANN, "read", plan), (ANN, "sign", plan), (ANN, "burn", plan), (BOB, "read", plan)]
    same(root.rebac_check_batch(checks), [True, False, False, False])
    config["permissions"]["burn"] = ["owner"]
    root.namespace_create("document", config)
    same(root.rebac_check(ANN, "burn", plan), True)
    for kind, wrong, words in [
        ("file", config, "built in"),
        ("a {} definition b", config, "must begin with a letter"),
        ("other", {"permissions": {"read": ["missing"]}}, "missing"),
        ("other", {"relations": {"a": {"tupleToUserset": {}}}}, "nexus relations schema"),
        ("other", {"relation": {}}, "may contain only `relations` and `permissions`"),
    ]:
        with raises(ValidationError, words):
            root.namespace_create(kind, wrong)
    for call in [ann.namespace_list, lambda: ann.namespace_delete("report")]:
        with raises(NexusPermissionError):
            call()
    with raises(ValidationError, "relationship"):
        root.namespace_delete("document")
    root.rebac_delete(made)
    same([root.namespace_delete("document"), root.namespace_delete("document")], [True, False])
    same([root.get_namespace("document"), root.get_namespace("report")["object_type"]], [None, "report"])


def consent_decides_who_is_found(folder):
    top, fixer = ("file", folder), ("agent", "fixer")
    root.mkdir(folder)
    for user in ["ann", "bob"]:
        root.share_with_user(top, user)

    def found_by(requester):
        return root.rebac_expand_with_privacy("read", top, requester=requester)

    same(root.rebac_expand_with_privacy("read", top, respect_consent=False), [ANN, BOB])
    same([found_by(BOB), root.revoke_consent(ANN, BOB)], [[BOB], False])
    root.grant_consent(ANN, BOB, expires_at=datetime(2200, 1, 1))
    same([found_by(BOB), found_by(ANN), found_by(fixer)], [[ANN, BOB], [ANN], []])
    root.make_public(BOB)
    same([found_by(ANN), found_by(fixer)], [[ANN, BOB], [BOB]])
    same([root.revoke_consent(ANN, BOB), root.make_private(BOB), root.make_private(BOB)], [True, True, False])
    same([found_by(BOB), found_by(fixer)], [[BOB], []])
    with raises(NexusPermissionError):
        bob.grant_consent(ANN, BOB)
    with raises(ValidationError, "does not apply to files"):
        root.make_public(top)


if __name__ == "__main__":
    run_checks()

"""Tests sandboxes of the provider `local`, on a node that allows every writer to create them."""

import os
import pathlib
import time

import httpx
from support import KEY, URL, client, raises, run_checks, same
from nexus_client import NexusFileNotFoundError, ValidationError

DATA = pathlib.Path(os.environ["NODE_DATA"])
owner = client()


def _key(name, prefix):
    new = {"name": name, "id": name, "kind": "agent", "rights": "read-write", "prefix": prefix}
    answer = httpx.post(URL + "/api/v2/keys", json=new, headers={"Authorization": f"Bearer {KEY}"})
    assert answer.is_success, answer.text
    return answer.json()["secret"]


def code_works_in_a_fork_and_sees_nothing_of_the_node(folder):
    owner.write(f"{folder}/a.txt", b"real")
    key = _key("coder", folder)
    coder = client(key)
    made = coder.sandbox_create("work", provider="local")
    box, fork = made["sandbox_id"], made["fork"]
    same((made["status"], made["template_id"]), ("active", folder))
    same(coder.sandbox_get_or_create("work")["sandbox_id"], box)

    ran = coder.sandbox_run(box, "bash", "cat a.txt; echo new > a.txt; echo kept > ~/own; echo oh >&2; exit 3")
    same((ran["stdout"], ran["stderr"], ran["exit_code"]), ("real", "oh\n", 3))
    same((owner.read(f"{folder}/a.txt"), owner.read(f"{fork}/a.txt")), (b"real", b"new\n"))

    seen = coder.sandbox_run(box, "bash", f"cat ~/own; ls {DATA}; env")["stdout"]
    assert seen.startswith("kept\n"), seen
    for secret in ["FORMAT", "tls", "OF_THE_NODE", key]:
        assert secret not in seen.replace(folder, ""), seen
    stored = [file for file in (DATA / "sandboxes").rglob("*") if file.is_file()]
    assert stored and not any(key.encode() in file.read_bytes() for file in stored)

    ran = coder.sandbox_run(box, "python", "print('x' * 2_000_000)")
    same((ran["exit_code"], ran["truncated"], len(ran["stdout"])), (0, True, 1 << 20))
    ran = coder.sandbox_run(box, "bash", "sleep 600", timeout=1)
    same((ran["exit_code"], ran["timed_out"]), (124, True))

    same(owner.sandbox_list(), {"sandboxes": []})
    with raises(NexusFileNotFoundError):
        owner.sandbox_run(box, "bash", "true")
    same(coder.sandbox_pause(box)["status"], "paused")
    same(coder.sandbox_list(status="active"), {"sandboxes": []})
    same(coder.sandbox_resume(box)["status"], "active")
    same(coder.sandbox_stop(box)["status"], "stopped")
    assert not owner.exists(fork) and not (DATA / "sandboxes" / box).exists()


def an_idle_one_goes_by_itself(folder):
    owner.mkdir(folder)
    made = owner.sandbox_create("brief", ttl_minutes=0.002, provider="local", template_id=folder)
    deadline = time.monotonic() + 30
    while owner.sandbox_list()["sandboxes"]:
        assert time.monotonic() < deadline
    assert not owner.exists(made["fork"])


def what_does_not_map_says_so():
    with raises(ValidationError, 'provider="local"'):
        owner.sandbox_create("elsewhere")
    box = owner.sandbox_get_or_create("left")["sandbox_id"]
    with raises(ValidationError, "cannot be connected"):
        owner.sandbox_connect(box)
    with raises(ValidationError, "omit nexus_api_key"):
        owner.sandbox_run(box, "bash", "true", nexus_api_key=KEY)


if __name__ == "__main__":
    run_checks()

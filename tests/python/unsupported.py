"""Checks that the node returns a clear error for client methods that it does not support."""

import inspect

from support import client, get, raises, run_checks, same
from nexus_client import AsyncRemoteNexusFS, NexusError, RemoteNexusFS, ValidationError

METHODS = get("/api/nfs/status", key=None).json()["methods"]
blocking = client()


def the_methods_are_listed():
    same(METHODS, sorted(set(METHODS)))
    assert {"read", "write", "list", "grep", "rollback", "admin_create_key"} <= set(METHODS)


def a_method_that_is_missing_says_so():
    for call in [
        lambda: blocking.get_rebac_option("max_depth"),
        lambda: blocking.list_mounts(),
        lambda: blocking.mcp_list_mounts(),
        lambda: blocking.oauth_list_providers(),
    ]:
        with raises(NexusError, "-32601", "there is no method"):
            call()


def sandboxes_are_off_and_name_their_setting():
    for call in [blocking.sandbox_list, lambda: blocking.sandbox_create("a", provider="local")]:
        with raises(ValidationError, "sandboxes.for"):
            call()


def every_file_method_of_the_clients_is_there():
    """The node lists every file method that both the blocking and the asynchronous client have."""
    shared = {
        name
        for name, _ in inspect.getmembers(RemoteNexusFS, inspect.isfunction)
        if not name.startswith("_") and hasattr(AsyncRemoteNexusFS, name)
    }
    others = ("mount", "sync", "memor", "agent", "share", "sandbox", "oauth", "mcp", "connectors", "close")
    about_files = {name for name in shared if not any(word in name for word in others)}
    # A stream is read as ranges.
    same({name for name in about_files if name not in METHODS}, {"stream"})


async def the_asynchronous_client_is_told_the_same(nx):
    with raises(NexusError, "-32601", "there is no method"):
        await nx.list_mounts()


if __name__ == "__main__":
    run_checks()

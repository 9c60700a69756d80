"""One real node for the whole run. `NEXUS_PROGRAMS` names the folder of the programs."""

import os
import uuid
from pathlib import Path

import pytest

from nexus_filesystem import LocalNode

PROGRAMS = Path(os.environ.get("NEXUS_PROGRAMS") or Path(__file__).parents[3] / "target/debug").absolute()


@pytest.fixture(scope="session", autouse=True)
def environment(tmp_path_factory):
    """Hides the developer's profile, variables and proxies."""
    with pytest.MonkeyPatch.context() as patch:
        for name in list(os.environ):
            if name.startswith(("NEXUS_", "XDG_")) or name.lower().endswith("_proxy"):
                patch.delenv(name)
        patch.setenv("HOME", str(tmp_path_factory.mktemp("home")))
        patch.setenv("PATH", str(PROGRAMS), prepend=os.pathsep)
        patch.setenv("PYTHONPATH", str(Path(__file__).parents[1] / "src"))
        yield


@pytest.fixture(scope="session")
def node(environment):
    with LocalNode(program=PROGRAMS / "nexus-node") as node:
        yield node


@pytest.fixture
def nx(node):
    with node.client() as client:
        yield client


@pytest.fixture
def root(nx):
    """An empty directory that belongs to the test."""
    path = nx.path(uuid.uuid4().hex)
    nx.mkdir(path, durability="relaxed")
    return path

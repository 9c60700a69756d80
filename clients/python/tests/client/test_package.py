"""The wheels, the local node and the examples, as a user gets them."""

import fcntl
import importlib.metadata
import os
import re
import shutil
import subprocess
import sys
import tomllib
import venv
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from relaying import eventually

from nexus_filesystem import LocalNode, NexusError

PROJECT = Path(__file__).parents[2]
REPOSITORY = PROJECT.parents[1]


def examples(page):
    blocks = re.findall(r"```python\n(.*?)```", page.read_text("utf-8"), re.DOTALL)
    assert blocks
    return "\n".join(blocks)


def link_dependencies(distribution, site):
    """Provides exactly the declared dependencies, without a download."""
    for requirement in map(Requirement, distribution.requires or []):
        if not requirement.marker or requirement.marker.evaluate({"extra": ""}):
            installed = importlib.metadata.distribution(requirement.name)
            assert installed.version in requirement.specifier
            for name in {file.parts[0] for file in installed.files}:
                if not (site / name).exists():
                    (site / name).symlink_to(installed.locate_file(name))
            link_dependencies(installed, site)


@pytest.fixture(scope="module")
def built(environment, tmp_path_factory):
    """Packages scripts that run the real programs, which would take long to compress."""
    folder = tmp_path_factory.mktemp("dist")
    for name in "nexus", "nexus-node":
        (folder / name).write_text(f'#!/bin/sh\nexec "{shutil.which(name)}" "$@"\n')
    platform = f"manylinux_2_17_{os.uname().machine}"
    subprocess.run([sys.executable, PROJECT / "tools/package.py", folder, folder, platform], check=True)
    return folder


@pytest.mark.parametrize("platform", ["any", "manylinux"])
def test_a_wheel_runs_the_example_in_a_clean_environment(built, tmp_path, platform):
    version = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    [wheel] = built.glob(f"nexus_filesystem-{version}-py3-none-{platform}*.whl")
    venv.create(tmp_path, symlinks=True)
    install = [REPOSITORY / ".tools/python/bin/uv", "pip", "install", "--offline", "--no-deps", "--no-cache"]
    subprocess.run([*install, "--python", tmp_path, wheel], check=True)
    [site] = tmp_path.glob("lib/*/site-packages")
    [distribution] = importlib.metadata.distributions(path=[str(site)])
    assert {"py.typed", "LICENSE"} <= {file.name for file in distribution.files}
    link_dependencies(distribution, site)
    variables = {"PATH": os.environ["PATH"] if platform == "any" else "", "TMPDIR": str(tmp_path)}
    python = [tmp_path / "bin/python", "-I", "-W", "error"]
    subprocess.run([*python, "-c", examples(PROJECT / "README.md")], cwd=tmp_path, env=variables, check=True)
    assert not list(tmp_path.glob("nexus-*"))


def test_the_examples_of_the_manual_work(tmp_path):
    code = examples(REPOSITORY / "docs/guides/python.md") + examples(REPOSITORY / "README.md")
    with LocalNode() as node:
        variables = os.environ | {"NEXUS_URL": node.url, "NEXUS_API_KEY": node.key}
        subprocess.run([sys.executable, "-c", code], cwd=tmp_path, env=variables, check=True)


def test_a_node_stops_when_python_is_killed(tmp_path):
    code = "import os, nexus_filesystem; nexus_filesystem.LocalNode('.'); os.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-c", code], cwd=tmp_path).returncode == -9

    def is_unlocked():
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True

    with (tmp_path / "LOCK").open() as lock:
        eventually(is_unlocked)


def test_a_node_that_cannot_start_says_why(node, monkeypatch):
    with pytest.raises(NexusError, match="no_such_setting"):
        LocalNode(settings={"no_such_setting": 1})
    with pytest.raises(NexusError, match="data folder"):
        LocalNode(node.data)
    with (node.data / "LOCK").open() as lock, pytest.raises(BlockingIOError):
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    monkeypatch.setenv("PATH", "")
    with pytest.raises(FileNotFoundError, match="platform wheel"):
        LocalNode()

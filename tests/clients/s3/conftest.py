"""The fixtures of the S3 tests, which share one node and have a bucket each."""

import itertools
import os

import pytest
from harness import Node

NUMBERS = itertools.count()


@pytest.fixture(scope="session", autouse=True)
def environment(tmp_path_factory):
    """Keeps the user's settings, credentials and proxies away from every client."""
    for name in set(os.environ) - {"PATH", "PYTEST_CURRENT_TEST"}:
        del os.environ[name]
    os.environ.update(HOME=str(tmp_path_factory.mktemp("home")), AWS_EC2_METADATA_DISABLED="true", LC_ALL="C.UTF-8")


@pytest.fixture(scope="session")
def node(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("node")) as node:
        yield node


@pytest.fixture(scope="session")
def tls_node(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("tls"), "--tls") as node:
        yield node


@pytest.fixture(scope="session")
def credential(node):
    return node.credential()


@pytest.fixture(scope="session")
def s3(node, credential):
    return node.s3(credential)


@pytest.fixture
def bucket(s3):
    name = f"bucket-{next(NUMBERS)}"
    s3.create_bucket(Bucket=name)
    return name

"""A request reaches the bucket that it names, in its host name or in its path, or it is refused."""

import socket
from collections.abc import Iterator
from typing import Any

import boto3
import pytest
import requests
from botocore.config import Config
from harness import REPOSITORY, TIMEOUT, Node, code, keys, read, refused, run

JAVASCRIPT = """
const {S3} = require("@aws-sdk/client-s3"), {Agent} = require("http");
// Not every system resolves the names below localhost.
const lookup = (_, options, done) => require("dns").lookup("127.0.0.1", options, done);
const s3 = new S3({requestHandler: {httpAgent: new Agent({lookup})}}), Bucket = "made-by-sdk";
(async () => {
  await s3.createBucket({Bucket});
  await s3.putObject({Bucket, Key: "reports/q1.csv", Body: "an upload"});
  await s3.copyObject({Bucket, Key: "copy", CopySource: `${Bucket}/reports/q1.csv`});
  console.log((await s3.listObjectsV2({Bucket})).Contents.map(it => it.Key).join());
  console.log(await (await s3.getObject({Bucket, Key: "copy"})).Body.transformToString());
  console.log(await s3.putObject({Bucket: "missing", Key: "reports/q1.csv", Body: "lost"}).catch(it => it.name));
})();
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("hosts"), "--set", "public_url=https://public.test") as node:
        node.nexus("write", "-p", "/reports/q1.csv", "the report")
        for name in ["uploads", "with.dots", "written"]:
            node.nexus("mkdir", f"/{name}")
        yield node


@pytest.fixture(autouse=True)
def loopback(server: Node, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Resolves every name to the node, and checks that no request went astray."""
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *rest, **named: resolve("127.0.0.1", *rest, **named))
    yield
    assert server.rest("GET", "files/reports/q1.csv").text == "the report"


def client(server: Node, host: str, style: str, remembered: str | None, **config: str) -> Any:
    """Returns a client for the endpoint `host`, whose credential was created for `remembered`."""
    credential = server.rest("POST", "s3/credentials", json={"host": remembered} if remembered else {}).json()
    return connect(server, credential, host, style, **config)


def without_host(server: Node, key: str | None = None, at: str = "127.0.0.1") -> Any:
    """Creates a credential as the programs of release 0.2 do, in a request to the host `at`."""
    url, headers = server.url.replace("127.0.0.1", at), {"Authorization": f"Bearer {key or server.key}"}
    return requests.post(f"{url}/api/v2/s3/credentials", json={}, headers=headers, timeout=TIMEOUT).json()


def connect(server: Node, credential: Any, host: str, style: str, **config: str) -> Any:
    return boto3.client(
        "s3",
        endpoint_url=server.url.replace("127.0.0.1", host),
        region_name="us-east-1",
        aws_access_key_id=credential["access_key_id"],
        aws_secret_access_key=credential["secret_access_key"],
        config=Config(s3={"addressing_style": style}, retries={"total_max_attempts": 1}, **config),
    )


def test_the_sdk_for_javascript_works_with_its_defaults(server: Node) -> None:
    setup = server.nexus("s3", "credentials") + "\nAWS_ENDPOINT_URL=" + server.url.replace("127.0.0.1", "localhost")
    modules = str(REPOSITORY / ".tools/@aws-sdk/client-s3/node_modules")
    printed = run("sh", "-c", f'{setup}\nnode -e "$0"', JAVASCRIPT, NODE_PATH=modules)
    assert printed.splitlines() == ["copy,reports/q1.csv", "an upload", "NoSuchBucket"]


@pytest.mark.parametrize(
    ("host", "remembered"),
    [("public.test", "127.0.0.1"), ("other.test", "Other.Test:80"), ("nexus.localhost", "nexus.localhost")],
)
def test_a_bucket_in_the_host_name_is_served(server: Node, host: str, remembered: str) -> None:
    s3 = client(server, host, "virtual", remembered)
    for bucket in ["uploads", "with.dots"]:
        assert f"//{bucket}.{host}:" in s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "a"})
        for key in ["reports/q1.csv", "health"]:
            # With this file name, the upload passes through the gateway's parser twice.
            s3.put_object(Bucket=bucket, Key=key, Body=host, ContentDisposition="attachment; filename=é")
            assert server.rest("GET", f"files/{bucket}/{key}").text == host
        assert keys(s3, bucket) == ["health", "reports/q1.csv"]
        s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in keys(s3, bucket)]})
    with refused("NoSuchBucket"):
        s3.put_object(Bucket="missing", Key="reports/q1.csv", Body=b"lost")


@pytest.mark.parametrize("version", ["s3", "s3v4"])
def test_browsers_reach_a_bucket_in_the_host_name(server: Node, version: str) -> None:
    s3, name = client(server, "other.test", "virtual", "other.test", signature_version=version), f"web-{version}"
    # Only forms and URLs may have a signature of version 2.
    server.s3().create_bucket(Bucket=name)
    rule = {"AllowedOrigins": ["*"], "AllowedMethods": ["POST"]}
    server.s3().put_bucket_cors(Bucket=name, CORSConfiguration={"CORSRules": [rule]})
    form = s3.generate_presigned_post(name, "a")
    asked = {"Origin": "https://page.test", "Access-Control-Request-Method": "POST"}
    for url in [form["url"], form["url"] + "a?uploads"]:
        assert code(requests.options(url, headers=asked, timeout=TIMEOUT)) == 200
    requests.post(form["url"], form["fields"], files={"file": b"posted"}, timeout=TIMEOUT).raise_for_status()
    url = s3.generate_presigned_url("get_object", {"Bucket": name, "Key": "a"})
    for protocol in ["--http1.1", "--http2-prior-knowledge"]:
        assert run("curl", "-sS", protocol, "--connect-to", "::127.0.0.1:", url) == "posted"
    listing = requests.get(s3.generate_presigned_url("list_objects", {"Bucket": name}), timeout=TIMEOUT)
    assert code(listing) == ("InvalidRequest" if version == "s3" else 200)


@pytest.mark.parametrize(
    ("host", "remembered"),
    [
        ("nexus", None),
        ("nexus.other.test", None),
        ("nexus", "127.0.0.1"),
        ("public.test", "127.0.0.1"),
        ("uploads.other.test", "uploads.other.test"),
        ("public.test", None),
    ],
)
def test_a_bucket_in_the_path_is_served(server: Node, host: str, remembered: str | None) -> None:
    s3 = client(server, host, "path", remembered)
    assert read(s3, "reports", "q1.csv") == b"the report"
    assert "reports" in [it["Name"] for it in s3.list_buckets()["Buckets"]]


@pytest.mark.parametrize(
    ("host", "remembered"), [("localhost", None), ("public.test", None), ("other.test", "127.0.0.1")]
)
def test_an_ambiguous_request_is_refused(server: Node, host: str, remembered: str | None) -> None:
    s3 = client(server, host, "virtual", remembered)
    for bucket in ["uploads", "with.dots", "missing"]:
        with refused("InvalidRequest"):
            s3.put_object(Bucket=bucket, Key="reports/q1.csv", Body=b"lost")
        with refused("InvalidRequest"):
            s3.delete_object(Bucket=bucket, Key="reports/q1.csv")
    with refused("InvalidRequest"):
        keys(s3, "missing")


def check_buckets_are_in_the_host_name(server: Node, credential: Any, host: str) -> None:
    s3 = connect(server, credential, host, "virtual")
    with refused("NoSuchBucket"):
        s3.put_object(Bucket="missing", Key="reports/q1.csv", Body=b"lost")
    assert read(s3, "reports", "q1.csv") == b"the report"


@pytest.mark.parametrize("host", ["nexus.other.test", "localhost", "nexus.localhost", "public.test"])
def test_a_credential_knows_the_name_at_which_it_was_created(server: Node, host: str) -> None:
    credential = without_host(server, at=host)
    check_buckets_are_in_the_host_name(server, credential, host)
    for name in [host, "unrelated.example"]:
        assert read(connect(server, credential, name, "path"), "reports", "q1.csv") == b"the report"


def test_a_credential_keeps_the_names_under_which_it_was_used(server: Node) -> None:
    credential, hosts = without_host(server), ["nexus.other.test", "unrelated.example", "nexus"]
    for host in hosts:
        connect(server, credential, host, "path").put_object(Bucket="written", Key=host, Body=host)
        assert server.rest("GET", f"files/written/{host}").text == host
        check_buckets_are_in_the_host_name(server, credential, host)
    server.kill()
    server.start()
    for host in hosts:
        check_buckets_are_in_the_host_name(server, credential, host)
        assert read(connect(server, credential, host, "path"), "written", host) == host.encode()


def test_a_key_that_only_reads_takes_a_name(server: Node) -> None:
    credential = without_host(server, server.nexus("delegate", "agent:reader", "read", "/", "--for", "2h"))
    assert read(connect(server, credential, "other.test", "path"), "reports", "q1.csv") == b"the report"
    assert read(connect(server, credential, "other.test", "virtual"), "reports", "q1.csv") == b"the report"


def test_a_refused_request_adds_no_name(server: Node) -> None:
    credential = without_host(server)
    mistyped = credential | {"secret_access_key": "mistyped"}
    with refused("SignatureDoesNotMatch"):
        read(connect(server, mistyped, "other.test", "path"), "reports", "q1.csv")
    # Each of these would be served if an earlier request had added its name.
    for _ in range(2):
        with refused("InvalidRequest"):
            connect(server, credential, "other.test", "virtual").delete_object(Bucket="uploads", Key="reports/q1.csv")


def test_a_credential_has_at_most_16_names(server: Node) -> None:
    credential = without_host(server, at="name0.test")

    def get(host: str) -> Any:
        target = "/reports/q1.csv"
        return code(server.send("GET", target, server.signed(credential, "GET", target, {"Host": host})))

    assert [get(f"name{it}.test") for it in [*range(17), 15]] == [200] * 16 + ["InvalidRequest", 200]


def test_a_credential_takes_only_a_host(server: Node) -> None:
    for host in ["", "https://other.test", "a" * 261]:
        assert server.rest("POST", "s3/credentials", json={"host": host}).status_code == 400

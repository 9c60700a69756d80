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
        ("nexus.localhost", None),
        ("store.public.test", None),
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


def test_a_first_request_for_a_missing_bucket_changes_nothing(server: Node) -> None:
    for directory in ["/empty", "/written/folder"]:
        server.nexus("mkdir", directory)
    credential = without_host(server)
    report, tags = {"Bucket": "missing", "Key": "reports/q1.csv"}, {"TagSet": [{"Key": "a", "Value": "b"}]}
    server.nexus("write", "/written/source", "lost")
    attempts = [
        lambda s3: s3.put_object(**report, Body=b"lost"),
        lambda s3: s3.put_object(**report, Body=b"lost", ContentDisposition="attachment; filename=é"),
        lambda s3: s3.put_object(Bucket="missing", Key="written/folder", Body=b"lost"),
        lambda s3: s3.put_object(Bucket="missing", Key="empty/new", Body=b"misplaced"),
        lambda s3: s3.copy_object(**report, CopySource="written/source"),
        lambda s3: s3.create_multipart_upload(**report),
        lambda s3: s3.put_object_tagging(**report, Tagging=tags),
        lambda s3: s3.delete_object(**report),
        # In path style, these are requests for a bucket.
        lambda s3: s3.put_object(Bucket="missing", Key="new", Body=b""),
        lambda s3: s3.put_object_tagging(Bucket="missing", Key="empty", Tagging=tags),
        lambda s3: s3.delete_object(Bucket="missing", Key="empty"),
        lambda s3: keys(s3, "missing"),
    ]
    for restarts in [True, False]:
        s3 = connect(server, credential, "nexus.other.test", "virtual")
        for attempt in attempts:
            with refused("InvalidRequest"):
                attempt(s3)
        # This looks like HeadBucket, and must not make the name an endpoint.
        s3.head_object(Bucket="missing", Key="reports")
        if restarts:
            server.kill()
            server.start()
    assert server.s3().get_object_tagging(Bucket="reports", Key="q1.csv")["TagSet"] == []
    assert keys(server.s3(), "empty") == []


def test_a_client_with_the_bucket_in_the_path_writes_after_a_listing(server: Node) -> None:
    credential, hosts = without_host(server), ["nexus.other.test", "nexus.localhost"]
    for host in hosts:
        s3, name = connect(server, credential, host, "path"), {"Bucket": "written", "Key": host}
        server.nexus("write", f"/written/{host}", "first")
        with refused("InvalidRequest"):
            s3.put_object(**name, Body=b"lost")
        assert read(s3, "written", host) == b"first"
        assert host in keys(s3, "written")
        s3.put_object(**name, Body=b"second")
        assert server.rest("GET", f"files/written/{host}").text == "second"
    server.kill()
    server.start()
    for host in hosts:
        connect(server, credential, host, "path").delete_object(Bucket="written", Key=host)
        assert server.rest("GET", f"files/written/{host}").status_code == 404
        check_buckets_are_in_the_host_name(server, credential, host)


def test_a_name_without_a_dot_needs_no_proof(server: Node) -> None:
    credential = without_host(server)
    assert read(connect(server, credential, "nexus", "path"), "reports", "q1.csv") == b"the report"
    check_buckets_are_in_the_host_name(server, credential, "nexus")


def test_a_key_that_only_reads_proves_a_name_that_begins_with_a_bucket(server: Node) -> None:
    credential = without_host(server, server.nexus("delegate", "agent:reader", "read", "/", "--for", "2h"))
    assert keys(connect(server, credential, "uploads.test", "path"), "reports") == ["q1.csv"]
    for style in ["path", "virtual"]:
        assert read(connect(server, credential, "uploads.test", style), "reports", "q1.csv") == b"the report"


def test_a_wrong_signature_adds_no_name(server: Node) -> None:
    credential = without_host(server)
    mistyped = credential | {"secret_access_key": "mistyped"}
    with refused("SignatureDoesNotMatch"):
        keys(connect(server, mistyped, "other.test", "path"), "reports")
    with refused("InvalidRequest"):
        keys(connect(server, credential, "other.test", "virtual"), "reports")


def test_a_credential_has_at_most_16_names(server: Node) -> None:
    credential = without_host(server, at="name0.test")

    def get(host: str, target: str) -> Any:
        return code(server.send("GET", target, server.signed(credential, "GET", target, {"Host": host})))

    # These are among the first requests of aws, s3cmd and rclone.
    proofs = ["/reports?list-type=2", "/reports/?location", "/reports?max-keys=1000"]
    assert [get(f"name{it}.test", proofs[it % 3]) for it in range(17)] == [200] * 17
    assert [get(f"reports.name{it}.test", "/q1.csv") for it in range(17)] == [200] * 16 + ["InvalidRequest"]


def test_a_credential_takes_only_a_host(server: Node) -> None:
    for host in ["", "https://other.test", "a" * 261]:
        assert server.rest("POST", "s3/credentials", json={"host": host}).status_code == 400

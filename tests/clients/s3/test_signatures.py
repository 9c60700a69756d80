"""A signature allows only the request that was signed, for a limited time, with a bounded body."""

import base64
import hmac
import zlib
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from unittest.mock import patch

import pytest
from botocore import UNSIGNED
from harness import MIB, Node, code, keys, read, refused, until

WEEK = 7 * 24 * 3600


@pytest.fixture(scope="module", params=["s3", "s3v4"])
def presigner(request, node, credential):
    return node.s3(credential, signature_version=request.param)


def clock(minutes):
    return patch("botocore.auth.get_current_datetime", lambda: datetime.now(UTC) + timedelta(minutes=minutes))


def test_wrong_and_missing_credentials_are_refused_and_audited(node, credential, s3, bucket):
    own = credential["access_key_id"]
    for expected, client in [
        ("SignatureDoesNotMatch", node.s3(credential | {"secret_access_key": "wrong"})),
        ("InvalidAccessKeyId", node.s3(credential | {"access_key_id": own[:-16] + "0" * 16})),
        ("InvalidAccessKeyId", node.s3(credential | {"access_key_id": own + ".elsewhere"})),
        ("InvalidAccessKeyId", node.s3(credential | {"access_key_id": "unknown"})),
        ("AccessDenied", node.s3(credential, signature_version=UNSIGNED)),
        ("InvalidRequest", node.s3(credential, signature_version="s3")),
    ]:
        with refused(expected):
            client.put_object(Bucket=bucket, Key="a", Body=b"a")
    assert code(node.send("POST", f"/{bucket}", data={"key": "a"}, files={"file": b"a"})) == "AccessDenied"
    assert keys(s3, bucket) == []
    until(lambda: "SignatureDoesNotMatch" in node.nexus("refusals"))


def test_a_request_cannot_be_replayed_later_or_elsewhere(node, credential, bucket):
    for minutes, expected in [(-20, "RequestTimeTooSkewed"), (20, "RequestTimeTooSkewed"), (-10, 200)]:
        with clock(minutes):
            headers = node.signed(credential, "PUT", f"/{bucket}/a")
        assert code(node.send("PUT", f"/{bucket}/a", headers)) == expected
    assert code(node.send("PUT", f"/{bucket}/b", headers)) == "SignatureDoesNotMatch"
    assert code(node.send("DELETE", f"/{bucket}/a", headers)) == "SignatureDoesNotMatch"
    assert code(node.send("PUT", f"/{bucket}/a", headers | {"x-amz-tagging": "a=b"})) == "AccessDenied"


def test_a_presigned_url_lasts_at_most_a_week(node, presigner, bucket):
    def put(seconds):
        url = presigner.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "a"}, seconds)
        return code(node.send("PUT", url))

    assert [put(WEEK), put(WEEK + 3600), put(-60)] == [200, "AccessDenied", "AccessDenied"]
    with clock(-1):
        assert put(0) == "AccessDenied"


def test_nothing_can_be_added_to_a_presigned_url(node, presigner, s3, bucket):
    s3.put_object(Bucket=bucket, Key="private", Body=b"private")
    url = presigner.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "upload"})
    for added in [{"x-amz-copy-source": f"{bucket}/private"}, {"x-nexus-on-behalf-of": "user:ann"}]:
        assert node.send("PUT", url, added).status_code == 403
    for added in [f"x-amz-copy-source={bucket}/private", "tagging&tagging", "retention"]:
        answer = node.send("PUT", f"{url}&{added}")
        assert code(answer) in ("SignatureDoesNotMatch", "InvalidArgument", "InvalidRequest")
    assert keys(s3, bucket) == ["private"]


def test_parameters_that_stand_for_headers_apply(node, s3, bucket):
    where = {"Bucket": bucket, "Key": "a"}
    url = s3.generate_presigned_url("put_object", where | {"Metadata": {"by": "ann b"}})
    assert code(node.send("PUT", url)) == 200
    assert code(node.send("PUT", url.replace("by=ann", "by=eve"), {"x-amz-meta-by": "ann b"})) == "AccessDenied"
    assert s3.head_object(**where)["Metadata"] == {"by": "ann b"}


def signed_chunks(credential, headers, chunks):
    scope = headers["Authorization"].split(",")[0].split("/", 1)[1]
    key, previous = f"AWS4{credential['secret_access_key']}".encode(), headers["Authorization"][-64:]
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    for chunk in chunks:
        hashes = [sha256(b"").hexdigest(), sha256(chunk).hexdigest()]
        text = "\n".join(["AWS4-HMAC-SHA256-PAYLOAD", headers["X-Amz-Date"], scope, previous, *hashes])
        previous = hmac.digest(key, text.encode(), "sha256").hex()
        yield f"{len(chunk):x};chunk-signature={previous}\r\n".encode() + chunk + b"\r\n"


def test_signed_chunks_are_verified_complete_and_bounded(node, credential, s3, bucket):
    def put(length, chunks, change=lambda body: body):
        kind = {"x-amz-content-sha256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"}
        headers = node.signed(credential, "PUT", f"/{bucket}/a", kind | {"x-amz-decoded-content-length": str(length)})
        body = change(b"".join(signed_chunks(credential, headers, chunks)))
        return code(node.send("PUT", f"/{bucket}/a", headers, data=body))

    assert put(MIB + 1, [bytes(MIB + 1), b""]) == "EntityTooLarge"
    assert put(6, [b"one"]) == put(6, [b"one", b""]) == put(2, [b"one", b""]) == "IncompleteBody"
    assert put(3, [b"one", b""], lambda body: body.replace(b"one", b"two")) == "SignatureDoesNotMatch"
    assert keys(s3, bucket) == []
    assert put(MIB + 3, [bytes(MIB), b"one", b""]) == 200
    assert read(s3, bucket, "a") == bytes(MIB) + b"one"


def test_an_unsigned_chunk_may_be_large_and_its_trailer_is_checked(node, credential, s3, bucket):
    content = b"0\r\n" * MIB
    framing = {
        "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
        "x-amz-decoded-content-length": str(len(content)),
        "x-amz-trailer": "x-amz-checksum-crc32",
    }
    for name, crc, expected in [("wrong", 1, "BadDigest"), ("right", zlib.crc32(content), 200)]:
        trailer = b"x-amz-checksum-crc32:" + base64.b64encode(crc.to_bytes(4))
        body = b"%x\r\n%b\r\n0\r\n%b\r\n\r\n" % (len(content), content, trailer)
        headers = node.signed(credential, "PUT", f"/{bucket}/{name}", framing)
        assert code(node.send("PUT", f"/{bucket}/{name}", headers, data=body)) == expected
    assert (keys(s3, bucket), read(s3, bucket, "right")) == (["right"], content)


def test_documents_and_forms_are_bounded_and_verified(node, credential, s3, bucket):
    target = f"/{bucket}?delete"
    headers = node.signed(credential, "POST", target, {"x-amz-content-sha256": sha256(b"other").hexdigest()})
    assert code(node.send("POST", target, headers, data=bytes(4 * MIB + 1))) == "MaxMessageLengthExceeded"
    assert code(node.send("POST", target, headers, data=b"<Delete/>")) == "BadDigest"
    form = s3.generate_presigned_post(bucket, "a")
    for fields, size, expected in [
        ({}, 32 * MIB, "EntityTooLarge"),
        ({"x-ignore-this": "a" * 65536}, 1, "MalformedPOSTRequest"),
        ({"signature": "wrong"}, 1, "SignatureDoesNotMatch"),
    ]:
        answer = node.send("POST", form["url"], data=form["fields"] | fields, files={"file": bytes(size)})
        assert code(answer) == expected
    assert keys(s3, bucket) == []


def test_a_bucket_cannot_take_over_the_routes_of_the_node(node, s3):
    rules = {"CORSRules": [{"AllowedOrigins": ["https://app.example"], "AllowedMethods": ["GET"]}]}
    preflight = {"Origin": "https://app.example", "Access-Control-Request-Method": "GET"}
    for name, key in [("console", "page"), ("api", "v2/whoami"), ("health", "page")]:
        s3.create_bucket(Bucket=name)
        s3.put_bucket_cors(Bucket=name, CORSConfiguration=rules)
        s3.put_object(Bucket=name, Key=key, Body=b"<script>stored", ContentType="text/html")
        assert keys(s3, name) == [key]
        url = s3.generate_presigned_url("get_object", {"Bucket": name, "Key": key})
        page = node.send("GET", url)
        assert (page.text, page.headers["Content-Security-Policy"]) == ("<script>stored", "sandbox")
        assert "<script>stored" not in node.send("GET", f"/{name}/{key}").text
        assert node.send("OPTIONS", url, preflight).headers["Access-Control-Allow-Origin"] == preflight["Origin"]
        assert node.send("OPTIONS", url, preflight | {"Origin": "https://other.example"}).status_code == 403
    assert node.send("OPTIONS", "/health/page", preflight).status_code == 200
    assert "Access-Control-Allow-Origin" not in node.send("OPTIONS", "/api/v2/whoami", preflight).headers
    assert 'door="s3"' in node.send("GET", "/metrics").text


def test_the_origins_of_the_node_are_allowed_for_all_buckets(tmp_path):
    origin = {"Origin": "https://app.example"}
    with Node(tmp_path, "--set", "cors.origins=https://app.example") as node:
        preflight = node.send("OPTIONS", "/new", origin | {"Access-Control-Request-Method": "PUT"})
        created = node.send("PUT", "/new", node.signed(node.credential(), "PUT", "/new", origin))
        for answer in [preflight, created]:
            assert answer.ok and answer.headers["Access-Control-Allow-Origin"] == origin["Origin"]

"""A multipart upload shows nothing until it is complete, and leaves nothing behind."""

import hashlib
import random

import pytest
from harness import MIB, Node, keys, read, refused, until

PART = random.Random(3).randbytes(5 * MIB)


def begin(s3, bucket, key="a", **options):
    name = {"Bucket": bucket, "Key": key}
    return name | {"UploadId": s3.create_multipart_upload(**name, **options)["UploadId"]}


def send(s3, upload, number, body):
    return {"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=body)["ETag"]}


def limit_storage(node):
    """Leaves room for two parts, and returns a credential and a client."""
    node.nexus("quotas", "set", "/", "--storage", str(13 * MIB))
    s3 = node.s3(credential := node.credential())
    s3.create_bucket(Bucket="tight")
    return credential, s3


def has_room(node, size):
    return node.rest("GET", f"quotas/check?path=/a&size={size}").ok


@pytest.mark.parametrize("kind", ["FULL_OBJECT", "COMPOSITE"])
def test_parts_are_joined_once(s3, bucket, kind):
    upload = begin(s3, bucket, ChecksumAlgorithm="CRC32", ChecksumType=kind, Metadata={"m": "1"})
    replaced, first, last, unused = (send(s3, upload, *it) for it in [(7, b"x"), (2, PART), (7, b"end"), (9, b"y")])
    for parts, error in [
        ([last, first], "InvalidPartOrder"),
        ([first, replaced], "InvalidPart"),
        ([last, unused], "EntityTooSmall"),
    ]:
        with refused(error):
            s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    with refused("BadDigest"):
        s3.upload_part(**upload, PartNumber=7, Body=PART, ChecksumCRC32="AAAAAA==")
    with refused("InvalidArgument"):
        send(s3, upload, 10_001, b"")
    assert keys(s3, bucket) == []
    digest = hashlib.md5(hashlib.md5(PART).digest() + hashlib.md5(b"end").digest()).hexdigest()
    for _ in range(2):
        done = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [first, last]}, IfNoneMatch="*")
        assert (done["ETag"], done["ChecksumType"]) == (f'"{digest}-2"', kind)
    # boto3 verifies the checksums of the whole object and of a part.
    assert read(s3, bucket, "a") == PART + b"end"
    part = s3.get_object(Bucket=bucket, Key="a", PartNumber=2)
    assert (part["Body"].read(), part["PartsCount"], part["Metadata"]) == (b"end", 2, {"m": "1"})


def test_uploads_are_private_and_limited(node, s3, bucket):
    own = node.s3(node.credential(key=node.nexus("keys", "create", "uploader", "--rights", "read-write")))
    uploads = [begin(own, bucket, f"d/{n // 10}") for n in range(100)]
    with refused("QuotaExceeded"):
        begin(own, bucket)
    listed = own.get_paginator("list_multipart_uploads").paginate(Bucket=bucket, PaginationConfig={"PageSize": 33})
    assert list(listed.search("Uploads[].UploadId")) == [it["UploadId"] for it in uploads]
    assert "Uploads" not in s3.list_multipart_uploads(Bucket=bucket)
    with refused("NoSuchUpload"):
        send(s3, uploads[0], 1, b"a")
    node.nexus("quotas", "set", f"/{bucket}", "--bytes", "1000")
    send(own, uploads[0], 1, b"a" * 600)
    with refused("QuotaExceeded"):
        send(own, uploads[0], 2, b"a" * 600)
    own.abort_multipart_upload(**uploads[0])
    node.nexus("uploads", "cancel", uploads[1]["UploadId"])
    for upload in uploads[:2]:
        with refused("NoSuchUpload"):
            own.list_parts(**upload)


def test_parts_count_against_the_storage_quota_until_they_are_replaced_or_expire(tmp_path):
    with Node(tmp_path) as node:
        credential, s3 = limit_storage(node)
        upload = begin(s3, "tight")
        for number in [1, 1, 1, 2]:
            send(s3, upload, number, PART)
        assert not has_room(node, 5 * MIB)
        with refused("QuotaExceeded"):
            send(s3, upload, 3, PART)
        node.kill()
        # The next part shortens the upload's life.
        node.options = ("--set", "uploads.expire_after=1s", "--set", "retention.every=1s")
        node.start()
        s3 = node.s3(credential)
        send(s3, upload, 3, b"b")
        until(lambda: "Uploads" not in s3.list_multipart_uploads(Bucket="tight"))
        with refused("NoSuchUpload"):
            s3.list_parts(**upload)
        until(lambda: has_room(node, 10 * MIB))

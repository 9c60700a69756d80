"""An S3 credential acts as its key, and no further."""

import json

from botocore.exceptions import ClientError
from harness import Node, code, keys, read, refused, until

MARKER = "xyzzy"


def new_key(node, name, *options, rights="read-write"):
    return node.nexus("keys", "create", name, "--rights", rights, *options)


def test_a_credential_has_the_rights_and_prefix_of_its_key(node, s3, bucket):
    s3.put_object(Bucket=bucket, Key="outside", Body=b"a")
    s3.put_object(Bucket=bucket, Key="own/a", Body=b"a")
    reader = node.s3(node.credential(key=new_key(node, "reader", rights="read-only")))
    assert read(reader, bucket, "outside") == b"a"
    with refused("AccessDenied"):
        reader.delete_object(Bucket=bucket, Key="outside")
    until(lambda: "user:reader" in node.nexus("refusals"))
    agent = node.s3(node.credential(key=node.nexus("delegate", "fixer", "write", f"/{bucket}/own")))
    agent.put_object(Bucket=bucket, Key="own/b", Body=b"b")
    assert "agent:fixer~" in node.nexus("log", f"/{bucket}/own/b")
    assert keys(agent, bucket) == ["own/a", "own/b"]
    with refused("AccessDenied", "NoSuchKey"):
        read(agent, bucket, "outside")


def test_a_credential_ends_by_itself_or_with_its_key(node, bucket):
    key = new_key(node, "ann")
    first, second = node.credential(key=key), node.credential(key=key)
    brief = until(lambda: node.credential("--expires", "3s", key=key))
    delegated = node.credential(key=node.nexus("delegate", "helper", "read", "/", key=key))

    def answers(*credentials):
        return [code(node.send("GET", f"/{bucket}", node.signed(it, "GET", f"/{bucket}"))) for it in credentials]

    assert first["key_id"] in node.nexus("s3", "list", key=key)
    node.nexus("keys", "revoke", first["key_id"], key=key)
    assert answers(first, second, delegated) == ["InvalidAccessKeyId", 200, 200]
    until(lambda: answers(brief) == ["InvalidAccessKeyId"])
    node.nexus("keys", "revoke", key)
    assert answers(second, delegated) == ["InvalidAccessKeyId"] * 2


def test_a_credential_is_no_api_key(node, credential):
    for part in ["access_key_id", "secret_access_key"]:
        assert node.rest("GET", "whoami", key=credential[part]).status_code == 401
    # It therefore cannot replace the last admin key.
    assert node.rest("DELETE", "keys/" + node.key.split("-")[1]).status_code == 409


def test_a_credential_shares_the_rate_limit_of_its_key(node):
    key = new_key(node, "hasty")
    client = node.s3(node.credential(key=key))
    rate = {"rate": {"per_second": 1, "burst": 1}}
    node.rest("PUT", f"keys/{key.split('-')[1]}/rate", json=rate).raise_for_status()
    with refused("SlowDown"):
        for _ in range(100):
            client.list_buckets()


def test_a_download_and_a_copy_are_recorded_as_reads(node, s3, bucket):
    for name in ["fetched", "copied", "inspected"]:
        s3.put_object(Bucket=bucket, Key=f"hr/{name}", Body=b"secret")
    node.nexus("audit", "start", f"/{bucket}/hr", "--keep", "1d")
    s3.head_object(Bucket=bucket, Key="hr/inspected")
    assert read(s3, bucket, "hr/fetched") == b"secret"
    s3.copy_object(Bucket=bucket, Key="out", CopySource={"Bucket": bucket, "Key": "hr/copied"})
    reads = node.rest("GET", "audit/reads", params={"path": f"/{bucket}/hr"}).json()["reads"]
    found = {(it["action"], it["path"]) for it in reads}
    assert found == {("read", f"/{bucket}/hr/fetched"), ("copy", f"/{bucket}/hr/copied")}


def test_a_session_is_undone_as_a_whole(node, s3, bucket):
    for name in ["changed", "dir/deleted"]:
        s3.put_object(Bucket=bucket, Key=name, Body=b"before", Metadata={"state": "before"})
    before = s3.head_object(Bucket=bucket, Key="changed")
    for credential in [node.credential("--session", "import 7"), node.credential()]:
        agent = node.s3(credential)
        agent.put_object(Bucket=bucket, Key="changed", Body=b"after")
        agent.delete_object(Bucket=bucket, Key="dir/deleted")
        upload = {"Bucket": bucket, "Key": "new/parts"}
        upload["UploadId"] = agent.create_multipart_upload(**upload)["UploadId"]
        part = {"PartNumber": 1, "ETag": agent.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]}
        agent.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
        assert credential["session"] in ("import 7", f"s3:{credential['key_id']}")
        node.nexus("undo", "--session", credential["session"])
        assert (keys(s3, bucket), read(s3, bucket, "changed")) == (["changed", "dir/deleted"], b"before")
        after = s3.head_object(Bucket=bucket, Key="changed")
        assert (after["ETag"], after["Metadata"]) == (before["ETag"], before["Metadata"])


def test_a_credential_selects_its_zone(node, s3):
    node.nexus("zones", "create", "team")
    assert (
        node.send(
            "POST", "/zone:team/api/v2/s3/credentials", {"Authorization": f"Bearer {node.key}"}, json={}
        ).status_code
        == 403
    )
    team = node.s3(node.credential(key=new_key(node, "tess", "--zone", "team")))
    team.create_bucket(Bucket="of-team")
    form = team.generate_presigned_post("of-team", "a")
    node.send("POST", "/zone:team/of-team", data=form["fields"], files={"file": b"a"}).raise_for_status()
    assert node.send("GET", team.generate_presigned_url("get_object", {"Bucket": "of-team", "Key": "a"})).text == "a"
    assert [it["Name"] for it in team.list_buckets()["Buckets"]] == ["of-team"]
    with refused("NoSuchBucket"):
        keys(s3, "of-team")
    agent = new_key(node, "coder", "--agent")
    node.nexus("zones", "mount", "team", "/code", "--for", "agent:coder")
    composed = node.s3(node.credential(key=agent))
    assert [it["Name"] for it in composed.list_buckets()["Buckets"]] == ["code"]
    assert read(composed, "code", "of-team/a") == b"a"


def test_no_secret_is_stored_or_logged_and_a_master_key_binds_credentials(tmp_path):
    master = tmp_path / "master"
    master.write_text("a" * 32)
    with Node(tmp_path, "--set", f"master_key=file:{master}", "--set", "log.level=trace") as node:
        credential = node.credential()
        headers = node.signed(credential, "PUT", "/kept")
        assert code(node.send("PUT", "/kept", headers)) == 200
        assert code(node.send("PUT", "/other", headers)) == "SignatureDoesNotMatch"
        node.kill()
        stored = b"".join(path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())
        assert credential["key_id"].encode() in stored
        for secret in [credential["secret_access_key"], credential["access_key_id"], headers["Authorization"]]:
            assert secret[-40:].encode() not in stored
            assert bytes.fromhex(secret[-40:]) not in stored
        for masters, expected in [("ba", 200), ("b", "InvalidAccessKeyId")]:
            master.write_text("\n".join(letter * 32 for letter in masters))
            node.start()
            assert code(node.send("GET", "/kept", node.signed(credential, "GET", "/kept"))) == expected
            node.kill()
        assert "a master key that this node lacks" in node.log.read_text()


def hide_marker(node, s3, bucket, prefix):
    """Puts the marker into names, contents, metadata, tags, versions and uploads in a private directory."""
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    marked = {"Bucket": bucket, "Metadata": {"m": MARKER}, "Tagging": f"t={MARKER}", "ContentType": f"a/{MARKER}"}
    for name in [MARKER, f"{MARKER}-dir/a", f"{MARKER}-deleted", "known"]:
        version = s3.put_object(**marked, Key=prefix + name, Body=MARKER)["VersionId"]
    s3.put_object(**marked, Key=prefix + "known", Body=MARKER * 2)
    s3.delete_object(Bucket=bucket, Key=f"{prefix}{MARKER}-deleted")
    s3.create_multipart_upload(**marked, Key=f"{prefix}{MARKER}-upload")
    upload = s3.create_multipart_upload(**marked, Key=prefix + "known")["UploadId"]
    s3.upload_part(Bucket=bucket, Key=prefix + "known", UploadId=upload, PartNumber=1, Body=MARKER)
    node.nexus("restrict", f"/{bucket}/{prefix}")
    return version, upload


def attempt(client, operation, parameters):
    try:
        answer = getattr(client, operation)(**parameters)
    except ClientError as error:
        answer = error.response
    return json.dumps(answer, default=lambda it: str(it.read() if hasattr(it, "read") else it))


def test_no_operation_reveals_or_changes_a_private_directory(node, s3, bucket):
    eve = node.s3(node.credential(key=new_key(node, "eve")))
    for name in ["closed", MARKER]:
        s3.create_bucket(Bucket=name)
        node.nexus("restrict", f"/{name}")
    s3.put_bucket_tagging(Bucket="closed", Tagging={"TagSet": [{"Key": "t", "Value": MARKER}]})
    eve.create_bucket(Bucket="eve")
    own = {"Bucket": "eve", "Key": "copy"}
    own_part = own | {"UploadId": eve.create_multipart_upload(**own)["UploadId"], "PartNumber": 1}
    for name, prefix in [(bucket, "private/"), ("closed", "")]:
        version, upload = hide_marker(node, s3, name, prefix)
        known = {"Bucket": name, "Key": prefix + "known"}
        old, parts = known | {"VersionId": version}, known | {"UploadId": upload}
        listings = ["list_objects", "list_objects_v2", "list_object_versions", "list_multipart_uploads"]
        scopes = [{}, {"Prefix": prefix, "Delimiter": "/"}, {"Prefix": prefix + MARKER[:2]}]
        reads = [("list_buckets", {}), ("get_bucket_tagging", {"Bucket": "closed"})]
        reads += [(listing, {"Bucket": name} | scope) for listing in listings for scope in scopes]
        reads += [(it, which) for it in ["get_object", "head_object", "get_object_tagging"] for which in [known, old]]
        before = s3.list_object_versions(Bucket=name)["Versions"], s3.list_parts(**parts)["Parts"]
        finished = {"MultipartUpload": {"Parts": [{"PartNumber": 1, "ETag": before[1][0]["ETag"]}]}}
        node.rest("POST", "symlink", json={"path": f"/eve/{name}", "target": f"/{name}/{prefix}"}).raise_for_status()
        for operation, parameters in [
            ("get_object", {"Bucket": "eve", "Key": f"{name}/known"}),
            ("get_object", own | {"VersionId": version}),
            ("get_object_attributes", known | {"ObjectAttributes": ["ETag"]}),
            ("get_object_acl", known),
            ("copy_object", own | {"CopySource": known}),
            ("copy_object", own | {"CopySource": old}),
            ("upload_part_copy", own_part | {"CopySource": old}),
            ("list_parts", parts),
            ("list_parts", parts | own),
            ("upload_part", parts | {"PartNumber": 2}),
            ("complete_multipart_upload", parts | finished),
            ("complete_multipart_upload", parts | finished | own),
            ("abort_multipart_upload", parts),
            ("create_multipart_upload", known),
            ("put_object", known),
            ("delete_object_tagging", known),
            ("delete_bucket_tagging", {"Bucket": "closed"}),
            ("delete_bucket", {"Bucket": name}),
        ]:
            answer = attempt(eve, operation, parameters)
            assert '"Error"' in answer and MARKER not in answer, (operation, parameters)
        for operation, parameters in [
            ("delete_object", known),
            ("delete_object", old),
            ("delete_objects", {"Bucket": name, "Delete": {"Objects": [{"Key": known["Key"]}]}}),
            *[(it, {"Bucket": "eve", "Prefix": start}) for it in listings for start in ["", f"{name}/"]],
            *reads,
        ]:
            assert MARKER not in attempt(eve, operation, parameters), (operation, parameters)
        for operation, parameters in reads:
            assert MARKER in attempt(s3, operation, parameters), (operation, parameters)
        assert before == (s3.list_object_versions(Bucket=name)["Versions"], s3.list_parts(**parts)["Parts"])
    node.nexus("share", "/closed", "--with", "eve")
    assert read(eve, "closed", MARKER) == MARKER.encode()

"""Starts real nodes on loopback, and connects S3 clients to them."""

import json
import os
import re
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import boto3
import pytest
import requests
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

REPOSITORY = Path(__file__).parents[3]
PROGRAMS = Path(os.environ.get("PROGRAMS", REPOSITORY / "target/debug"))
TIMEOUT = 120
MIB = 1 << 20


def run(*command, **variables):
    """Runs a program that must succeed, and returns its output."""
    done = subprocess.run(
        command, env=os.environ | variables, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT
    )
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout.strip()


def until(attempt):
    """Repeats a function until it returns a true value and fails no assertion."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            value = attempt()
            assert value, "the condition never held"
            return value
        except AssertionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


@contextmanager
def refused(*codes):
    """Expects a call of boto3 to fail with one of these codes."""
    with pytest.raises(ClientError) as failure:
        yield
    assert failure.value.response["Error"]["Code"] in codes, failure.value.response


def code(response):
    """Returns the S3 error code of a raw response, or else its status."""
    found = re.search("<Code>(.*?)</Code>", response.text)
    return found[1] if found else response.status_code


def read(s3, bucket, key):
    return s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def keys(s3, bucket):
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


class Node:
    """A node that runs inside a `with` block. A restart changes its `url`."""

    def __init__(self, folder, *options):
        folder.mkdir(exist_ok=True)
        self.data, self.log, self.options = folder / "data", folder / "log", options
        self.program = [PROGRAMS / "nexus-node", "--data", self.data]
        self.certificate = str(self.data / "tls/certificate.pem") if "--tls" in options else None
        self.key = None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()

    def start(self):
        with self.log.open("w") as log:
            command = [*self.program, "--listen", "127.0.0.1:0", *self.options]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        try:
            self.url = until(lambda: self.printed(r"listening on (\S+)\s"))
            self.key = self.key or until(lambda: self.printed(r"admin key: (\S+)\s"))
        except BaseException:
            self.kill()
            raise

    def printed(self, pattern):
        if self.process.poll() is not None:
            raise RuntimeError(self.log.read_text())
        found = re.search(pattern, self.log.read_text())
        return found and found[1]

    def kill(self):
        self.process.kill()
        self.process.wait()

    def nexus(self, *arguments, key=None):
        return run(PROGRAMS / "nexus", *arguments, NEXUS_URL=self.url, NEXUS_API_KEY=key or self.key)

    def rest(self, method, route, key=None, **options):
        headers = {"Authorization": f"Bearer {key or self.key}"}
        url = f"{self.url}/api/v2/{route}"
        return requests.request(method, url, headers=headers, verify=self.certificate, timeout=TIMEOUT, **options)

    def credential(self, *options, key=None):
        return json.loads(self.nexus("s3", "credentials", "--json", *options, key=key))

    def s3(self, credential=None, **config):
        """Returns a boto3 client that never retries, by default for the administrator."""
        credential = credential or self.credential()
        return boto3.client(
            "s3",
            endpoint_url=self.url,
            region_name="us-east-1",
            aws_access_key_id=credential["access_key_id"],
            aws_secret_access_key=credential["secret_access_key"],
            verify=self.certificate,
            config=Config(**{"retries": {"total_max_attempts": 1}, "read_timeout": TIMEOUT} | config),
        )

    def signed(self, credential, method, target, headers=None):
        """Returns the headers of a signed request."""
        headers = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"} | (headers or {})
        request = AWSRequest(method, self.url + target, headers)
        secrets = Credentials(credential["access_key_id"], credential["secret_access_key"])
        SigV4Auth(secrets, "s3", "us-east-1").add_auth(request)
        return dict(request.headers)

    def send(self, method, target, headers=None, **options):
        """Sends a request as it is, to a path or a URL of this node."""
        url = self.url + target.removeprefix(self.url)
        return requests.request(method, url, headers=headers, verify=self.certificate, timeout=TIMEOUT, **options)

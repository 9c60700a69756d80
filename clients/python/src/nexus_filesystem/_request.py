"""Requests, and the rules for sending them again. This module does no I/O."""

import json
import logging
import random
import ssl
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, TypeAlias
from urllib.parse import quote, urlencode

import httpcore2

from . import errors
from ._codec import to_text

Retry: TypeAlias = Literal["always", "with_key", "never"]
Durability: TypeAlias = Literal["sync", "relaxed"]

PIECE_BYTES = 256 << 10
NETWORK_ERRORS = (
    httpcore2.NetworkError,
    httpcore2.TimeoutException,
    httpcore2.RemoteProtocolError,
    httpcore2.ProxyError,
    ssl.SSLError,
)
_UNSENT = (httpcore2.ConnectError, httpcore2.ConnectTimeout, httpcore2.ProxyError)
# The node remembers an idempotency key for 15 minutes.
_KEY_SECONDS = 600

log = logging.getLogger("nexus_filesystem")


@dataclass(repr=False)
class Request:
    method: str
    route: str
    query: Mapping[str, object] = field(default_factory=dict)
    headers: Mapping[str, str | None] = field(default_factory=dict)
    body: bytes = b""
    retry: Retry = "always"
    wait: float = 0
    """The seconds for which the request asks the node to wait, which extend the timeout."""

    def target(self) -> str:
        query = urlencode({name: to_text(value) for name, value in self.query.items() if value is not None})
        return f"/api/v2/{self.route}?{query}".removesuffix("?")


def file_route(path: object) -> str:
    text = to_text(path)
    if not text.startswith("/"):
        raise errors.InvalidArgumentError("a path must begin with /", {"path": text})
    if text == "/":
        raise errors.IsDirectoryError("this is the root directory, not a file", {"path": text})
    return "files" + quote(text)


def network_error(cause: BaseException, url: str) -> errors.NexusError:
    inner: BaseException | None = cause
    while inner is not None and not isinstance(inner, ssl.SSLCertVerificationError):
        inner = next((one for one in inner.args if isinstance(one, BaseException)), inner.__cause__)
    if inner is not None:
        advice = "pass the fingerprint that the node printed as `fingerprint`, or its authority as `ca_file`"
        return errors.CertificateError(f"the node's certificate is not trusted: {inner}; {advice}", {"url": url})
    message = f"the connection failed: {str(cause) or type(cause).__name__}; check the URL and that the node is running"
    return errors.UnavailableError(message, {"url": url}, outcome_unknown=not isinstance(cause, _UNSENT))


def response_error(status: int, body: bytes, url: str) -> errors.NexusError:
    try:
        return errors.from_json(json.loads(body)["error"])
    except (ValueError, KeyError, TypeError):
        error_type = errors.UnavailableError if status in (429, 502, 503, 504) else errors.NexusError
        message = f"the response, with HTTP status {status}, is not from a Nexus node; check the URL and any proxy"
        return error_type(message, {"url": url}, outcome_unknown=not 300 <= status < 500)


class Attempts:
    """Decides whether, and when, a failed request is sent again."""

    def __init__(self, retry: Retry, retry_for: float, nodes: int = 1) -> None:
        self._retry, self._retry_for, self._nodes = retry, retry_for, nodes
        # Unlike the monotonic clock, this one advances while the machine is suspended.
        self._started = time.time()
        self._deadline = 0.0
        self._in_doubt = False
        self.failures = 0

    def pause_after(self, error: errors.NexusError, *, unsent: bool = False, possible: bool = True) -> float:
        """Returns the seconds until the next attempt, or raises `error` if there must be none."""
        self.failures += 1
        self._deadline = self._deadline or time.monotonic() + self._retry_for
        asked = error.context.get("retry_after_ms")
        turned_away = unsent or (asked is not None and not error.outcome_unknown)
        # A later refusal does not show that an earlier attempt had no effect.
        self._in_doubt |= error.outcome_unknown and self._retry != "always"
        error.outcome_unknown = self._in_doubt

        # A wait for replication, which reports its `copies`, has already used up the caller's time.
        helps = turned_away or (isinstance(error, errors.UnavailableError) and "copies" not in error.context)
        pause = min(1, 0.02 * 2.0 ** min(self.failures, 6)) * random.uniform(0.5, 1) + int(asked or 0) / 1000
        key_expired = self._in_doubt and time.time() + pause - self._started > _KEY_SECONDS
        safe = (turned_away or self._retry != "never") and not key_expired
        in_time = time.monotonic() + pause < self._deadline or (unsent and self.failures < self._nodes)
        if not (possible and helps and safe and in_time):
            raise error
        log.info("retrying in %.2f s: %s", pause, error)
        return pause

# Generated from _async/transport.py by `cargo xtask docs`. Do not edit.
"""Sends requests to the nodes, with retries and failover."""

import io
import uuid
import warnings
from collections.abc import Generator
from contextlib import suppress
from typing import Any
from urllib.parse import unquote

import httpcore2

from .. import _sync_io
from .._config import Config
from .._request import NETWORK_ERRORS, PIECE_BYTES, Attempts, Request, network_error, response_error
from ..errors import InvalidArgumentError, LeftOutWarning, UnavailableError

_CONNECTIONS_MAX = 32
_CONNECT_SECONDS = 5


class Body:
    """The body of a request, which knows whether it can be sent again."""

    def __init__(self, source: str | bytes | bytearray | memoryview | _sync_io.Source) -> None:
        if isinstance(source, str):
            source = source.encode()
        self.length = None
        if isinstance(source, bytes | bytearray | memoryview):
            source = [bytes(source)]
            self.length = len(source[0])
        self._source = source
        self._start = None
        if isinstance(source, io.IOBase) and source.seekable():
            # A text file cannot tell its position after `next`.
            with suppress(OSError):
                self._start = source.tell()
        self.can_repeat = True

    def __iter__(self) -> Generator[bytes]:
        if isinstance(self._source, io.IOBase) and self._start is not None:
            self._source.seek(self._start)
        else:
            self.can_repeat = isinstance(self._source, list | tuple)
        for piece in _sync_io.pieces(self._source):
            view = memoryview(piece.encode() if isinstance(piece, str) else piece).cast("B")
            for start in range(0, len(view), PIECE_BYTES):
                yield bytes(view[start : start + PIECE_BYTES])
            view.release()


class Response:
    def __init__(self, response: httpcore2.Response, url: str) -> None:
        self._response, self._url = response, url
        self._pieces = response.iter_stream()
        self.status = response.status
        self.headers = {name.decode().lower(): value.decode("latin-1") for name, value in response.headers}
        if left_out := self.headers.get("x-nexus-left-out"):
            warnings.warn(LeftOutWarning([unquote(path) for path in left_out.split(",")]), stacklevel=2)

    @property
    def content(self) -> bytes:
        return self._response.content

    def piece(self) -> bytes:
        """Returns the next part of a streamed body, which is empty at the end."""
        try:
            return next(self._pieces, b"")
        except NETWORK_ERRORS as cause:
            error = network_error(cause, self._url)
            error.outcome_unknown = False
            raise error from cause

    def close(self) -> None:
        self._response.close()


class Transport:
    """The connections that a client shares with the clients derived from it."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self._pools: dict[tuple[object, str, bool], httpcore2.ConnectionPool] = {}
        self._preferred = 0
        self._has_connected = False

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.config,)

    def close(self) -> None:
        for key in list(self._pools):
            if key[0] == _sync_io.owner() and (pool := self._pools.pop(key, None)):
                pool.close()

    def send(
        self,
        request: Request,
        body: Body,
        caller: list[tuple[str, str | None]],
        timeout: float | None,
        retry_for: float,
        streamed: bool,
    ) -> Response:
        """Returns a successful response. If it is `streamed`, the caller must close it."""
        urls, target, headers = self.config.urls, request.target(), self._headers(request, body, caller)
        timeouts = {
            "connect": min(timeout or _CONNECT_SECONDS, _CONNECT_SECONDS),
            "write": timeout,
            "read": timeout and timeout + request.wait,
        }
        is_long = streamed or request.wait > 0 or body.length is None
        attempts, index = Attempts(request.retry, retry_for, len(urls)), self._preferred
        while True:
            url, unsent = urls[index], False
            outgoing = httpcore2.Request(
                request.method,
                url + target,
                headers=[("host", url.split("/")[2]), *headers],
                content=body,
                extensions={"timeout": timeouts},
            )
            try:
                response = self._pool(url, is_long).handle_request(outgoing)
                self._has_connected = True
                if not streamed or response.status >= 300:
                    try:
                        response.read()
                    finally:
                        response.close()
                if response.status < 300:
                    return Response(response, url)
                error = response_error(response.status, response.content, url)
            except NETWORK_ERRORS as cause:
                error = network_error(cause, url)
                error.__cause__ = cause
                unsent = isinstance(error, UnavailableError) and not error.outcome_unknown
            if isinstance(error, UnavailableError):
                index = self._preferred = (index + 1) % len(urls)
            # If no node has ever responded, the URL is probably wrong, and waiting would not help.
            hopeless = unsent and not self._has_connected and attempts.failures + 1 >= len(urls)
            _sync_io.sleep(attempts.pause_after(error, unsent=unsent, possible=body.can_repeat and not hopeless))

    def _headers(
        self, request: Request, body: Body, caller: list[tuple[str, str | None]]
    ) -> list[tuple[str, str]]:
        candidates = [
            ("authorization", f"Bearer {self.config.key}" if self.config.key else None),
            ("x-nexus-zone-id", self.config.zone),
            ("x-nexus-program", "nexus-filesystem"),
            ("idempotency-key", uuid.uuid4().hex if request.retry == "with_key" else None),
            ("transfer-encoding", "chunked") if body.length is None else ("content-length", str(body.length)),
            *caller,
            *request.headers.items(),
        ]
        headers = [(name, value) for name, value in candidates if value is not None]
        for name, value in headers:
            # The HTTP library's own error would quote the value, which may be the key.
            if not (value and value.isascii() and value.isprintable() and value == value.strip()):
                message = "the value must be printable ASCII, not empty, and without spaces at its ends"
                raise InvalidArgumentError(message, {"header": name})
        return headers

    def _pool(self, url: str, is_long: bool) -> httpcore2.ConnectionPool:
        """Long requests have a pool without a limit, so that open files never block other calls."""
        key = (_sync_io.owner(), url, is_long)
        if pool := self._pools.get(key):
            return pool
        for other in list(self._pools):
            if _sync_io.has_ended(other[0]):
                self._pools.pop(other, None)
        pool = httpcore2.ConnectionPool(
            ssl_context=self.config.ssl_context() if url.startswith("https:") else None,
            proxy=self.config.proxy(url),
            max_connections=None if is_long else _CONNECTIONS_MAX,
            max_keepalive_connections=_CONNECTIONS_MAX,
            keepalive_expiry=5,
        )
        return self._pools.setdefault(key, pool)

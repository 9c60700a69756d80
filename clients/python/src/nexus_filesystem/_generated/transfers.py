# Generated from _async/transfers.py by `cargo xtask docs`. Do not edit.
"""The streaming reads and writes behind file objects."""

from __future__ import annotations

import io
import os
import tempfile
from collections.abc import Callable
from typing import IO, TYPE_CHECKING

from .. import _sync_io
from .._codec import Point
from .._request import PIECE_BYTES, Attempts, Request, file_route
from ..errors import ConflictError, InvalidArgumentError, NexusError, NotFoundError, UnavailableError
from ..models import Written
from .transport import Response

if TYPE_CHECKING:
    from .client import Nexus

_BUFFERED_BYTES_MAX = 8 << 20


class Download:
    """Reads one version of a file, across seeks, lost connections and later writes."""

    def __init__(self, client: Nexus, path: str, at: Point | None, etag: str | None) -> None:
        self._client = client
        # The points in history at which to look for the version, in order.
        self._points = [at]
        self.path, self.etag = path, etag
        self.position = self.size = 0
        self._response: Response | None = None
        self._buffer = memoryview(b"")
        # The offsets of the response's next byte and of its end.
        self._next = self._end = 0
        self._window = PIECE_BYTES
        self._process = os.getpid()

    def start(self) -> None:
        if self._points == [None]:
            current = self._client.revision()
            self._points.append(current.revision)
        response = self._get(None)
        self.size, self.etag = self._end, response.headers["etag"].strip('"')
        self._points.append(response.headers["x-nexus-revision"])

    def peek(self) -> memoryview:
        """Returns some bytes at the position, or none at the end of the file."""
        if self._process != os.getpid():
            raise InvalidArgumentError("the file was opened by another process; open it again", {"path": self.path})
        attempts = None
        while not self._buffer and self.position < self.size:
            response = self._response or self._resume()
            try:
                self._receive(response)
            except BaseException as error:
                self.close()
                if not isinstance(error, UnavailableError):
                    raise
                attempts = attempts or Attempts("always", self._client._retry_for)
                _sync_io.sleep(attempts.pause_after(error))
        return self._buffer

    def seek(self, offset: int, whence: int) -> int:
        distance = _seek_target(self.path, self.position, self.size, offset, whence) - self.position
        self.position += distance
        if 0 <= distance <= len(self._buffer):
            self._buffer = self._buffer[distance:]
        else:
            self._buffer, self._window = memoryview(b""), PIECE_BYTES
            self.close()
        return self.position

    def close(self) -> None:
        response, self._response = self._response, None
        if response:
            response.close()

    def _receive(self, response: Response) -> None:
        piece = response.piece()
        if not piece:
            raise UnavailableError("the response ended before the end of the file", {"path": self.path})
        # The node sends the whole file instead of a range if the file keeps changing.
        self._buffer = memoryview(piece)[self.position - self._next :]
        self._next += len(piece)
        if self._next == self._end:
            # Reading the end of the response lets the connection be reused.
            response.piece()
            self.close()

    def _resume(self) -> Response:
        """Requests little after a seek, and more each time that reading continues in sequence."""
        wanted = f"bytes={self.position}-{self.position + self._window - 1}"
        self._window = min(self._window * 8, self.size)
        while self._points:
            try:
                return self._get(wanted)
            except (ConflictError, NotFoundError, InvalidArgumentError):
                del self._points[0]
        message = "the file has changed, and the version that was opened cannot be found; open it again"
        raise ConflictError(message, {"path": self.path})

    def _get(self, wanted: str | None) -> Response:
        request = Request(
            "GET", file_route(self.path), {"at": self._points[0]}, {"range": wanted, "if-match": self.etag}
        )
        self._response = response = self._client._send(request, streamed=True)
        self._next = self.position if response.status == 206 else 0
        self._end = self._next + int(response.headers["content-length"])
        return response


class Upload:
    """Collects what is written, in memory and then in a temporary file, and sends it in one request.

    A request that stayed open meanwhile could not be retried, and the node would end it if the
    program paused for a minute.
    """

    def __init__(
        self, path: str, send: Callable[[bytes | _sync_io.Source], Written], append_at: int | None
    ) -> None:
        self.path, self._send = path, send
        self._appends = append_at is not None
        self.position = self._size = append_at or 0
        self._buffer = bytearray()
        self._file: IO[bytes] | None = None
        self._aborted = False
        self._process = os.getpid()

    def write(self, data: memoryview) -> int:
        self._check()
        data = data.cast("B")
        try:
            for start in range(0, len(data), PIECE_BYTES):
                self._buffer += data[start : start + PIECE_BYTES]
                if len(self._buffer) > _BUFFERED_BYTES_MAX:
                    self._spill()
        except BaseException:
            self.abort()
            raise
        self.position += len(data)
        if data:
            self._size = max(self._size, self.position)
        return len(data)

    def seek(self, offset: int, whence: int) -> int:
        self._check()
        target = _seek_target(self.path, self.position, self._size, offset, whence)
        if target != self.position and self._appends:
            raise io.UnsupportedOperation("a file that is open for appending cannot seek away from its end")
        if target != self.position:
            file = self._spill()
            self.position = file.seek(target)
        return target

    def commit(self) -> Written:
        self._check()
        try:
            if self._file is None:
                return self._send(bytes(self._buffer))
            self._spill()
            self._file.seek(0)
            return self._send(self._file)
        finally:
            self.abort()

    def abort(self) -> None:
        self._aborted = True
        self._buffer.clear()
        if self._file:
            self._file.close()

    def _spill(self) -> IO[bytes]:
        self._file = self._file or tempfile.TemporaryFile()  # noqa: SIM115
        data, self._buffer = self._buffer, bytearray()
        try:
            _sync_io.run_blocking(self._file.write, data)
            # A forked process would write buffered bytes a second time.
            self._file.flush()
        except BaseException:
            self.abort()
            raise
        return self._file

    def _check(self) -> None:
        if self._process != os.getpid():
            raise InvalidArgumentError("the file was opened by another process; open it again", {"path": self.path})
        if self._aborted:
            raise NexusError("the file is closed, or an earlier write to it failed; open it again", {"path": self.path})


def _seek_target(path: str, position: int, size: int, offset: int, whence: int) -> int:
    base = {os.SEEK_SET: 0, os.SEEK_CUR: position, os.SEEK_END: size}.get(whence)
    if base is None or base + offset < 0:
        raise InvalidArgumentError("invalid position for a seek", {"path": path})
    return base + offset

"""The streaming reads and writes behind file objects."""

from __future__ import annotations

import io
import os
import tempfile
from collections.abc import Awaitable, Callable
from typing import IO, TYPE_CHECKING

from .. import _async_io
from .._codec import Point
from .._request import PIECE_BYTES, Attempts, Request, file_route
from ..errors import ConflictError, InvalidArgumentError, NexusError, NotFoundError, UnavailableError
from ..models import Written
from .transport import AsyncResponse

if TYPE_CHECKING:
    from .client import AsyncNexus

_BUFFERED_BYTES_MAX = 8 << 20


class AsyncDownload:
    """Reads one version of a file, across seeks, lost connections and later writes."""

    def __init__(self, client: AsyncNexus, path: str, at: Point | None, etag: str | None) -> None:
        self._client = client
        # The points in history at which to look for the version, in order.
        self._points = [at]
        self.path, self.etag = path, etag
        self.position = self.size = 0
        self._response: AsyncResponse | None = None
        self._buffer = memoryview(b"")
        # The offsets of the response's next byte and of its end.
        self._next = self._end = 0
        self._window = PIECE_BYTES
        self._process = os.getpid()

    async def start(self) -> None:
        if self._points == [None]:
            current = await self._client.revision()
            self._points.append(current.revision)
        response = await self._get(None)
        self.size, self.etag = self._end, response.headers["etag"].strip('"')
        self._points.append(response.headers["x-nexus-revision"])

    async def peek(self) -> memoryview:
        """Returns some bytes at the position, or none at the end of the file."""
        if self._process != os.getpid():
            raise InvalidArgumentError("the file was opened by another process; open it again", {"path": self.path})
        attempts = None
        while not self._buffer and self.position < self.size:
            response = self._response or await self._resume()
            try:
                await self._receive(response)
            except BaseException as error:
                await self.close()
                if not isinstance(error, UnavailableError):
                    raise
                attempts = attempts or Attempts("always", self._client._retry_for)
                await _async_io.sleep(attempts.pause_after(error))
        return self._buffer

    async def seek(self, offset: int, whence: int) -> int:
        distance = _seek_target(self.path, self.position, self.size, offset, whence) - self.position
        self.position += distance
        if 0 <= distance <= len(self._buffer):
            self._buffer = self._buffer[distance:]
        else:
            self._buffer, self._window = memoryview(b""), PIECE_BYTES
            await self.close()
        return self.position

    async def close(self) -> None:
        response, self._response = self._response, None
        if response:
            await response.close()

    async def _receive(self, response: AsyncResponse) -> None:
        piece = await response.piece()
        if not piece:
            raise UnavailableError("the response ended before the end of the file", {"path": self.path})
        # The node sends the whole file instead of a range if the file keeps changing.
        self._buffer = memoryview(piece)[self.position - self._next :]
        self._next += len(piece)
        if self._next == self._end:
            # Reading the end of the response lets the connection be reused.
            await response.piece()
            await self.close()

    async def _resume(self) -> AsyncResponse:
        """Requests little after a seek, and more each time that reading continues in sequence."""
        wanted = f"bytes={self.position}-{self.position + self._window - 1}"
        self._window = min(self._window * 8, self.size)
        while self._points:
            try:
                return await self._get(wanted)
            except (ConflictError, NotFoundError, InvalidArgumentError):
                del self._points[0]
        message = "the file has changed, and the version that was opened cannot be found; open it again"
        raise ConflictError(message, {"path": self.path})

    async def _get(self, wanted: str | None) -> AsyncResponse:
        request = Request(
            "GET", file_route(self.path), {"at": self._points[0]}, {"range": wanted, "if-match": self.etag}
        )
        self._response = response = await self._client._send(request, streamed=True)
        self._next = self.position if response.status == 206 else 0
        self._end = self._next + int(response.headers["content-length"])
        return response


class AsyncUpload:
    """Collects what is written, in memory and then in a temporary file, and sends it in one request.

    A request that stayed open meanwhile could not be retried, and the node would end it if the
    program paused for a minute.
    """

    def __init__(
        self, path: str, send: Callable[[bytes | _async_io.Source], Awaitable[Written]], append_at: int | None
    ) -> None:
        self.path, self._send = path, send
        self._appends = append_at is not None
        self.position = self._size = append_at or 0
        self._buffer = bytearray()
        self._file: IO[bytes] | None = None
        self._aborted = False
        self._process = os.getpid()

    async def write(self, data: memoryview) -> int:
        self._check()
        data = data.cast("B")
        try:
            for start in range(0, len(data), PIECE_BYTES):
                self._buffer += data[start : start + PIECE_BYTES]
                if len(self._buffer) > _BUFFERED_BYTES_MAX:
                    await self._spill()
        except BaseException:
            self.abort()
            raise
        self.position += len(data)
        if data:
            self._size = max(self._size, self.position)
        return len(data)

    async def seek(self, offset: int, whence: int) -> int:
        self._check()
        target = _seek_target(self.path, self.position, self._size, offset, whence)
        if target != self.position and self._appends:
            raise io.UnsupportedOperation("a file that is open for appending cannot seek away from its end")
        if target != self.position:
            file = await self._spill()
            self.position = file.seek(target)
        return target

    async def commit(self) -> Written:
        self._check()
        try:
            if self._file is None:
                return await self._send(bytes(self._buffer))
            await self._spill()
            self._file.seek(0)
            return await self._send(self._file)
        finally:
            self.abort()

    def abort(self) -> None:
        self._aborted = True
        self._buffer.clear()
        if self._file:
            self._file.close()

    async def _spill(self) -> IO[bytes]:
        self._file = self._file or tempfile.TemporaryFile()  # noqa: SIM115
        data, self._buffer = self._buffer, bytearray()
        try:
            await _async_io.run_blocking(self._file.write, data)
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

"""Binary file objects for asyncio."""

from __future__ import annotations

import contextlib
import os
import re
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from typing import Any, Literal, overload

from ._async.transfers import AsyncDownload, AsyncUpload
from .errors import InvalidArgumentError
from .models import Written


class AsyncOpenable(ABC):
    @overload
    def open(self, mode: Literal["rb"], *, if_match: str | None = None) -> AbstractAsyncContextManager[AsyncReader]: ...
    @overload
    def open(
        self, mode: Literal["wb", "xb", "ab"], *, if_match: str | None = None, parents: bool = False
    ) -> AbstractAsyncContextManager[AsyncWriter]: ...
    @contextlib.asynccontextmanager
    async def open(self, mode: str, *, if_match: str | None = None, parents: bool = False) -> AsyncIterator[Any]:
        """Opens the file as a binary stream, for use in `async with`.

        A reader can seek, and sees one version throughout. A writer commits at the end of the block,
        and changes nothing if the block raises or is cancelled.
        """
        if mode == "rb":
            reader = AsyncReader(download := await self._download(if_match, parents))
            try:
                yield reader
            finally:
                reader.closed = True
                await download.close()
        elif mode in ("wb", "xb", "ab"):
            writer = AsyncWriter(upload := await self._upload(mode[0], if_match, parents))
            try:
                yield writer
                writer.result = await upload.commit()
            finally:
                upload.abort()
        else:
            raise InvalidArgumentError(f"the mode {mode!r} is not supported; use rb, wb, xb or ab")

    @abstractmethod
    async def _download(self, if_match: str | None, parents: bool) -> AsyncDownload: ...
    @abstractmethod
    async def _upload(self, mode: str, if_match: str | None, parents: bool) -> AsyncUpload: ...


class AsyncReader:
    """An open version of a file, with its `etag` and `size`. A cancelled read consumes nothing."""

    def __init__(self, download: AsyncDownload) -> None:
        self._download = download
        self.etag, self.size = download.etag, download.size
        self.closed = False

    async def read(self, size: int = -1) -> bytes:
        return await self._read(size, one_line=False)

    async def readline(self, size: int = -1) -> bytes:
        return await self._read(size, one_line=True)

    async def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        return await self._download.seek(offset, whence)

    def tell(self) -> int:
        return self._download.position

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while line := await self.readline():
            yield line

    async def _read(self, size: int, one_line: bool) -> bytes:
        if self.closed:
            raise ValueError("read of closed file")
        start, pieces, left = self.tell(), [], self.size if size < 0 else size
        try:
            while left and (piece := (await self._download.peek())[:left]):
                if one_line and (newline := re.search(b"\n", piece)):
                    piece, left = piece[: newline.end()], newline.end()
                pieces.append(piece)
                left -= len(piece)
                await self.seek(len(piece), os.SEEK_CUR)
        except BaseException:
            await self.seek(start)
            raise
        return b"".join(pieces)


class AsyncWriter:
    """A new version of a file. `result` is set when it has been committed."""

    def __init__(self, upload: AsyncUpload) -> None:
        self._upload = upload
        self.result: Written | None = None

    async def write(self, data: bytes | bytearray | memoryview) -> int:
        return await self._upload.write(memoryview(data))

    async def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        return await self._upload.seek(offset, whence)

    def tell(self) -> int:
        return self._upload.position

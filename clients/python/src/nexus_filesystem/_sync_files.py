"""File objects that work wherever those of the builtin `open` do."""

from __future__ import annotations

import io
import os
import warnings
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Any, Literal, overload

from ._generated.transfers import Download, Upload
from .errors import InvalidArgumentError
from .models import Written

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer, WriteableBuffer


class Openable(ABC):
    @overload
    def open(self, mode: Literal["rb"], *, if_match: str | None = None) -> Reader: ...
    @overload
    def open(
        self, mode: Literal["wb", "xb", "ab"], *, if_match: str | None = None, parents: bool = False
    ) -> Writer: ...
    @overload
    def open(
        self,
        mode: Literal["r", "w", "x", "a", "rt", "wt", "xt", "at"] = "r",
        *,
        encoding: str | None = None,
        errors: str | None = None,
        newline: str | None = None,
        if_match: str | None = None,
        parents: bool = False,
    ) -> io.TextIOWrapper: ...
    def open(
        self,
        mode: str = "r",
        *,
        encoding: str | None = None,
        errors: str | None = None,
        newline: str | None = None,
        if_match: str | None = None,
        parents: bool = False,
    ) -> Reader | Writer | io.TextIOWrapper:
        """Opens the file as a stream. Text is UTF-8 by default.

        A reader can seek, and sees one version throughout. A writer commits when it is closed, which
        is also when most errors are raised. It changes nothing if its `with` block raises.
        """
        if mode[:1] not in ("r", "w", "x", "a") or mode[1:] not in ("", "t", "b"):
            raise InvalidArgumentError(f"the mode {mode!r} is not supported; use r, w, x or a, optionally with b")
        if "b" in mode and (encoding, errors, newline) != (None, None, None):
            raise InvalidArgumentError("a binary mode takes no `encoding`, `errors` or `newline`")
        # A wrapper with invalid options would close, and so commit, the file below it.
        io.TextIOWrapper(io.BytesIO(), encoding or "utf-8", errors, newline)
        file: Any
        wrapper: type[io.TextIOWrapper]
        if mode[0] == "r":
            file, wrapper = Reader(self._download(if_match, parents)), io.TextIOWrapper
        else:
            file, wrapper = Writer(self._upload(mode[0], if_match, parents)), _TextWriter
        return file if "b" in mode else wrapper(file, encoding or "utf-8", errors, newline)

    @abstractmethod
    def _download(self, if_match: str | None, parents: bool) -> Download: ...
    @abstractmethod
    def _upload(self, mode: str, if_match: str | None, parents: bool) -> Upload: ...


class Reader(io.BufferedReader):
    """An open version of a file, with its `etag` and `size`."""

    def __init__(self, download: Download) -> None:
        super().__init__(_RawReader(download), 64 << 10)
        self.etag, self.size = download.etag, download.size


class Writer(io.BufferedIOBase):
    """A new version of a file. `close` commits it and sets `result`; `flush` does nothing."""

    mode = "wb"

    def __init__(self, upload: Upload) -> None:
        self._upload = upload
        self.result: Written | None = None

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        # `TextIOWrapper` places a byte order mark correctly only in a seekable file.
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        return self._upload.seek(offset, whence)

    def tell(self) -> int:
        return self._upload.position

    def write(self, data: ReadableBuffer) -> int:
        if self.closed:
            raise ValueError("write to closed file")
        return self._upload.write(memoryview(data))

    def close(self) -> None:
        if not self.closed:
            super().close()
            self.result = self._upload.commit()

    def discard(self) -> None:
        """Closes the file without changing anything on the node."""
        super().close()
        self._upload.abort()

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        if error_type:
            self.discard()
        self.close()

    def __del__(self) -> None:
        if not self.closed:
            self.discard()
            warnings.warn(f"{self._upload.path} was never closed, so it was not written", RuntimeWarning, stacklevel=2)


class _TextWriter(io.TextIOWrapper):
    buffer: Any

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        if error_type:
            self.buffer.discard()
        self.close()

    def __del__(self) -> None:
        """Leaves an unclosed file to the writer's finaliser. The inherited one would commit it."""


class _RawReader(io.RawIOBase):
    mode = "rb"

    def __init__(self, download: Download) -> None:
        self._download = download

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        return self._download.seek(offset, whence)

    def readinto(self, buffer: WriteableBuffer) -> int:
        target = memoryview(buffer).cast("B")
        piece = self._download.peek()[: len(target)]
        target[: len(piece)] = piece
        self.seek(len(piece), os.SEEK_CUR)
        return len(piece)

    def close(self) -> None:
        super().close()
        self._download.close()

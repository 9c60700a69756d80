"""The open files and transactions of the fsspec filesystem."""

from __future__ import annotations

import io
import os
import tempfile
import weakref
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from fsspec.spec import AbstractBufferedFile
from fsspec.transaction import Transaction

from .. import Nexus, Point
from ..errors import ConflictError, InvalidArgumentError, LimitExceededError, NotFoundError
from ..models import WriteStepParam

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

# In Base64, this much content fills the largest JSON body that a node accepts.
_BATCH_BYTES = 48 << 20
_REPLACED = (ConflictError, NotFoundError, IsADirectoryError, NotADirectoryError, InvalidArgumentError)


class Opened(NamedTuple):
    """The version of a file that was opened, and the points in history at which to look for it."""

    path: str
    details: dict[str, Any]
    points: list[Point | None]


class VersionFile(AbstractBufferedFile):
    """Reads ranges of one version, even after the file was replaced or removed, and after pickling."""

    def __init__(self, fs: Any, path: str, opened: Opened, **options: Any) -> None:
        self._opened, self.details = opened, opened.details
        self._first_point = 0
        super().__init__(fs, path, "rb", opened=opened, **options)

    def _fetch_range(self, start: int, end: int) -> bytes:
        client: Nexus = self.fs.client
        path, details, points = self._opened
        length, cause = min(end, details["size"]) - start, None
        if length <= 0:
            return b""
        for index in range(self._first_point, len(points)):
            try:
                content = client.read(path, at=points[index], offset=start, length=length, if_match=details["etag"])
            except _REPLACED as error:
                cause = error
            else:
                self._first_point = index
                return content.data
        message = "the file has changed, and the version that was opened is no longer stored; open it again"
        raise ConflictError(message, {"path": path}) from cause


class DeferredFile(io.BufferedIOBase):
    """A file of a transaction. Its content stays on this machine until the commit."""

    mode = "wb"

    def __init__(self, client: Nexus, path: str, exclusive: bool) -> None:
        self._client, self.path, self.exclusive = client, path, exclusive
        # A closed file holds neither memory nor a descriptor, so a transaction can have thousands.
        descriptor, self.local_path = tempfile.mkstemp(prefix="nexus-transaction-")
        self._content = os.fdopen(descriptor, "wb")
        self.removal = weakref.finalize(self, os.unlink, self.local_path)

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        return self._content.seek(offset, whence)

    def tell(self) -> int:
        return self._content.tell()

    def write(self, data: ReadableBuffer) -> int:
        return self._content.write(data)

    def close(self) -> None:
        self._content.close()
        super().close()

    def commit(self) -> None:
        _commit(self._client, [self])
        self.discard()

    def discard(self) -> None:
        self.close()
        self.removal()

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        if error_type:
            self.discard()
        self.close()


class AtomicTransaction(Transaction):
    """Writes all files in one commit. The base class commits them one after another."""

    def start(self) -> None:
        # The base class would drop the files of the outer transaction.
        if self.fs._intrans:
            raise InvalidArgumentError("a transaction is already open, and transactions cannot be nested")
        super().start()

    def complete(self, commit: bool = True) -> None:
        try:
            if commit:
                _commit(self.fs.client, self.files)
        finally:
            super().complete(commit=False)


def _commit(client: Nexus, files: Sequence[DeferredFile]) -> None:
    """Sends one batch. A staging file would not have the roles of its destination, and would stay in history."""
    for file in files:
        if not file.closed:
            raise InvalidArgumentError("close the file before the transaction ends", {"path": file.path})
    files = [file for file in files if file.removal.alive]
    if sum(os.path.getsize(file.local_path) for file in files) >= _BATCH_BYTES:
        raise LimitExceededError(
            f"nothing was written, because a transaction must hold less than {_BATCH_BYTES >> 20} MiB; "
            "write large files outside it, where each file is still replaced atomically"
        )
    steps: list[WriteStepParam] = []
    for file in files:
        step: WriteStepParam = {"op": "write", "path": file.path, "content": Path(file.local_path).read_bytes()}
        steps.append({**step, "parents": True, "if_none_match": "*" if file.exclusive else None})
    if steps:
        client.batch(steps)

"""Reads and changes files for a model, and refuses to overwrite what the model has not seen."""

import threading
from collections.abc import Callable, Hashable
from contextlib import suppress
from typing import NamedTuple

from .. import Nexus
from .._warnings import warn_of
from ..errors import (
    AlreadyExistsError,
    ConflictError,
    InvalidArgumentError,
    LimitExceededError,
    NexusError,
    NotFoundError,
)
from ..models import Written
from ._common import Recent, unless_missing

_READ_BYTES_MAX = 64 << 20
_EDIT_ATTEMPTS = 64
_CHANGED = "the file is unread, or was changed after you read it; read it, and then repeat your change"
_UNREAD = "the file exists, and you have not read all of its current content; read it first, or edit a part of it"
_ALL_LINES = -1


class _Seen(NamedTuple):
    etag: str
    unread: int
    """One bit for each line that the model has not been shown."""


_OUTDATED = _Seen("", _ALL_LINES)


class Guard:
    """Remembers the reads of each conversation, which `conversation` identifies."""

    def __init__(self, client: Nexus, conversation: Callable[[], Hashable] = lambda: None) -> None:
        self._client = client
        self._seen: Recent[_Seen] = Recent(conversation)
        self._lock = threading.Lock()

    def fetch(self, path: str) -> tuple[bytes, str]:
        """Returns the content and its etag. The content does not count as seen until `shown` is called."""
        with self._client.path(path).open("rb") as file:
            if file.size > _READ_BYTES_MAX:
                raise LimitExceededError("the file is larger than 64 MiB, so it cannot be read in one piece")
            return file.read(), file.etag or ""

    def shown(self, path: str, etag: str, lines: range = range(0), total: int = 0) -> None:
        """Records that the model got these of `total` lines, or by default the whole file."""
        with self._lock:
            seen = self._seen.get(path)
            unread = seen.unread if seen and seen.etag == etag else _ALL_LINES
            self._seen.put(path, _Seen(etag, unread & _bits(range(total)) & ~_bits(lines)))

    def write(self, path: str, data: bytes) -> bool:
        """Creates a file, or replaces one that was seen. Returns whether others' changes were merged in."""
        seen = self._seen.get(path)
        base = seen.etag if seen and not seen.unread else None
        try:
            written = self._client.write(path, data, based_on=base, exclusive=base is None, parents=base is None)
        except AlreadyExistsError:
            current, etag = self.fetch(path)
            if current != data:
                # Otherwise, the model could delete the file unread and create it again.
                self._seen.put(path, seen or _OUTDATED)
                raise ConflictError(_UNREAD) from None
            self.shown(path, etag)
            return False
        except (ConflictError, NotFoundError) as error:
            if base is None or _is_fenced(error):
                raise
            self._seen.put(path, _OUTDATED)
            raise ConflictError(_CHANGED) from error
        self._seen.put(path, _OUTDATED if written.merged else _Seen(_etag(written), 0))
        return written.merged

    def edit(self, path: str, change: Callable[[str], str], *, by_line_number: bool = False) -> str:
        """Applies `change` to the current text, again if another writer intervenes, and returns the result."""
        for _ in range(_EDIT_ATTEMPTS):
            data, etag = self.fetch(path)
            seen = self._seen.get(path) or _Seen(etag, _ALL_LINES)
            if by_line_number and seen.etag != etag:
                raise ConflictError(_CHANGED)
            text = change(as_text(data))
            try:
                written = self._client.write(path, text, if_match=etag)
            except ConflictError as error:
                if _is_fenced(error):
                    raise
                continue
            edited = _Seen(_etag(written), _ALL_LINES if seen.unread else 0)
            self._seen.put(path, edited if seen.etag == etag else _OUTDATED)
            return text
        raise ConflictError("other writers keep changing the file; try again later")

    def remove(self, path: str) -> None:
        """Removes a file or a tree, unless a file that was read has changed since."""
        etag = None
        for file, seen in self._seen.within(path).items():
            with unless_missing():
                stat = self._client.stat(file, no_follow=True)
                if stat.kind == "file" and stat.etag != seen.etag:
                    raise ConflictError(_CHANGED if file == path else f"{file.removeprefix(f'{path}/')}: {_CHANGED}")
                if stat.kind == "file" and file == path:
                    etag = seen.etag
        self._client.remove(path, recursive=etag is None, if_match=etag)
        self._seen.take(path)

    def rename(self, old: str, new: str) -> None:
        warn_of(self._client.rename(old, new, replace="refuse", parents=True))
        for path, seen in self._seen.take(old).items():
            self._seen.put(new + path.removeprefix(old), seen)


def as_text(data: bytes) -> str:
    with suppress(UnicodeDecodeError):
        if b"\0" not in data:
            return data.decode()
    raise InvalidArgumentError("the file is not UTF-8 text")


def with_line_ends_of(text: str, old: str, new: str) -> tuple[str, str]:
    """Converts a replacement for a file with CRLF, because models write line endings as LF."""
    if "\r\n" not in text or "\r" in old + new or ("\n" in old and old in text.replace("\r\n", "\r")):
        return old, new
    return old.replace("\n", "\r\n"), new.replace("\n", "\r\n")


def describe(error: NexusError | ValueError) -> str:
    """Returns the message for a model. It omits the details, whose paths are those of the node."""
    if not isinstance(error, NexusError):
        return str(error)
    return error.message + ("; the change may have been applied" if error.outcome_unknown else "")


def _is_fenced(error: NexusError) -> bool:
    return "token" in error.context


def _bits(lines: range) -> int:
    return ((1 << len(lines)) - 1) << lines.start


def _etag(written: Written) -> str:
    return (written.stat.etag if written.stat else None) or ""

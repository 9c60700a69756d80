"""Conversations that are stored as JSON Lines, to which several processes may append."""

import json
from collections.abc import Sequence
from typing import Any, NamedTuple
from urllib.parse import quote

from .. import Nexus
from ..errors import ConflictError, CorruptError, InvalidArgumentError, NotFoundError
from ..models import Written
from ._common import Recent


class Version(NamedTuple):
    """One content of a transcript. The defaults stand for a missing file."""

    etag: str = ""
    number: int = 0
    size: int = 0


class Appended(NamedTuple):
    version: Version
    added_bytes: int

    def follows(self, earlier: Version) -> bool:
        """Whether nobody else changed the transcript between `earlier` and this append."""
        return (self.version.number, self.version.size) == (earlier.number + 1, earlier.size + self.added_bytes)


class Transcripts:
    """Remembers the version of each transcript that its owner knows, so that no later item is removed unseen."""

    def __init__(self, client: Nexus) -> None:
        self._client = client
        self.seen: Recent[Version] = Recent()

    def fetch(self, path: str) -> tuple[bytes, Version]:
        """Returns the content, which does not count as seen."""
        try:
            content = self._client.read(path)
        except NotFoundError:
            return b"", Version()
        return content.data, Version(content.etag, content.version, len(content.data))

    def fetch_unchanged(self, path: str) -> tuple[bytes, Version]:
        """Like `fetch`, but fails if the transcript has changed since it was seen."""
        data, version = self.fetch(path)
        if data and (self.seen.get(path) or version).etag != version.etag:
            message = "another writer has changed the conversation; read it again before you remove anything"
            raise ConflictError(message, {"path": path})
        return data, version

    def read(self, path: str) -> list[Any]:
        data, version = self.fetch(path)
        self.seen.put(path, version)
        return decode(data, path)

    def append(self, path: str, items: Sequence[object]) -> Appended:
        data = encode(items)
        appended = Appended(_version(self._client.append(path, data, parents=True)), len(data))
        seen = self.seen.get(path)
        if seen is None or appended.follows(seen):
            self.seen.put(path, appended.version)
        return appended

    def replace(self, path: str, old: Version, items: Sequence[object]) -> None:
        self.seen.put(path, _version(self._client.write(path, encode(items), if_match=old.etag)))


def file_name(identifier: str) -> str:
    """Escapes an identifier, so that different ones never share a file or leave their directory."""
    if not identifier:
        raise InvalidArgumentError("the id of a session, project or subagent must not be empty")
    return quote(identifier, safe="").replace(".", "%2E")


def encode(items: Sequence[object]) -> bytes:
    # Text stays searchable. Half of a surrogate pair becomes its JSON escape.
    return "".join(json.dumps(item, ensure_ascii=False) + "\n" for item in items).encode(errors="backslashreplace")


def decode(data: bytes, path: str) -> list[Any]:
    items = []
    for number, line in enumerate(data.splitlines(), 1):
        try:
            if line.strip():
                items.append(json.loads(line))
        except ValueError as cause:
            message = "a line of the conversation is not JSON; correct it, or roll the file back"
            raise CorruptError(message, {"path": path, "line": str(number)}) from cause
    return items


def _version(written: Written) -> Version:
    stat = written.stat
    return Version(stat.etag or "", stat.version, stat.size) if stat else Version()

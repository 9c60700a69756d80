# Generated from _async/paths.py by `cargo xtask docs`. Do not edit.
"""Paths that read and change files."""

from __future__ import annotations

import functools
import io
from collections.abc import Generator
from contextlib import closing, suppress
from datetime import UTC, datetime
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Self

from .._sync_files import Openable
from .._codec import to_text
from .._pure_path import PathArg, PureNexusPath
from .._sessions import note_change
from .._warnings import warn_of
from ..errors import (
    AlreadyExistsError,
    InvalidArgumentError,
    IsDirectoryError,
    LimitExceededError,
    NotDirectoryError,
    NotFoundError,
    PermissionDeniedError,
    UnsupportedError,
)
from ..models import Stat
from .transfers import Download, Upload

if TYPE_CHECKING:
    from .client import Nexus

_LINKS_MAX = 40


class NexusPath(PureNexusPath, Openable):
    """A path on a node. Its methods behave like those of `pathlib.Path`, with `/` as the working directory."""

    def __init__(self, client: Nexus, *segments: PathArg) -> None:
        super().__init__((client.urls, client._transport.config.zone), *segments)
        self.client = client

    def stat(self, *, follow_symlinks: bool = True) -> Stat:
        return self.client.stat(str(self), at=self._at, no_follow=not follow_symlinks)

    def lstat(self) -> Stat:
        return self.stat(follow_symlinks=False)

    def exists(self, *, follow_symlinks: bool = True) -> bool:
        return self._kind(follow_symlinks) is not None

    def is_file(self) -> bool:
        return self._kind(follow_symlinks=True) == "file"

    def is_dir(self) -> bool:
        return self._kind(follow_symlinks=True) == "directory"

    def is_symlink(self) -> bool:
        return self._kind(follow_symlinks=False) == "symlink"

    def read_bytes(self) -> bytes:
        content = self.client.read(str(self), at=self._at)
        return content.data

    def read_text(
        self, encoding: str | None = None, errors: str | None = None, newline: str | None = None
    ) -> str:
        return io.TextIOWrapper(io.BytesIO(self.read_bytes()), encoding or "utf-8", errors, newline).read()

    def write_bytes(self, data: bytes | bytearray | memoryview) -> int:
        size = memoryview(data).nbytes
        self.client.write(self, data)
        return size

    def write_text(
        self, data: str, encoding: str | None = None, errors: str | None = None, newline: str | None = None
    ) -> int:
        self.write_bytes(data.replace("\n", newline or "\n").encode(encoding or "utf-8", errors or "strict"))
        return len(data)

    def iterdir(self) -> Generator[Self]:
        for entry in self.client.scandir(str(self), at=self._at):
            yield self / entry.path.rpartition("/")[2]

    def glob(self, pattern: str) -> Generator[Self]:
        if self.is_dir():
            with closing(self.client.glob(pattern, path=str(self), at=self._at)) as entries:
                for entry in entries:
                    if entry.kind == "directory" or not pattern.endswith("/"):
                        yield self / entry.path

    def rglob(self, pattern: str) -> Generator[Self]:
        return self.glob(f"**/{pattern}")

    def walk(self) -> Generator[tuple[Self, list[str], list[str]]]:
        """Yields each directory with the names of its directories and files, from the top down."""
        pending = [self]
        while pending:
            path = pending.pop()
            directories: list[str] = []
            files: list[str] = []
            for entry in self.client.scandir(str(path), at=self._at):
                (directories if entry.kind == "directory" else files).append(entry.path.rpartition("/")[2])
            yield path, directories, files
            pending += [path / name for name in reversed(directories)]

    def mkdir(self, mode: int = 0o755, parents: bool = False, exist_ok: bool = False) -> None:
        warn_of(self.client.mkdir(self, mode=f"{mode:04o}", parents=parents, exist_ok=exist_ok))

    def touch(self, mode: int = 0o644, exist_ok: bool = True) -> None:
        try:
            self.client.write(self, b"", exclusive=True, mode=f"{mode:04o}")
        except AlreadyExistsError:
            if not exist_ok:
                raise
            self.client.set_attributes(self, modified=datetime.now(UTC))

    def chmod(self, mode: int) -> None:
        self.client.set_attributes(self, mode=f"{mode & 0o7777:04o}")

    def unlink(self, missing_ok: bool = False) -> None:
        if self._kind(follow_symlinks=False) == "directory":
            raise IsDirectoryError("this is a directory; use `rmdir`", {"path": str(self)})
        try:
            self.client.remove(self)
        except NotFoundError:
            if not missing_ok:
                raise

    def rmdir(self) -> None:
        stat = self.lstat()
        if stat.kind != "directory":
            raise NotDirectoryError("this is not a directory; use `unlink`", {"path": str(self)})
        self.client.remove(self)

    def rename(self, target: PathArg) -> Self:
        warn_of(self.client.rename(self, moved := self._other(target)))
        return moved

    def replace(self, target: PathArg) -> Self:
        return self.rename(target)

    def copy(self, target: PathArg) -> Self:
        """Copies the file or directory tree on the node, without transferring its contents."""
        warn_of(self.client.copy(self, copied := self._other(target)))
        return copied

    def symlink_to(self, target: PathArg) -> None:
        self.client.symlink(path=self, target=str(target))

    def hardlink_to(self, target: PathArg) -> None:
        warn_of(self.client.hard_link(existing=self._other(target), path=self))

    def readlink(self) -> PurePosixPath:
        stat = self.lstat()
        if stat.target is None:
            raise InvalidArgumentError("this is not a symbolic link", {"path": str(self)})
        return PurePosixPath(stat.target)

    def resolve(self, strict: bool = False) -> Self:
        """Returns the path without symbolic links and `..`. With `strict`, the result must exist."""
        path, names, links = self / "/", list(self.parts), 0
        mounts = set()
        while names:
            name, target = names.pop(0), None
            path = path.parent if name == ".." else path / name
            # A confined key cannot see the directories above its own.
            with suppress(NotFoundError, NotDirectoryError, PermissionDeniedError):
                stat = path.lstat()
                target = stat.target
                if stat.mount:
                    mounts.add(path)
            if target is not None:
                if target.startswith("/") and mounts.intersection(path.parents):
                    message = "the link names an absolute path in a mounted zone; use the link without resolving it"
                    raise UnsupportedError(message, {"path": str(path)})
                path, names, links = path.parent, [*PurePosixPath(target).parts, *names], links + 1
            if links > _LINKS_MAX:
                raise LimitExceededError("too many symbolic links; check for a loop", {"path": str(self)})
        if strict:
            path.stat()
        return path

    def as_uri(self) -> str:
        """Returns the URL for fsspec, which names no node and is not percent-encoded."""
        return f"nexus:/{self}" if self._at is None else f"nexus://.nexus/at/{to_text(self._at)}{self}"

    def _other(self, target: PathArg) -> Self:
        if isinstance(target, PureNexusPath) and target._node != self._node:
            raise InvalidArgumentError("the target is on another node or zone; read the file and write it there")
        return self.joinpath("/", target)

    def _kind(self, follow_symlinks: bool) -> str | None:
        try:
            stat = self.stat(follow_symlinks=follow_symlinks)
        except (NotFoundError, NotDirectoryError) as error:
            # A missing snapshot or zone says nothing about the file.
            if "path" not in error.context:
                raise
            return None
        except LimitExceededError as error:
            if "loop" not in error.context:
                raise
            return None
        return stat.kind

    def _download(self, if_match: str | None, parents: bool) -> Download:
        if parents:
            raise InvalidArgumentError("`parents` applies only to writing; omit it")
        download = Download(self.client, str(self), self._at, if_match)
        download.start()
        return download

    def _upload(self, mode: str, if_match: str | None, parents: bool) -> Upload:
        note_change(self.client._scope)
        # The copy of the client keeps the current session, wherever the file is closed.
        client, path = self.client.with_options(session=self.client.session_name), self._current()
        send = client.append if mode == "a" else client.write
        end = None
        if mode == "a":
            end = 0
            with suppress(NotFoundError):
                stat = self.stat()
                end = stat.size
        return Upload(
            path, functools.partial(send, path, if_match=if_match, exclusive=mode == "x", parents=parents), end
        )

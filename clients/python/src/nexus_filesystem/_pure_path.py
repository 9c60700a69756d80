"""The operations on paths that need no request."""

from __future__ import annotations

import copy
import functools
import os
from datetime import datetime
from pathlib import PurePosixPath
from typing import Self, TypeAlias

from .errors import InvalidArgumentError


@functools.total_ordering
class PureNexusPath:
    """An absolute path on a node, with the methods of `pathlib.PurePosixPath`.

    It is deliberately not `os.PathLike`: `open` and `shutil.rmtree` would take it for a local path.
    """

    def __init__(self, node: object, *segments: PathArg) -> None:
        self._node = node
        self._pure = PurePosixPath("/", *map(_segment, segments))
        self._at: int | datetime | str | None = None

    def at(self, point: int | datetime | str | None) -> Self:
        """Returns a read-only view of this path at a revision, time or snapshot. None means now."""
        path = copy.copy(self)
        path._at = point
        return path

    @property
    def name(self) -> str:
        return self._pure.name

    @property
    def stem(self) -> str:
        return self._pure.stem

    @property
    def suffix(self) -> str:
        return self._pure.suffix

    @property
    def suffixes(self) -> list[str]:
        return self._pure.suffixes

    @property
    def parts(self) -> tuple[str, ...]:
        return self._pure.parts

    @property
    def parent(self) -> Self:
        return self / self._pure.parent

    @property
    def parents(self) -> tuple[Self, ...]:
        return tuple(self / parent for parent in self._pure.parents)

    def joinpath(self, *segments: PathArg) -> Self:
        path = copy.copy(self)
        path._pure = self._pure.joinpath(*map(_segment, segments))
        return path

    def with_name(self, name: str) -> Self:
        return self / self._pure.with_name(name)

    def with_stem(self, stem: str) -> Self:
        return self / self._pure.with_stem(stem)

    def with_suffix(self, suffix: str) -> Self:
        return self / self._pure.with_suffix(suffix)

    def relative_to(self, other: PathArg) -> PurePosixPath:
        return self._pure.relative_to(str(other))

    def is_relative_to(self, other: PathArg) -> bool:
        return self._pure.is_relative_to(str(other))

    def match(self, pattern: str) -> bool:
        return self._pure.match(pattern)

    def absolute(self) -> Self:
        return self

    def is_absolute(self) -> bool:
        return True

    def as_posix(self) -> str:
        return str(self)

    def __truediv__(self, segment: PathArg) -> Self:
        return self.joinpath(segment)

    def __str__(self) -> str:
        return str(self._pure)

    def __repr__(self) -> str:
        return f"{type(self).__name__}({str(self)!r})" + ("" if self._at is None else f".at({self._at!r})")

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, PureNexusPath):
            return NotImplemented
        return (self._node, self._pure, self._at) == (other._node, other._pure, other._at)

    def __lt__(self, other: PureNexusPath) -> bool:
        return self._pure < other._pure if isinstance(other, PureNexusPath) else NotImplemented

    def __hash__(self) -> int:
        return hash(self._pure)

    def _current(self) -> str:
        """Returns the path for a request that would ignore its point in history."""
        if self._at is not None:
            message = "a path in the past can only be read, with its own methods; use `path.at(None)` for the present"
            raise InvalidArgumentError(message, {"path": str(self)})
        return str(self)


PathArg: TypeAlias = str | PurePosixPath | PureNexusPath


def _segment(path: PathArg) -> str:
    text = path._current() if isinstance(path, PureNexusPath) else os.fspath(path)
    # pathlib would keep exactly two leading slashes.
    return "/" + text.lstrip("/") if text.startswith("/") else text

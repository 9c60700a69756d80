"""The fsspec filesystem behind `nexus://` URLs, for pandas, pyarrow, dask, zarr, DuckDB and other libraries."""

from __future__ import annotations

import hashlib
import io
import os
import posixpath
import re
import shutil
import sys
import warnings
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from glob import escape, has_magic
from pathlib import PurePosixPath
from typing import Any, BinaryIO, cast
from weakref import WeakValueDictionary

from fsspec.callbacks import DEFAULT_CALLBACK
from fsspec.implementations.local import LocalFileSystem
from fsspec.spec import AbstractFileSystem, _Cached, make_instance
from fsspec.utils import check_contained

from .. import AsyncNexus, Nexus, NexusPath, Point, errors
from .._blocking import blocking
from .._codec import to_text
from .._sessions import Origin
from .._warnings import warn_of
from ..models import RenameStepParam, Sharing, Stat
from ._common import entries, rebased, unless_missing
from ._fsspec_files import AtomicTransaction, DeferredFile, Opened, VersionFile

Info = dict[str, Any]

_IN_THE_PAST = re.compile(r"/\.nexus/at/([^/]+)")
_WRITE_MODES = {"overwrite": "wb", "create": "xb", "append": "ab"}
# Libraries pass these options of fsspec to any filesystem. They concern an event loop or a cache of listings, and a
# synchronous filesystem without that cache has nothing to do for them.
_COMMON_OPTIONS = ("asynchronous", "loop", "use_listings_cache", "listings_expiry_time", "max_paths")


class _Instances(_Cached):
    """fsspec shares the instances whose arguments print alike, but these may have different keys."""

    def __init__(cls, *args: Any) -> None:
        super().__init__(*args)
        # An instance that nobody uses must not keep its client, or an outdated profile, for ever.
        cls._cache: WeakValueDictionary[str, Any] = WeakValueDictionary()

    def __call__(cls, *args: Any, **options: Any) -> Any:
        variables = sorted(item for item in os.environ.items() if item[0].startswith("NEXUS_"))
        client = options.get("client")
        options["_identity"] = id(client) if client else hashlib.sha256(ascii(variables).encode()).hexdigest()
        instance = super().__call__(*args, **options)
        # Each thread has its own instances, but its tasks share them.
        instance._origin = Origin()
        return instance


class NexusFileSystem(AbstractFileSystem, metaclass=_Instances):
    """A zone as an fsspec filesystem. `nexus://a/b` is the path `/a/b`, and `nexus://.nexus/at/POINT/a/b` is its past.

    Args:
        client: The client to use, instead of `options`.
        at: A revision, time or snapshot to show, read-only.
        endpoint_url: The `url` of `Nexus`. fsspec itself uses the name `url` for the file.
        options: The other arguments of `Nexus`, such as `key` and `session`.
    """

    protocol = "nexus"
    root_marker = "/"
    transaction_type = AtomicTransaction

    def __init__(
        self,
        *,
        client: Nexus | AsyncNexus | None = None,
        at: Point | None = None,
        endpoint_url: str | Sequence[str] | None = None,
        _identity: object = None,
        **options: Any,
    ) -> None:
        super().__init__(**{name: options.pop(name) for name in _COMMON_OPTIONS if name in options})
        if not options.pop("auto_mkdir", True):
            raise errors.UnsupportedError("a write always creates missing directories; omit `auto_mkdir`")
        if options.pop("anon", False):
            # pandas tries this while it handles a refusal, which is the error that the user needs.
            if isinstance(refusal := sys.exception(), PermissionError):
                raise refusal
            raise errors.UnsupportedError("`anon` is not supported; pass an API key as `key`")
        if "url" in options:
            raise errors.InvalidArgumentError("fsspec reserves the option `url`; pass the node's URL as `endpoint_url`")
        if client and (options or endpoint_url is not None):
            raise errors.InvalidArgumentError(
                f"`client` cannot be combined with {', '.join(options) or 'endpoint_url'}"
            )
        self.client = blocking(client) if client else Nexus(endpoint_url, **options)
        self.at = at

    @property
    def client(self) -> Nexus:
        """The client, which follows the caller's `session` block even in the threads of a library such as pyarrow."""
        session = self._origin.session(self._client._scope)
        return self._client if session is None else self._client.with_options(session=session)

    @client.setter
    def client(self, client: Nexus) -> None:
        self._client, self._origin = client, Origin()

    def __reduce__(self) -> tuple[Any, ...]:
        """Carries the open `session` block into the processes of a library such as dask."""
        options, client = self.storage_options, self._client
        # The scheduler of a local dask cluster pickles tasks in a thread of its own.
        session = self._origin.session(client._scope, in_any_thread=True) or client.session_name
        if session != client._session:
            bound = {"client": client.with_options(session=session)} if options.get("client") else {"session": session}
            options = options | bound
        return make_instance, (type(self), self.storage_args, options)

    def to_dict(self, *, include_password: bool = True) -> dict[str, Any]:
        fields = super().to_dict(include_password=include_password)
        return {name: value for name, value in fields.items() if include_password or name != "key"}

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        return [_name(one) for one in path] if isinstance(path, list) else _name(path)

    def unstrip_protocol(self, name: str) -> str:
        return f"nexus:/{_name(name)}"

    def info(self, path: str, **_: Any) -> Info:
        return _info(_name(path), self._stat(path))

    # The inherited versions of the next methods take an outage or a wrong key for a missing file.
    def exists(self, path: str, **_: Any) -> bool:
        return self._kind(path) is not None

    def isdir(self, path: str) -> bool:
        return self._kind(path) == "directory"

    def isfile(self, path: str) -> bool:
        return self._kind(path) == "file"

    def find(
        self, path: str, maxdepth: int | None = None, withdirs: bool = False, detail: bool = False, **_: Any
    ) -> Any:
        if maxdepth is not None and maxdepth < 1:
            raise errors.InvalidArgumentError("maxdepth must be at least 1")
        found = []
        with unless_missing():
            found.append(self.info(path))
        if found and found[0]["type"] == "directory":
            found.extend(self._list(path, maxdepth))
        wanted = {info["name"]: info for info in found if withdirs or info["type"] != "directory"}
        return dict(sorted(wanted.items())) if detail else sorted(wanted)

    def ls(self, path: str, detail: bool = True, **_: Any) -> list[Any]:
        try:
            found = list(self._list(path, 1))
        except NotADirectoryError:
            found = [self.info(path)]
        return found if detail else [info["name"] for info in found]

    def expand_path(
        self, path: Any, recursive: bool = False, maxdepth: int | None = None, assume_literal: bool = False, **_: Any
    ) -> list[str]:
        """Expands patterns, but takes an existing name such as `f[1]` literally."""
        found = set()
        for name in [path] if isinstance(path, str | os.PathLike | NexusPath) else path:
            pattern = None if assume_literal else self._pattern(name)
            with suppress(FileNotFoundError):
                found.update(super().expand_path([pattern or name], recursive, maxdepth, assume_literal=not pattern))
        if not found:
            raise FileNotFoundError(path)
        return sorted(found)

    def copy(
        self,
        path1: Any,
        path2: Any,
        recursive: bool = False,
        maxdepth: int | None = None,
        on_error: str | None = None,
        **options: Any,
    ) -> None:
        path1, path2 = _paired(self, path1, self, path2, recursive, maxdepth)
        super().copy(path1, path2, recursive, maxdepth, on_error, **options)

    def get(
        self,
        rpath: Any,
        lpath: Any,
        recursive: bool = False,
        callback: Any = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **options: Any,
    ) -> None:
        rpath, lpath = _paired(self, rpath, LocalFileSystem(), lpath, recursive, maxdepth)
        super().get(rpath, lpath, recursive, callback, maxdepth, **options)

    def put(
        self,
        lpath: Any,
        rpath: Any,
        recursive: bool = False,
        callback: Any = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **options: Any,
    ) -> None:
        if recursive or has_magic(str(lpath)):
            _refuse_data_folders(lpath, recursive, maxdepth)
        lpath, rpath = _paired(LocalFileSystem(), lpath, self, rpath, recursive, maxdepth)
        super().put(lpath, rpath, recursive, callback, maxdepth, **options)

    def created(self, path: str) -> datetime:
        return self._stat(path).created

    def modified(self, path: str) -> datetime:
        return self._stat(path).modified

    def cat_file(self, path: str, start: int | None = None, end: int | None = None, **options: Any) -> bytes:
        if start is None and end is None and not options:
            path, at = self._locate(path)
            return self.client.read(path, at=at).data
        if start is not None and end is not None and 0 <= start < end and not options:
            # zarr reads each chunk of a shard like this, and opening the file would take two more requests.
            path, at = self._locate(path)
            return self.client.read(path, at=at, offset=start, length=end - start).data
        with self.open(path, "rb", **{"cache_type": "none", **options}) as file:
            wanted = range(file.size)[start:end]
            file.seek(wanted.start)
            return bytes(file.read(len(wanted)))

    def get_file(
        self, rpath: str, lpath: Any = None, callback: Any = DEFAULT_CALLBACK, outfile: Any = None, **options: Any
    ) -> None:
        """Downloads in one request, instead of one for each block."""
        if options or outfile is not None or not isinstance(lpath, str | os.PathLike):
            if not self._skips(rpath):
                super().get_file(rpath, lpath, callback, outfile, **options)
            return
        path, at = self._locate(rpath)
        try:
            with self.client.path(path).at(at).open("rb") as source:
                if not source.size and self._skips(rpath):
                    return
                os.makedirs(os.path.dirname(lpath) or ".", exist_ok=True)
                callback.set_size(source.size)
                with open(lpath, "wb") as target:
                    while piece := source.read(min(source.size, self.blocksize)):
                        callback.relative_update(target.write(piece))
        except errors.IsDirectoryError:
            os.makedirs(lpath, exist_ok=True)

    def pipe_file(self, path: str, value: bytes, mode: str = "overwrite", **options: Any) -> None:
        self._write(path, io.BytesIO(value), mode, **options)

    def put_file(
        self, lpath: str, rpath: str, callback: Any = DEFAULT_CALLBACK, mode: str = "overwrite", **options: Any
    ) -> None:
        if os.path.isdir(lpath):
            self.makedirs(rpath, exist_ok=True)
            return
        callback.set_size(os.path.getsize(lpath))
        with open(lpath, "rb") as source:
            self._write(rpath, source, mode, **options)
            callback.relative_update(source.tell())

    def touch(self, path: str, truncate: bool = True, **options: Any) -> None:
        if truncate or not self.exists(path):
            self.pipe_file(path, b"", "overwrite" if truncate else "create", **options)
        else:
            self.client.set_attributes(self._writable(path), modified=datetime.now())

    def cp_file(self, path1: str, path2: str) -> None:
        source, at = self._locate(path1)
        kind = self.client.stat(source, at=at, no_follow=True).kind
        if kind == "file" and at is None and not self._intrans:
            warn_of(self.client.copy(source, self._writable(path2), replace="allow", parents=True))
        elif kind == "directory" or self.isdir(path1):
            self.makedirs(path2, exist_ok=True)
        elif not self._skips(path1):
            with self.open(path2, "wb") as target:
                super().get_file(path1, outfile=target)

    def mv(self, path1: Any, path2: Any, recursive: bool = False, maxdepth: int | None = None) -> None:
        """Renames in one commit, so files keep their history. It does not merge directories."""
        if maxdepth is not None:
            raise errors.UnsupportedError("mv does not support `maxdepth`; use copy and rm")
        if isinstance(path2, list):
            moves = list(zip(path1, path2, strict=True))
        elif isinstance(path1, list) or self._pattern(path1):
            sources = [path for path in self.expand_path(path1) if recursive or not self.isdir(path)]
            tops = _topmost(sources)
            moves = [_into([top], path2)[0] for top in tops] if isinstance(path1, list) else _into(tops, path2)
        elif _name(path1) == _name(path2) or not (str(path2).endswith("/") or self.isdir(path2)):
            moves = [(path1, path2)]
        else:
            moves = _into(self.ls(path1, detail=False) if str(path1).endswith("/") else [_name(path1)], path2)
        steps: list[RenameStepParam] = [
            {
                "op": "rename",
                "from": self._removable(old),
                "to": self._writable(new),
                "replace": "allow",
                "parents": True,
            }
            for old, new in moves
        ]
        if len({step["to"] for step in steps}) < len(steps):
            raise errors.InvalidArgumentError("several files would get the same name; give a list of destinations")
        if steps:
            warn_of(*self.client.batch(steps).changes)

    def mkdir(self, path: str, create_parents: bool = True, exist_ok: bool = False) -> None:
        warn_of(self.client.mkdir(self._writable(path), parents=create_parents, exist_ok=exist_ok))

    def makedirs(self, path: str, exist_ok: bool = False) -> None:
        self.mkdir(path, exist_ok=exist_ok)

    def rmdir(self, path: str) -> None:
        if self._stat(path).kind != "directory":
            raise errors.NotDirectoryError("this is not a directory; use rm", {"path": path})
        self.rm_file(path)

    def rm_file(self, path: str) -> None:
        self.client.remove(self._removable(path))

    def rm(self, path: Any, recursive: bool = False, maxdepth: int | None = None) -> None:
        if recursive and maxdepth is None:
            for top in _topmost(self.expand_path(path)):
                self._remove_tree(self._removable(top))
        else:
            super().rm(path, recursive, maxdepth)

    def _remove_tree(self, top: str) -> None:
        """Only empties restricted directories. Libraries overwrite a dataset by removing its directory and creating it
        again, which would open it to more people."""
        rules = {path: self.client.who(path, origin=True) for path in self._directories(top)}
        restricted = [path for path, it in rules.items() if _is_restricted(it, rules[top].path)]
        kept = {str(parent) for path in restricted for parent in PurePosixPath(path).parents}
        self._remove_except(top, kept.union(restricted))
        for path in restricted:
            warnings.warn(f"{path} stays without its files, because it is restricted; use `rmdir`", stacklevel=3)

    def _directories(self, top: str) -> list[str]:
        if self.client.stat(top, no_follow=True).kind != "directory":
            return []
        return [top, *(path for path, stat in entries(self.client, top, recursive=True) if stat.kind == "directory")]

    def _remove_except(self, path: str, kept: set[str]) -> None:
        if path not in kept:
            self.client.remove(path, recursive=True)
            return
        for entry in list(self.client.scandir(path)):
            self._remove_except(posixpath.join(path, posixpath.basename(entry.path)), kept)

    def _open(
        self,
        path: str,
        mode: str = "rb",
        autocommit: bool = True,
        if_match: str | None = None,
        opened: Opened | None = None,
        **caching: Any,
    ) -> Any:
        if "default_cache" in caching:
            # This is dask's name for the option.
            caching.setdefault("cache_type", caching.pop("default_cache"))
        if unknown := caching.keys() - {"block_size", "cache_type", "cache_options", "size"}:
            raise errors.InvalidArgumentError(f"open does not support the option `{min(unknown)}`")
        if mode == "rb":
            return VersionFile(self, path, opened or self._version(path, if_match), **caching)
        if mode not in _WRITE_MODES.values():
            raise errors.UnsupportedError(f"the mode {mode!r} is not supported; use r, w, x or a")
        path = self._writable(path)
        # The commit checks this again, atomically.
        if mode == "xb" and self.exists(path):
            raise errors.AlreadyExistsError("the file already exists", {"path": path})
        if autocommit:
            return self.client.path(path).open(cast(Any, mode), if_match=if_match, parents=True)
        if mode == "ab" or if_match is not None:
            raise errors.UnsupportedError("a transaction cannot append or use `if_match`; do that outside it")
        return DeferredFile(self.client, path, exclusive=mode == "xb")

    def _write(self, name: str, source: BinaryIO, mode: str, if_match: str | None = None, **options: Any) -> None:
        if self._intrans or options or _write_mode(mode) == "ab":
            with self.open(name, _write_mode(mode), if_match=if_match, **options) as target:
                shutil.copyfileobj(source, target)
        else:
            # Unlike an open file, this needs no temporary copy of large content.
            content = source.getvalue() if isinstance(source, io.BytesIO) else source
            self.client.write(
                self._writable(name), content, if_match=if_match, exclusive=mode == "create", parents=True
            )

    def _version(self, name: str, if_match: str | None) -> Opened:
        path, at = self._locate(name)
        revision = self.client.revision().revision
        stat = self._stat(name)
        if stat.kind == "directory":
            raise errors.IsDirectoryError("a directory cannot be opened as a file", {"path": path})
        if if_match not in (None, stat.etag):
            raise errors.ConflictError("the file no longer has the etag in `if_match`", {"path": path})
        # At the file's own revision, its directory may have had another name.
        return Opened(path, _info(name, stat), [at, stat.revision, revision])

    def _pattern(self, name: object) -> str | None:
        """Returns the name as a pattern in which the part that exists is escaped, or None if it is no pattern."""
        literal = name = _name(name)
        while has_magic(literal):
            path, at = self._locate(literal)
            if self.client.path(path).at(at).exists(follow_symlinks=False):
                break
            literal = posixpath.dirname(literal)
        rest = name[len(literal) :]
        return escape(literal) + rest if has_magic(rest) else None

    def _locate(self, name: str) -> tuple[str, Point | None]:
        name = _name(name)
        past = _IN_THE_PAST.match(name)
        return (name[past.end() :] or "/", past[1]) if past else (name, self.at)

    def _writable(self, name: str) -> str:
        path, at = self._locate(name)
        if at is not None:
            raise errors.PermissionDeniedError("the past is read-only", {"path": path, "at": to_text(at)})
        return path

    def _removable(self, name: str) -> str:
        if self._intrans:
            raise errors.UnsupportedError("a transaction cannot remove or rename; do that outside it", {"path": name})
        return self._writable(name)

    def _stat(self, name: str) -> Stat:
        path, at = self._locate(name)
        try:
            return self.client.stat(path, at=at)
        except errors.NotFoundError as error:
            # Libraries would take a point that does not exist for an empty directory.
            if at is not None and ("path" not in error.context or "oldest_readable" in error.context):
                raise errors.InvalidArgumentError(error.message, error.context) from error
            raise

    def _skips(self, name: str) -> bool:
        """Warns and returns true for a named pipe or socket, whose copy would be an empty file."""
        if special := self._stat(name).special:
            warnings.warn(f"{_name(name)} was left out, because it is a {special}; use `nexus cp`", stacklevel=3)
        return special is not None

    def _kind(self, name: str) -> str | None:
        with unless_missing():
            return self._stat(name).kind
        return None

    def _list(self, name: str, levels: int | None) -> Iterator[Info]:
        top, at = self._locate(name)
        for path, stat in entries(self.client, top, at, recursive=levels is None):
            info = _info(rebased(path, top, _name(name)), stat)
            yield info
            if levels and levels > 1 and stat.kind == "directory":
                yield from self._list(info["name"], levels - 1)


def _name(path: object) -> str:
    names = to_text(path).removeprefix("nexus://").split("/")
    return "/" + "/".join(name for name in names if name not in ("", "."))


def _info(name: str, stat: Stat) -> Info:
    return {
        "name": name,
        "type": "other" if stat.kind == "symlink" else stat.kind,
        "size": stat.size,
        "mtime": stat.modified.timestamp(),
        "created": stat.created.timestamp(),
        "etag": stat.etag,
        "version": stat.version,
        "revision": stat.revision,
    }


def _write_mode(mode: str) -> str:
    if mode not in _WRITE_MODES:
        raise errors.InvalidArgumentError(f"the mode {mode!r} is not supported; use overwrite, create or append")
    return _WRITE_MODES[mode]


def _paired(
    source_fs: Any, source: Any, target_fs: Any, target: Any, recursive: bool, maxdepth: int | None
) -> tuple[Any, Any]:
    """Lists the sources and targets for an existing name that fsspec would copy as it copies a pattern."""
    if (
        isinstance(source, list)
        or isinstance(target, list)
        or not (has_magic(str(source)) and source_fs.exists(source))
    ):
        return source, target
    sources = source_fs.expand_path([source], recursive, maxdepth, assume_literal=True)
    if not recursive or maxdepth is not None:
        sources = [path for path in sources if not source_fs.isdir(path)]
    top, destination = source_fs._strip_protocol(source), target_fs._strip_protocol(target)
    if (str(target).endswith("/") or target_fs.isdir(target)) and not str(source).endswith("/"):
        top = posixpath.dirname(top)
    targets = [rebased(path, top, destination).rstrip("/") or "/" for path in sources]
    if isinstance(target_fs, LocalFileSystem):
        check_contained(destination, targets)
    return sources, targets


def _refuse_data_folders(source: Any, recursive: bool, maxdepth: int | None) -> None:
    """Raises if an upload would include a node's data folder that it does not name."""
    local = LocalFileSystem()
    named = [local._strip_protocol(path) for path in (source if isinstance(source, list) else [source])]
    for top in named:
        for path in local.expand_path([top], recursive, maxdepth, assume_literal=os.path.exists(top)):
            folder, name = posixpath.split(path)
            is_marker = name == "FORMAT" and folder not in named and os.path.isfile(path)
            if is_marker and local.head(path).startswith(b"nexus data folder"):
                raise PermissionError(
                    f"{folder} is a node's data folder, with everybody's files; list the other sources, or name it"
                )


def _is_restricted(rules: Sharing, top: str) -> bool:
    """Returns whether a directory at or below `top` has a restriction or a denial of its own."""
    # A private fork shows as restricted. In it, the roles of the originals apply, unless it is removed as a whole.
    if rules.origin_restricted:
        return not PurePosixPath(rules.restricted_at or "/").is_relative_to(top)
    own = [it for it in rules.grants if it.path == rules.path]
    is_subfork = [it.subject for it in own] == ["system:system"]
    return any(it.role == "denied" for it in own) or (rules.restricted_at == rules.path and not is_subfork)


def _topmost(paths: list[str]) -> list[str]:
    listed = set(paths)
    return [path for path in paths if listed.isdisjoint(map(str, PurePosixPath(path).parents))]


def _into(paths: list[str], directory: str) -> list[tuple[str, str]]:
    """Pairs each path with its new path. Paths from several directories keep their layout, so none collide."""
    common = posixpath.commonpath([posixpath.dirname(path) for path in paths] or ["/"])
    return [(path, posixpath.join(_name(directory), posixpath.relpath(path, common))) for path in paths]

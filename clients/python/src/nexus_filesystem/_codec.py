"""Converts between Python values and the JSON of the API."""

import base64
import dataclasses
import functools
import stat
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import PurePosixPath
from typing import Any, TypeAlias, dataclass_transform, get_args, get_origin, get_type_hints

from ._pure_path import PureNexusPath

Point: TypeAlias = int | datetime | str
"""A point in history: a revision, a time or the name of a snapshot."""

_SECRET_WORDS = (
    "secret",
    "access_key",
    "token",
    "password",
    "invitation",
    "PublicLink.address",
    "Workflow.address",
    "Subscription.url",
)


@dataclass_transform(kw_only_default=True, frozen_default=True, field_specifiers=(dataclasses.field,))
class Model:
    """Makes each subclass a frozen dataclass whose `repr` hides secrets."""

    def __init_subclass__(cls) -> None:
        dataclasses.dataclass(frozen=True, kw_only=True, repr=False)(cls)

    def __repr__(self) -> str:
        model = type(self).__name__

        def shown(name: str, value: object) -> str:
            is_secret = isinstance(value, str) and any(word in f"{model}.{name}" for word in _SECRET_WORDS)
            return f"{name}=<hidden>" if is_secret else f"{name}={value!r}"

        return f"{model}({', '.join(shown(*field) for field in vars(self).items())})"


class StatResult(Model):
    """Gives `Stat` the most used attributes of `os.stat_result`."""

    kind: str
    size: int
    mode: str
    modified: datetime

    @property
    def st_size(self) -> int:
        return self.size

    @property
    def st_mtime(self) -> float:
        return self.modified.timestamp()

    @property
    def st_mode(self) -> int:
        return {"directory": stat.S_IFDIR, "symlink": stat.S_IFLNK}.get(self.kind, stat.S_IFREG) | int(self.mode, 8)


def to_json(value: object) -> object:
    """Converts a value that the `json` module does not know. A time without a zone is local time."""
    match value:
        case datetime():
            return value.astimezone(UTC).isoformat()
        case PurePosixPath():
            return str(value)
        case PureNexusPath():
            return value._current()
        case bytes() | bytearray() | memoryview():
            return {"base64": base64.b64encode(value).decode()}
        case Model():
            return {name.removesuffix("_"): field for name, field in vars(value).items()}
        case Mapping():
            return dict(value)
        case Sequence():
            return list(value)
    raise TypeError(f"a value of type {type(value).__name__} cannot be sent to the node")


def to_text(value: object) -> str:
    """Converts a value for use in a URL."""
    match value:
        case bool():
            return str(value).lower()
        case str():
            return value
        case int() | float():
            return str(value)
        case list() | tuple():
            return ",".join(map(to_text, value))
        case datetime() | PurePosixPath() | PureNexusPath():
            return str(to_json(value))
    raise TypeError(f"expected text, a number, a time or a path, not {type(value).__name__}")


@functools.cache
def decoder(annotation: Any) -> Callable[[Any], Any]:
    """Returns the function that converts parsed JSON to the annotated type."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if annotation is datetime:
        return datetime.fromisoformat
    if isinstance(annotation, type) and issubclass(annotation, Model):
        return functools.partial(_decode_model, annotation)
    if origin is list:
        inner = decoder(arguments[0])
        return lambda items: [inner(item) for item in items]
    if origin is dict:
        inner = decoder(arguments[1])
        return lambda items: {name: inner(item) for name, item in items.items()}
    if bytes in arguments:
        return lambda value: base64.b64decode(value["base64"]) if isinstance(value, dict) else value
    if arguments[1:] == (type(None),):
        inner = decoder(arguments[0])
        return lambda value: None if value is None else inner(value)
    return lambda value: value


def _decode_model(model: Any, fields: dict[str, Any]) -> Any:
    """Skips unknown fields, which a newer node may send."""
    return model(**{name: decode(fields[key]) for name, key, decode in _fields(model) if key in fields})


@functools.cache
def _fields(model: Any) -> list[tuple[str, str, Callable[[Any], Any]]]:
    return [(name, name.removesuffix("_"), decoder(hint)) for name, hint in get_type_hints(model).items()]

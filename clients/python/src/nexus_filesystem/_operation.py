"""The decorators that turn one generated signature into a method of both clients."""

from __future__ import annotations

import functools
import inspect
import json
import re
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterator
from types import MethodType
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar, get_type_hints, overload
from urllib.parse import quote

from ._codec import to_json, to_text
from ._request import Request, Retry, file_route
from .errors import InvalidArgumentError

P = ParamSpec("P")
R = TypeVar("R")


class Caller:
    """Marks the client whose methods block."""


class AsyncCaller:
    """Marks the client whose methods are coroutines."""


class Declaration:
    """An operation's route and signature."""

    def __init__(self, function: Callable[..., Any], method: str, route: str, body: bool, retry: Retry) -> None:
        self._function, self._method, self._route, self._body = function, method, route, body
        self._retry: Retry = "always" if method == "GET" else retry
        self.__doc__ = function.__doc__

    @functools.cached_property
    def returns(self) -> Any:
        return get_type_hints(self._function)["return"]

    @functools.cached_property
    def _signature(self) -> inspect.Signature:
        return inspect.signature(self._function)

    def request(self, *args: object, **kwargs: object) -> Request:
        # The function is empty. Calling it raises Python's own errors for wrong arguments.
        self._function(None, *args, **kwargs)
        route = self._route
        fields: dict[str, Any] = {}
        for name, value in self._signature.bind(None, *args, **kwargs).arguments.items():
            parameter = self._signature.parameters[name]
            if route == "files/{path}" and name == "path":
                route = file_route(value)
            elif f"{{{name}}}" in route:
                if value in ("", ".", ".."):
                    raise InvalidArgumentError(f"{value!r} is not a valid {name}")
                route = route.replace(f"{{{name}}}", quote(to_text(value), safe=""))
            elif value is not None or parameter.default is ...:
                fields[name.removesuffix("_")] = to_text(value) if parameter.annotation.startswith("Point") else value
        wait = (
            _seconds(fields["wait"]) if "wait" in fields else fields.get("wait_ms", fields.get("timeout_ms", 0)) / 1000
        )
        if not self._body:
            return Request(self._method, route, fields, retry=self._retry, wait=wait)
        body = json.dumps(fields, default=to_json, ensure_ascii=False, allow_nan=False).encode()
        return Request(self._method, route, {}, {"content-type": "application/json"}, body, self._retry, wait)

    def _as_method(self, function: Callable[..., Any], client: object) -> Any:
        functools.update_wrapper(function, self._function)
        return function if client is None else MethodType(function, client)


class Operation(Declaration, Generic[P, R]):
    @overload
    def __get__(self, client: AsyncCaller, owner: type) -> Callable[P, Coroutine[Any, Any, R]]: ...
    @overload
    def __get__(self, client: Caller, owner: type) -> Callable[P, R]: ...
    def __get__(self, client: object, owner: type) -> Any:
        def call(client: Any, /, *args: object, **kwargs: object) -> Any:
            return client._call(self.request(*args, **kwargs), self.returns)

        async def call_async(client: Any, /, *args: object, **kwargs: object) -> Any:
            return await call(client, *args, **kwargs)

        return self._as_method(call_async if issubclass(owner, AsyncCaller) else call, client)


class Stream(Declaration, Generic[P, R]):
    @overload
    def __get__(self, client: AsyncCaller, owner: type) -> Callable[P, AsyncGenerator[R]]: ...
    @overload
    def __get__(self, client: Caller, owner: type) -> Callable[P, Generator[R]]: ...
    def __get__(self, client: object, owner: type) -> Any:
        def call(client: Any, /, *args: object, **kwargs: object) -> Any:
            return client._stream(self.request(*args, **kwargs), self.returns.__args__[0])

        return self._as_method(call, client)


def operation(
    method: str, route: str, body: bool = False, retry: Retry = "never"
) -> Callable[[Callable[Concatenate[Any, P], R]], Operation[P, R]]:
    return lambda function: Operation(function, method, route, body, retry)


def stream(
    method: str, route: str, body: bool = False, retry: Retry = "never"
) -> Callable[[Callable[Concatenate[Any, P], Iterator[R]]], Stream[P, R]]:
    return lambda function: Stream(function, method, route, body, retry)


def _seconds(wait: object) -> float:
    """Parses the `wait` of a long poll. Any other form counts as the longest wait that a node allows."""
    match = re.fullmatch(r"(\d+)(ms|s|)", to_text(wait))
    return int(match[1]) / (1000 if match[2] == "ms" else 1) if match else 60

import asyncio
import contextlib
import inspect
import socket

import pytest
from relaying import Relay

from nexus_filesystem import AsyncNexus, AsyncNexusPath, AsyncWatch, Nexus
from nexus_filesystem._async_files import AsyncReader, AsyncWriter


class Blocking:
    """Runs the coroutines of an object, so that one test covers both clients."""

    def __init__(self, inner, runner):
        self.inner, self.runner = inner, runner

    def resolve(self, value):
        async def awaited():
            return await value

        if inspect.isawaitable(value):
            value = self.runner.run(awaited())
        kinds = contextlib.AbstractAsyncContextManager | AsyncNexusPath | AsyncWatch | AsyncReader | AsyncWriter
        return Blocking(value, self.runner) if isinstance(value, kinds) or inspect.isasyncgen(value) else value

    def __getattr__(self, name):
        member = getattr(self.inner, name)
        return (lambda *args, **kwargs: self.resolve(member(*args, **kwargs))) if callable(member) else member

    def __enter__(self):
        return self.__aenter__()

    def __exit__(self, *error):
        return self.__aexit__(*error)

    def __iter__(self):
        items = aiter(self.inner)
        with contextlib.suppress(StopAsyncIteration):
            while True:
                yield self.resolve(anext(items))


@pytest.fixture(params=["sync", "async"])
def connect(request, node):
    with asyncio.Runner() as runner, contextlib.ExitStack() as clients:

        def connect(url=node.url, key=node.key, **options):
            if request.param == "sync":
                return clients.enter_context(Nexus(url, key, **options))
            return clients.enter_context(Blocking(AsyncNexus(url, key, **options), runner))

        yield connect


@pytest.fixture
def relay(node):
    with Relay(node) as relay:
        yield relay


@pytest.fixture
def dead_url():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}"

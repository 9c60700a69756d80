"""What the asynchronous client does differently from the synchronous one. `_sync_io` has the same names."""

import asyncio
import os
from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Iterable
from typing import Any, TypeAlias

import anyio

from ._request import PIECE_BYTES
from .models import Written

Source: TypeAlias = Iterable[bytes] | AsyncIterable[bytes]

sleep = asyncio.sleep


def uncancelled() -> anyio.CancelScope:
    return anyio.CancelScope(shield=True)


def owner() -> Any:
    """Identifies who may share connections: the tasks of one event loop."""
    return os.getpid(), asyncio.get_running_loop()


def has_ended(owner: Any) -> bool:
    return bool(owner[0] != os.getpid() or owner[1].is_closed())


async def pieces(source: Source) -> AsyncGenerator[bytes]:
    # Iterating over a file would yield lines, which have no maximum length.
    if isinstance(source, AsyncIterable):
        if hasattr(source, "read"):
            while piece := await source.read(PIECE_BYTES):
                yield piece
        else:
            async for piece in source:
                yield piece
    elif hasattr(source, "read"):
        while piece := await asyncio.to_thread(source.read, PIECE_BYTES):
            yield piece
    else:
        for piece in source:
            yield piece


class Pipe:
    """Passes pieces to a request that runs in a task."""

    def __init__(self, send: Callable[[Source], Awaitable[Written]]) -> None:
        self._queue: asyncio.Queue[bytes] = asyncio.Queue()
        self._room = asyncio.Semaphore(2)
        self._task = asyncio.ensure_future(send(self._pieces()))
        self._task.add_done_callback(lambda _: self._room.release())

    async def put(self, piece: bytes) -> None:
        await self._room.acquire()
        if self._task.done():
            self._task.result()
        self._queue.put_nowait(piece)

    async def finish(self) -> Written:
        self._queue.put_nowait(b"")
        return await self._task

    def abort(self) -> None:
        self._task.cancel()

    async def _pieces(self) -> AsyncGenerator[bytes]:
        while piece := await self._queue.get():
            yield piece
            self._room.release()

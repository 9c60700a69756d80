"""What the synchronous client does differently from the asynchronous one. `_async_io` has the same names."""

import contextlib
import os
import queue
import threading
import time
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import CancelledError, Future
from typing import TypeAlias

from ._request import PIECE_BYTES
from .models import Written

Source: TypeAlias = Iterable[bytes]

sleep = time.sleep
uncancelled = contextlib.nullcontext


def owner() -> object:
    """Identifies who may share connections: the threads of one process."""
    return os.getpid()


def has_ended(owner: object) -> bool:
    return owner != os.getpid()


def pieces(source: Source) -> Generator[bytes]:
    # Iterating over a file would yield lines, which have no maximum length.
    if hasattr(source, "read"):
        while piece := source.read(PIECE_BYTES):
            yield piece
    else:
        yield from source


class Pipe:
    """Passes pieces to a request that runs in a thread."""

    def __init__(self, send: Callable[[Source], Written]) -> None:
        self._queue: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self._room = threading.Semaphore(2)
        self._result: Future[Written] = Future()
        threading.Thread(target=self._run, args=[send], name="nexus-upload", daemon=True).start()

    def put(self, piece: bytes) -> None:
        self._room.acquire()
        if self._result.done():
            self._result.result()
        self._queue.put(piece)

    def finish(self) -> Written:
        self._queue.put(b"")
        return self._result.result()

    def abort(self) -> None:
        self._queue.put(None)

    def _run(self, send: Callable[[Source], Written]) -> None:
        try:
            self._result.set_result(send(self._pieces()))
        except BaseException as error:
            self._result.set_exception(error)
        self._room.release()

    def _pieces(self) -> Generator[bytes]:
        while piece := self._queue.get():
            yield piece
            self._room.release()
        if piece is None:
            raise CancelledError

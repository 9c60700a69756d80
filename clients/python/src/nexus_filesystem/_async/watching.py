"""Follows the change feed."""

import math
import time
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Self

from .. import _async_io
from .._request import log
from ..errors import UnavailableError
from ..models import Event, EventPage

_POLL_SECONDS = 5


class AsyncWatch:
    """An iterator over changes, in order and without gaps or repeats. It needs no closing.

    To continue in another process, pass `position` to `watch` as `after`.
    """

    def __init__(self, poll: Callable[..., Awaitable[EventPage]], after: str, timeout: float | None) -> None:
        self._poll = poll
        self._timeout = math.inf if timeout is None else timeout
        self._events: deque[Event] = deque()
        self.position = self._next = after

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        deadline = time.monotonic() + self._timeout
        while not self._events:
            try:
                await self._fetch(min(max(deadline - time.monotonic(), 0), _POLL_SECONDS))
            except UnavailableError as error:
                if time.monotonic() >= deadline:
                    raise
                log.warning("the watch is waiting for the node: %s", error)
                await _async_io.sleep(1)
                continue
            if not self._events and time.monotonic() >= deadline:
                raise StopAsyncIteration
        event = self._events.popleft()
        self.position = f"{event.revision}.{event.sequence}" if self._events else self._next
        return event

    async def _fetch(self, seconds: float) -> None:
        page = await self._poll(after=self._next, wait=f"{math.ceil(seconds * 1000)}ms")
        self._events.extend(page.events)
        self._next = page.next
        if not page.events:
            self.position = page.next

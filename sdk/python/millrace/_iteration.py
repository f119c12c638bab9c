"""Iteration over a subscription, from threads and from asyncio."""

import asyncio
from collections.abc import AsyncIterator, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any, Self, TypeVar

from ._transport import Stop

T = TypeVar("T")


class Subscription(Generator[T, None, None]):
    """A generator that any thread can close. It also supports async for, and canceling that task closes it."""

    def __init__(self, source: Generator[T, None, None], stop: Stop) -> None:
        self._source, self._stop = source, stop

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aiter__(self) -> AsyncIterator[T]:
        thread = ThreadPoolExecutor(1, "millrace-subscription")  # quiet views would occupy all threads of the loop's own pool
        try:
            while (item := await asyncio.wrap_future(thread.submit(lambda: next(self, None)))) is not None:
                yield item
        finally:
            self.close()
            thread.shutdown(wait=False)

    def send(self, value: None, /) -> T:
        if self._stop.requested:
            raise StopIteration
        return self._source.send(value)

    def throw(self, *exception: Any) -> T:
        return self._source.throw(*exception)

    def close(self) -> None:
        """Ends the iteration, also in a thread that is waiting for a change."""
        self._stop.request()
        with suppress(ValueError):  # that thread ends the generator
            self._source.close()

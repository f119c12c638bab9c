"""Iteration over a subscription, from threads and from asyncio."""

import asyncio
from collections.abc import AsyncIterator, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from typing import Any, Self

from ._io import Stoppable, Stopped, complete
from ._subscription import Source


def _generate[T](source: Source[T]) -> Generator[T]:
    with closing(source), suppress(Stopped):
        while True:
            yield complete(source.next())


class Subscription[T](Generator[T]):
    """A generator that any thread can close. It also supports async for, and canceling that task closes it."""

    def __init__(self, source: Source[T], io: Stoppable) -> None:
        self._source, self._io = _generate(source), io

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
        if self._io.closed:
            raise StopIteration
        return self._source.send(value)

    def throw(self, *exception: Any) -> T:
        return self._source.throw(*exception)

    def close(self) -> None:
        """Ends the iteration, also in a thread that is waiting for a change."""
        self._io.close()
        with suppress(ValueError):  # that thread ends the generator
            self._source.close()


class AsyncSubscription[T]:
    """An asynchronous iterator. Canceling a task closes the subscription that its async for reads.

    Canceling anext, as a timeout does, leaves the subscription open and loses nothing.
    """

    def __init__(self, source: Source[T]) -> None:
        self._source, self._closed, self._waiting = source, False, False
        self._reading: asyncio.Task[T] | None = None  # outlives a canceled caller, and keeps the item for the next one

    def __del__(self) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def __aiter__(self) -> AsyncIterator[T]:
        try:
            while (item := await anext(self, None)) is not None:
                yield item
        except asyncio.CancelledError:
            self.close()
            raise

    async def __anext__(self) -> T:
        if self._closed:
            raise StopAsyncIteration
        if self._waiting:
            raise RuntimeError("another task is already waiting for this subscription")
        reading = self._reading = self._reading or asyncio.create_task(self._source.next(), name="millrace-subscription")
        self._waiting = True
        try:
            if not self._closed:  # a signal handler may have called close before there was a task to cancel
                await asyncio.wait([reading])
        finally:
            self._waiting = False
        if self._closed:
            self.close()
            raise StopAsyncIteration
        if reading.cancelled() or reading.exception():
            self.close()
        self._reading = None
        return reading.result()

    def close(self) -> None:
        """Ends the iteration, also in a task that is waiting for a change. Any thread or signal handler can call it."""
        self._closed, reading, source = True, self._reading, self._source

        def release(task: asyncio.Task[T]) -> None:
            source.close()
            if not task.cancelled():
                task.exception()  # keeps asyncio from logging an error that no caller waits for

        def cancel(task: asyncio.Task[T]) -> None:
            task.cancel()
            task.add_done_callback(release)  # the loop must stop watching the socket before it is closed

        if not reading or reading.get_loop().is_closed():
            source.close()
        elif reading.done():
            release(reading)
        else:
            reading.get_loop().call_soon_threadsafe(cancel, reading)

    async def aclose(self) -> None:
        """Is close, and waits until the connection is closed."""
        self.close()
        if self._reading:
            await asyncio.wait([self._reading])
            self._source.close()

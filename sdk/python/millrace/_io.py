"""The two ways to wait: by blocking a thread, and in an event loop.

The library's logic is written once, as coroutines that wait only through an IO. With Blocking they never suspend, so complete runs them without a loop.
"""

import asyncio
import socket
import threading
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Protocol, cast

from ._fork import ProcessLocal

_RECEIVE_BYTES = 1 << 16


class IO(Protocol):
    """The operations that wait. Times are in seconds, and an expired timeout raises TimeoutError."""

    async def connect(self, host: str, port: int, timeout: float) -> socket.socket: ...
    async def send(self, connected: socket.socket, data: bytes, timeout: float) -> None: ...
    async def receive(self, connected: socket.socket, timeout: float) -> bytes: ...
    async def sleep(self, seconds: float) -> None: ...
    async def compute[T](self, function: Callable[[], T]) -> T: ...


def complete[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Returns the result of a coroutine that waits only through Blocking."""
    try:
        coroutine.send(None)
    except StopIteration as returned:
        return cast(T, returned.value)
    coroutine.close()
    raise TypeError("Client cannot wait for an asynchronous function; use AsyncClient")


class Blocking:
    """Waits in the calling thread."""

    async def connect(self, host: str, port: int, timeout: float) -> socket.socket:
        return socket.create_connection((host, port), timeout)

    async def send(self, connected: socket.socket, data: bytes, timeout: float) -> None:
        connected.settimeout(timeout)
        connected.sendall(data)

    async def receive(self, connected: socket.socket, timeout: float) -> bytes:
        connected.settimeout(timeout)
        return connected.recv(_RECEIVE_BYTES)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251

    async def compute[T](self, function: Callable[[], T]) -> T:
        return function()


class Stopped(Exception):
    """Raised by the operations of a Stoppable after its close."""


class Stoppable(Blocking, ProcessLocal):
    """Blocks for one connection at a time, until another thread closes it."""

    closed = False

    def _reset(self) -> None:
        self._changed = threading.Condition()
        self._socket: socket.socket | None = None

    def close(self) -> None:
        with self._changed, suppress(OSError):
            self.closed = True
            self._changed.notify_all()
            if self._socket:
                self._socket.shutdown(socket.SHUT_RDWR)

    async def receive(self, connected: socket.socket, timeout: float) -> bytes:
        with self._changed:
            self._socket = connected
            self._check()
        try:
            return await super().receive(connected, timeout)
        finally:
            self._check()  # the end of the connection is then not the node's failure

    async def sleep(self, seconds: float) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self.closed, seconds)
            self._check()

    def _check(self) -> None:
        if self.closed:
            raise Stopped


class Asyncio:
    """Waits in the running event loop. Unlike asyncio's streams, an idle socket belongs to no loop, so it survives asyncio.run and a fork."""

    async def connect(self, host: str, port: int, timeout: float) -> socket.socket:
        loop = asyncio.get_running_loop()
        *others, last = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)

        async def attempt(family: int, address: Any) -> socket.socket:
            opened = socket.socket(family)
            try:
                opened.setblocking(False)
                async with asyncio.timeout(timeout):
                    await loop.sock_connect(opened, address)
            except BaseException:
                opened.close()
                raise
            return opened

        for other in others:
            with suppress(OSError):
                return await attempt(other[0], other[4])
        return await attempt(last[0], last[4])

    async def send(self, connected: socket.socket, data: bytes, timeout: float) -> None:
        async with asyncio.timeout(timeout):
            await asyncio.get_running_loop().sock_sendall(connected, data)

    async def receive(self, connected: socket.socket, timeout: float) -> bytes:
        await asyncio.sleep(0)  # sock_recv does not suspend while data keeps arriving, which would starve the other tasks
        async with asyncio.timeout(timeout):
            return await asyncio.get_running_loop().sock_recv(connected, _RECEIVE_BYTES)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def compute[T](self, function: Callable[[], T]) -> T:
        return await asyncio.to_thread(function)

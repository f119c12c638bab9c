"""Batched sending."""

import asyncio
import threading
from collections.abc import Callable, Mapping
from typing import Self

from ._client import AsyncClient, Client
from ._fork import ProcessLocal
from ._transport import log
from ._values import encode_record

_BATCH_BYTES, _BATCH_RECORDS = 1 << 20, 10_000  # by default, nginx refuses a larger body


class _Backlog:
    """The records that a producer has accepted. It holds the next batch while the previous one is being sent."""

    def __init__(self) -> None:
        self._batch: list[bytes] = []
        self._bytes = self.accepted = self.stored = 0
        self.error: BaseException | None = None

    def has_room(self) -> bool:
        return self._bytes < _BATCH_BYTES and len(self._batch) < _BATCH_RECORDS

    def idle(self) -> bool:
        """Reports whether all records are stored. The sender ends then, and the next record needs a new one."""
        return self.stored == self.accepted

    def add(self, line: bytes) -> None:
        self._batch.append(line)
        self._bytes += len(line) + 1
        self.accepted += 1

    def advance(self, stored: list[bytes]) -> list[bytes]:
        """Counts a batch as stored, and returns the next one."""
        self.stored += len(stored)
        batch, self._batch = self._batch, []
        if self._bytes > _BATCH_BYTES and len(batch) > 1:  # there was room before the last record
            self._batch.append(batch.pop())
        self._bytes = sum(len(line) + 1 for line in self._batch)
        return batch

    def reached(self, condition: Callable[[], bool]) -> bool:
        if self.error:
            raise self.error
        return condition()


class Producer(ProcessLocal):
    """Sends records in order, exactly once. Those that arrive during one request form the next one. Threads can share it.

    After a batch has failed, nothing more is sent, and all calls raise that error. Leaving a with block flushes.
    """

    def __init__(self, client: Client, stream: str) -> None:
        if isinstance(client, AsyncClient):  # its send would return without sending, and the records would count as stored
            raise TypeError("Producer needs a Client; use AsyncProducer with an AsyncClient")
        self._client, self._stream = client, stream
        super().__init__()

    def _reset(self) -> None:
        self._changed, self._backlog = threading.Condition(), _Backlog()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.flush()

    def send(self, record: Mapping[str, object]) -> None:
        """Queues a record. It waits while the next batch is full."""
        line = encode_record(record)
        self._reset_if_forked()
        with self._changed:
            self._await(self._backlog.has_room)
            if self._backlog.idle():  # the interpreter's exit waits for this thread, and so for the queued records
                threading.Thread(target=self._run, name="millrace-producer", daemon=False).start()
            self._backlog.add(line)

    def flush(self) -> None:
        """Waits until the records that were queued so far are durable."""
        self._reset_if_forked()
        with self._changed:
            wanted = self._backlog.accepted
            self._await(lambda: self._backlog.stored >= wanted)

    def _await(self, condition: Callable[[], bool]) -> None:
        self._changed.wait_for(lambda: self._backlog.reached(condition))

    def _run(self) -> None:
        batch: list[bytes] = []
        while batch := self._advance(batch):
            try:
                self._client.send(self._stream, batch)
            except Exception as error:
                log.exception("the producer of %s has stopped", self._stream)
                with self._changed:
                    self._backlog.error = error
                    self._changed.notify_all()
                return

    def _advance(self, stored: list[bytes]) -> list[bytes]:
        with self._changed:
            self._changed.notify_all()
            return self._backlog.advance(stored)


class AsyncProducer(ProcessLocal):
    """Is Producer for asyncio, which tasks can share. Flush it before the event loop ends, for example by leaving an async with block."""

    def __init__(self, client: AsyncClient, stream: str) -> None:
        if isinstance(client, Client):
            raise TypeError("AsyncProducer needs an AsyncClient; use Producer with a Client")
        self._client, self._stream = client, stream
        super().__init__()

    def _reset(self) -> None:
        self._changed, self._backlog = asyncio.Event(), _Backlog()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.flush()

    async def send(self, record: Mapping[str, object]) -> None:
        """Queues a record. It waits while the next batch is full. If the call is canceled, the record was not queued."""
        line = encode_record(record)
        self._reset_if_forked()
        await self._await(self._backlog.has_room)
        if self._backlog.idle():
            self._sender = asyncio.create_task(self._run(), name="millrace-producer")  # the loop keeps only a weak reference
            self._sender.add_done_callback(self._ended)
        self._backlog.add(line)

    async def flush(self) -> None:
        """Waits until the records that were queued so far are durable. Canceling the call does not stop their delivery."""
        self._reset_if_forked()
        wanted = self._backlog.accepted
        await self._await(lambda: self._backlog.stored >= wanted)

    async def _await(self, condition: Callable[[], bool]) -> None:
        while not self._backlog.reached(condition):
            await self._changed.wait()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    async def _run(self) -> None:
        batch: list[bytes] = []
        while batch := self._backlog.advance(batch):
            self._notify()
            await self._client.send(self._stream, batch)

    def _ended(self, sender: asyncio.Task[None]) -> None:
        unsent = self._backlog.accepted - self._backlog.stored
        error = RuntimeError(f"canceled before flush; {unsent} record(s) may be lost") if sender.cancelled() else sender.exception()
        if error:
            log.error("the producer of %s has stopped", self._stream, exc_info=error)
            self._backlog.error = error
        self._notify()

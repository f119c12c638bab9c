"""Batched sending."""

import threading
from collections.abc import Callable, Mapping
from typing import Self

from ._client import Client
from ._fork import ProcessLocal
from ._transport import log
from ._values import encode_record

_BATCH_BYTES, _BATCH_RECORDS = 1 << 20, 10_000


class Producer(ProcessLocal):
    """Sends records in order, exactly once. Those that arrive during one request form the next one. Threads can share it.

    After a batch has failed, nothing more is sent, and all calls raise that error. Leaving a with block flushes.
    """

    def __init__(self, client: Client, stream: str) -> None:
        self._client, self._stream = client, stream
        super().__init__()

    def _reset(self) -> None:
        self._changed = threading.Condition()
        self._batch: list[bytes] = []
        self._bytes = self._accepted = self._stored = 0
        self._error: Exception | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.flush()

    def send(self, record: Mapping[str, object]) -> None:
        """Queues a record. It waits while the next batch is full."""
        line = encode_record(record)
        with self._changed:
            self._await(lambda: self._bytes < _BATCH_BYTES and len(self._batch) < _BATCH_RECORDS)
            if self._stored == self._accepted:  # the thread ends when it is idle, so the interpreter's exit waits for queued records only
                threading.Thread(target=self._run, name="millrace-producer", daemon=False).start()
            self._batch.append(line)
            self._bytes += len(line)
            self._accepted += 1

    def flush(self) -> None:
        """Waits until the records that were queued so far are durable."""
        with self._changed:
            wanted = self._accepted
            self._await(lambda: self._stored >= wanted)

    def _await(self, ready: Callable[[], bool]) -> None:
        self._changed.wait_for(lambda: self._error or ready())
        if self._error:
            raise self._error

    def _run(self) -> None:
        batch: list[bytes] = []
        while batch := self._next_batch(len(batch)):
            try:
                self._client.send(self._stream, batch)
            except Exception as error:
                log.exception("the producer of %s has stopped", self._stream)
                with self._changed:
                    self._error = error
                    self._changed.notify_all()
                return

    def _next_batch(self, stored: int) -> list[bytes]:
        with self._changed:
            self._stored += stored
            batch, self._batch, self._bytes = self._batch, [], 0
            self._changed.notify_all()
            return batch

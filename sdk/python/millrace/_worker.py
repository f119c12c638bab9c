"""Workers of queues."""

import threading
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from ._client import Client, Statement
from ._transport import Error, log
from ._values import Row

_TIMED_OUT = "57014"
_LOCK_SECONDS = "SELECT extract(epoch FROM substring($1::text FROM 'lock_timeout = ''([^'']+)')::interval)::float8 AS seconds"


class Reject(Exception):
    """Raised by a handler to make its job a dead letter at once."""


@dataclass(frozen=True)
class Job:
    """One delivery of a job. The first attempt is 1."""

    row: Row
    attempt: int


class Worker:
    """Processes a queue's jobs on some threads, and extends their locks meanwhile.

    If handle returns, the job is acknowledged. Statements that it returns commit with that, and so take effect exactly once. If it raises an
    exception, the job is released for another attempt.
    """

    def __init__(self, client: Client, queue: str, handle: Callable[[Job], Iterable[Statement] | None], *, concurrency: int = 1) -> None:
        self._client, self._handle, self._concurrency = client, handle, concurrency
        self._queue = '"' + queue.replace('"', '""') + '"'
        self._stopped = threading.Event()

    def run(self) -> None:
        """Works until stop is called, and finishes the running jobs. It raises only permanent errors, such as a missing privilege."""
        definition = self._client.query(f"SHOW CREATE QUEUE {self._queue}").rows[0]["create_sql"]
        lock_seconds = self._client.query(_LOCK_SECONDS, definition).rows[0]["seconds"]
        with ThreadPoolExecutor(self._concurrency, "millrace-worker") as threads:
            try:
                list(threads.map(self._loop, [lock_seconds] * self._concurrency))
            finally:
                self.stop()

    def stop(self) -> None:
        """Makes run return. It does not wait."""
        self._stopped.set()

    def _loop(self, lock_seconds: float) -> None:
        try:
            while not self._stopped.is_set():
                try:
                    for row in self._client.execute(f"RECEIVE FROM {self._queue} WAIT '1 second'", idempotent=True):
                        self._process(row, lock_seconds)
                except Error as error:
                    if not (error.temporary or error.repeatable or error.code == _TIMED_OUT or error.reason == "STALE_RECEIPT"):
                        raise
                    log.warning("queue %s: %s", self._queue, error)
        finally:
            self.stop()

    def _process(self, row: Row, lock_seconds: float) -> None:
        receipt, attempt, done = row.pop("_receipt"), row.pop("_attempt"), threading.Event()
        extender = threading.Thread(target=self._extend, args=(receipt, lock_seconds, done))
        extender.start()
        try:
            statements = self._handle(Job(row, attempt)) or []
            # After a commit, the receipt is stale, so a repetition changes nothing.
            self._client.transaction([("ACKNOWLEDGE $1", [receipt]), *statements], idempotent=True)
        except Reject as error:
            self._client.execute("REJECT $1 REASON $2", receipt, _reason(error), idempotent=True)
        except Exception as error:
            if isinstance(error, Error) and error.reason == "STALE_RECEIPT":
                raise
            log.exception("attempt %d of a job of queue %s has failed", attempt, self._queue)
            self._client.execute("RELEASE $1 REASON $2", receipt, _reason(error), idempotent=True)
        finally:
            done.set()
            extender.join()

    def _extend(self, receipt: str, lock_seconds: float, done: threading.Event) -> None:
        try:
            while not done.wait(lock_seconds / 3):
                self._client.execute("EXTEND $1", receipt, idempotent=True)
        except Error as error:
            log.info("could not extend the lock of a job of queue %s: %s", self._queue, error)  # the acknowledgment reports a lost lock


def _reason(error: Exception) -> str:
    return repr(error)[:500]

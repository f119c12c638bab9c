"""Workers of queues."""

import re
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from ._client import Client, Statement
from ._transport import Error, log
from ._values import Row

_TIMED_OUT = "57014"
_LOCK_TIMEOUT = re.compile(r"\(max_attempts = \d+, lock_timeout = '(\d+):(\d+):([\d.]+)'")
# How long a handler runs before the worker reads lock_timeout again: a quarter of the lowest possible value.
_RECHECK_SECONDS = 0.025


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
        self._lock_seconds = 0.0  # as last read

    def run(self) -> None:
        """Works until stop is called, and finishes the running jobs. It raises only permanent errors, such as a missing privilege."""
        self._read_lock_timeout()
        with ThreadPoolExecutor(self._concurrency, "millrace-worker") as threads:
            try:
                list(threads.map(lambda _: self._loop(), range(self._concurrency)))
            finally:
                self.stop()

    def stop(self) -> None:
        """Makes run return. It does not wait."""
        self._stopped.set()

    def _read_lock_timeout(self) -> float:
        definition = self._client.query(f"SHOW CREATE QUEUE {self._queue}").rows[0]["create_sql"]
        hours, minutes, seconds = map(float, _LOCK_TIMEOUT.findall(definition)[0])
        self._lock_seconds = total = hours * 3600 + minutes * 60 + seconds
        return total

    def _loop(self) -> None:
        try:
            while not self._stopped.is_set():
                lock_seconds = self._lock_seconds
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
        received = time.monotonic()
        if done.wait(_RECHECK_SECONDS):
            return
        # ALTER QUEUE may have changed the timeout before or after the delivery. If so, or if that is unknown, the lock is extended at once.
        try:
            known, lock_seconds = lock_seconds, self._read_lock_timeout()
            pause = received + lock_seconds / 3 - time.monotonic() if lock_seconds == known else 0
        except Error:
            pause = 0
        try:
            while not done.wait(pause):
                self._client.execute("EXTEND $1 FOR $2", receipt, f"{lock_seconds:f} seconds", idempotent=True)
                pause = lock_seconds / 3
        except Error as error:
            log.info("could not extend the lock of a job of queue %s: %s", self._queue, error)  # the acknowledgment reports a lost lock


def _reason(error: Exception) -> str:
    return repr(error)[:500]

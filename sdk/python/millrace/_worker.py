"""Workers of queues."""

import asyncio
import inspect
import re
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from datetime import datetime

from ._client import AsyncClient, Client, Statement
from ._io import complete
from ._result import Result
from ._transport import Error, log
from ._values import Row

_TIMED_OUT = "57014"
_LOCK_TIMEOUT = re.compile(r"\(max_attempts = \d+, lock_timeout = '(\d+):(\d+):([\d.]+)'")
# How long a handler runs before the worker reads lock_timeout again: a quarter of the lowest possible value.
_RECHECK_SECONDS = 0.025
# The columns of RECEIVE for the fields of Job. Their aliases cannot be confused with the columns of a stream.
_DETAILS = {"id": "_job_id", "arrived_at": "_time", "key": "_key", "headers": "_headers", "locked_until": "_locked_until"}
_RETURNING = " RETURNING *, " + ", ".join(f'{column} AS "millrace.{name}"' for name, column in _DETAILS.items())
# How long a canceled worker tries to release a job.
_RELEASE_SECONDS = 2


class Reject(Exception):
    """Raised by a handler to make its job a dead letter at once."""


class Postpone(Exception):
    """Raised by a handler to have its job delivered again after some seconds, without using an attempt."""

    def __init__(self, seconds: float = 0) -> None:
        if not 0 <= seconds <= 3650 * 86400:
            raise ValueError("seconds must be between 0 and ten years")
        super().__init__(seconds)
        self.seconds = seconds


@dataclass(frozen=True)
class Job:
    """One delivery of a job. The first attempt is 1.

    id is the same for all attempts, so it can be the idempotency key for another system. locked_until is the deadline at the delivery, which the
    worker extends.
    """

    row: Row
    attempt: int
    id: str | None = None
    arrived_at: datetime | None = None
    key: str | None = None
    headers: dict[str, str | None] = field(default_factory=dict)
    locked_until: datetime | None = None


class _BaseWorker(ABC):
    """The logic of Worker and AsyncWorker."""

    def __init__(self, queue: str, concurrency: int) -> None:
        self._concurrency = concurrency
        self._queue = '"' + queue.replace('"', '""') + '"'
        self._stopped = threading.Event()
        self._lock_seconds = 0.0  # as last read

    @abstractmethod
    async def _query(self, sql: str) -> Result:
        """Runs a read-only statement."""

    @abstractmethod
    async def _execute(self, sql: str, *params: object) -> Result:
        """Runs an idempotent statement."""

    @abstractmethod
    async def _commit(self, statements: list[Statement]) -> None:
        """Runs an idempotent transaction."""

    @abstractmethod
    async def _call(self, job: Job) -> Iterable[Statement] | None:
        """Runs the handler."""

    @abstractmethod
    def _extending(self, receipt: str, lock_seconds: float) -> ExitStack:
        """Runs _extend concurrently, until the returned stack is closed."""

    @abstractmethod
    def _canceled(self) -> bool:
        """Reports whether run was canceled. A handler can also raise CancelledError by itself, for example if it awaits a canceled task."""

    def stop(self) -> None:
        """Makes run return. It does not wait."""
        self._stopped.set()

    async def _read_lock_timeout(self) -> float:
        definition = (await self._query(f"SHOW CREATE QUEUE {self._queue}")).rows[0]["create_sql"]
        hours, minutes, seconds = map(float, _LOCK_TIMEOUT.findall(definition)[0])
        self._lock_seconds = total = hours * 3600 + minutes * 60 + seconds
        return total

    async def _loop(self) -> None:
        try:
            while not (self._stopped.is_set() or self._canceled()):  # a handler may have suppressed the cancellation
                lock_seconds = self._lock_seconds
                try:
                    for row in await self._execute(f"RECEIVE FROM {self._queue} WAIT '1 second'{_RETURNING}"):
                        if self._stopped.is_set():
                            await self._give_back(row["_receipt"])
                        else:
                            await self._process(row, lock_seconds)
                except Error as error:
                    if not (error.temporary or error.repeatable or error.code == _TIMED_OUT or error.reason == "STALE_RECEIPT"):
                        raise
                    log.warning("queue %s: %s", self._queue, error)
        finally:
            self.stop()

    async def _give_back(self, receipt: str, seconds: float = 0) -> None:
        """Releases a job without using an attempt."""
        await self._execute("RELEASE $1 DELAY $2 WITHOUT ATTEMPT", receipt, f"{seconds:f} seconds")

    async def _process(self, row: Row, lock_seconds: float) -> None:
        receipt, attempt = row.pop("_receipt"), row.pop("_attempt")
        details = {name: value for name in _DETAILS if (value := row.pop(f"millrace.{name}", None)) is not None}
        with self._extending(receipt, lock_seconds):
            try:
                statements = await self._call(Job(row, attempt, **details)) or []
                # After a commit, the receipt is stale, so a repetition changes nothing.
                await self._commit([("ACKNOWLEDGE $1", [receipt]), *statements])
            except Postpone as request:
                await self._give_back(receipt, request.seconds)
            except Reject as error:
                await self._execute("REJECT $1 REASON $2", receipt, _reason(error))
            except (Exception, asyncio.CancelledError, BaseExceptionGroup) as error:
                if self._canceled():
                    with suppress(Error, TimeoutError):  # the job is then delivered again when its lock expires
                        async with asyncio.timeout(_RELEASE_SECONDS):
                            await self._give_back(receipt)
                    raise
                if isinstance(error, Error) and error.reason == "STALE_RECEIPT":
                    raise
                log.exception("attempt %d of a job of queue %s has failed", attempt, self._queue)
                await self._execute("RELEASE $1 REASON $2", receipt, _reason(error))

    async def _extend(self, receipt: str, lock_seconds: float, done_within: Callable[[float], Awaitable[bool]]) -> None:
        received = time.monotonic()
        if await done_within(_RECHECK_SECONDS):
            return
        # ALTER QUEUE may have changed the timeout before or after the delivery. If so, or if that is unknown, the lock is extended at once.
        try:
            known, lock_seconds = lock_seconds, await self._read_lock_timeout()
            pause = received + lock_seconds / 3 - time.monotonic() if lock_seconds == known else 0
        except Error:
            pause = 0
        try:
            while not await done_within(pause):
                await self._execute("EXTEND $1 FOR $2", receipt, f"{lock_seconds:f} seconds")
                pause = lock_seconds / 3
        except Error as error:
            log.info("could not extend the lock of a job of queue %s: %s", self._queue, error)  # the acknowledgment reports a lost lock


class Worker(_BaseWorker):
    """Processes a queue's jobs on some threads, and extends their locks meanwhile.

    If handle returns, the job is acknowledged. Statements that it returns commit with that, and so take effect exactly once. If it raises an
    exception, the job is released for another attempt.
    """

    def __init__(self, client: Client, queue: str, handle: Callable[[Job], Iterable[Statement] | None], *, concurrency: int = 1) -> None:
        if isinstance(client, AsyncClient):
            raise TypeError("Worker needs a Client; use AsyncWorker with an AsyncClient")
        if inspect.iscoroutinefunction(handle):  # it would never run, and every job would become a dead letter
            raise TypeError("Worker cannot wait for an asynchronous handler; use AsyncWorker")
        super().__init__(queue, concurrency)
        self._client, self._handle = client, handle

    def run(self) -> None:
        """Works until stop is called, and finishes the running jobs. It raises only permanent errors, such as a missing privilege."""
        complete(self._read_lock_timeout())
        with ThreadPoolExecutor(self._concurrency, "millrace-worker") as threads:
            try:
                list(threads.map(lambda _: complete(self._loop()), range(self._concurrency)))
            finally:
                self.stop()

    async def _query(self, sql: str) -> Result:
        return self._client.query(sql)

    async def _execute(self, sql: str, *params: object) -> Result:
        return self._client.execute(sql, *params, idempotent=True)

    async def _commit(self, statements: list[Statement]) -> None:
        self._client.transaction(statements, idempotent=True)

    async def _call(self, job: Job) -> Iterable[Statement] | None:
        return self._handle(job)

    def _canceled(self) -> bool:
        return False

    def _extending(self, receipt: str, lock_seconds: float) -> ExitStack:
        done, stack = threading.Event(), ExitStack()

        async def done_within(seconds: float) -> bool:
            return done.wait(seconds)

        extender = threading.Thread(target=lambda: complete(self._extend(receipt, lock_seconds, done_within)))
        extender.start()
        stack.callback(extender.join)
        stack.callback(done.set)
        return stack


class AsyncWorker(_BaseWorker):
    """Is Worker for asyncio. It runs an asynchronous handler in some tasks."""

    def __init__(
        self, client: AsyncClient, queue: str, handle: Callable[[Job], Awaitable[Iterable[Statement] | None]], *, concurrency: int = 1
    ) -> None:
        if isinstance(client, Client):
            raise TypeError("AsyncWorker needs an AsyncClient; use Worker with a Client")
        if concurrency < 1:
            raise ValueError("concurrency must be at least 1")
        super().__init__(queue, concurrency)
        self._client, self._handle = client, handle

    async def run(self) -> None:
        """Is Worker.run. Canceling it cancels the running handlers, and releases their jobs without using an attempt."""
        await self._read_lock_timeout()
        for outcome in await asyncio.gather(*(self._loop() for _ in range(self._concurrency)), return_exceptions=True):
            if outcome:
                raise outcome

    # These bypass the client's limit of concurrent requests, so that no lock expires while they wait for their turn.
    async def _query(self, sql: str) -> Result:
        return await self._client._query(sql)

    async def _execute(self, sql: str, *params: object) -> Result:
        return await self._client._execute(sql, *params, idempotent=True)

    async def _commit(self, statements: list[Statement]) -> None:
        await self._client._transaction(statements, idempotent=True)

    async def _call(self, job: Job) -> Iterable[Statement] | None:
        outcome = self._handle(job)  # a plain function has done its work by now, and failing would repeat the job
        # In a task of its own, a handler that cancels the current task does not cancel the worker.
        return await asyncio.ensure_future(outcome) if inspect.isawaitable(outcome) else outcome

    def _canceled(self) -> bool:
        task = asyncio.current_task()
        return bool(task and task.cancelling())

    def _extending(self, receipt: str, lock_seconds: float) -> ExitStack:
        stack = ExitStack()
        extender = asyncio.create_task(self._extend(receipt, lock_seconds, lambda seconds: asyncio.sleep(seconds, False)))
        stack.callback(extender.cancel)
        return stack


def _reason(error: BaseException) -> str:
    return repr(error)[:500]

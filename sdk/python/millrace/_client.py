"""Statements and appends."""

import asyncio
import base64
import inspect
import os
import ssl
import threading
import uuid
import weakref
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal, Self
from urllib.parse import quote

from ._fork import ProcessLocal
from ._frames import Frame, arrow_values, batches_of
from ._io import IO, Asyncio, Blocking, Stoppable, complete
from ._iteration import AsyncSubscription, Subscription
from ._result import Result
from ._subscription import Snapshot, Snapshots, Update, Updates, View
from ._transport import Transport, log
from ._values import decoder, encode, encode_record

Statement = tuple[str, Sequence[object]]
"""A statement, and the values of $1, $2 and so on."""

Records = Iterable[Mapping[str, object] | bytes] | Frame


_MAX_REQUESTS = 100  # that an AsyncClient runs at a time
_MAX_RETRY_SECONDS = 1800  # the cluster keeps an idempotency key for twice as long
_MAX_UNDECLARED = 1000  # fields about which a client remembers having warned


@dataclass(frozen=True)
class Sent:
    """The number of stored records, and how many of them did not match the stream's columns."""

    records: int
    dead_letters: int


class BaseClient(ProcessLocal):
    """The logic of Client and AsyncClient, which differ only in how they wait."""

    _io: IO

    def __init__(
        self,
        urls: str | Sequence[str] = "http://127.0.0.1:7080",
        *,
        user: str = "",
        password: str = "",
        token: str | Callable[[], str | Awaitable[str]] = "",
        ca_file: str | os.PathLike[str] | None = None,
        tls: ssl.SSLContext | None = None,
        timeout: float = 60,
        retry_for: float = 120,
        consistency: Literal["session", "strict"] | None = None,
    ) -> None:
        """urls are the HTTP addresses of nodes. token may be a function, which is called for each request. ca_file has the PEM certificates
        to trust instead of the system's. timeout bounds the silence of one request, and retry_for the time in which it is repeated, in seconds.
        With consistency="strict", statements and snapshots see every write that was acknowledged before. The default is the role's setting.
        """

        async def authorization() -> str:
            if token:
                current = token() if callable(token) else token
                return "Bearer " + (await current if inspect.isawaitable(current) else current)
            return user and "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()

        if retry_for > _MAX_RETRY_SECONDS:
            raise ValueError(f"retry_for cannot exceed {_MAX_RETRY_SECONDS} seconds")
        self._transport = Transport(self._io, [urls] if isinstance(urls, str) else urls, authorization, tls, ca_file, timeout, retry_for)
        self._tick = 0
        self._consistency = consistency
        self._subscriptions: weakref.WeakSet[Stoppable | AsyncSubscription[Any]] = weakref.WeakSet()
        self._undeclared: set[tuple[str, str]] = set()
        super().__init__()

    def _reset(self) -> None:
        self._lock = threading.RLock()  # a signal handler may call close

    def close(self) -> None:
        """Ends the subscriptions, and closes the idle connections. It does not wait, and any thread or signal handler can call it."""
        with self._lock:
            for subscription in self._subscriptions:
                subscription.close()
        self._transport.close()

    def _track[S: Stoppable | AsyncSubscription[Any]](self, subscription: S) -> S:
        with self._lock:
            self._subscriptions.add(subscription)
        return subscription

    async def _query(self, sql: str, *params: object) -> Result:
        return _result(await self._sql({"query": sql, "params": params, "read_only": True}, True))

    async def _execute(self, sql: str, *params: object, idempotent: bool) -> Result:
        return _result(await self._sql({"query": sql, "params": params}, idempotent))

    async def _transaction(self, statements: Iterable[Statement], idempotent: bool) -> list[Result]:
        response = await self._sql({"transaction": [{"query": sql, "params": params} for sql, params in statements]}, idempotent)
        return [_result(result) for result in response["results"]]

    async def _send(self, stream: str, records: Any, key: str) -> Sent:
        key = quote(key, safe="") or uuid.uuid4().hex
        if (batches := batches_of(records)) is None:
            rows = arrow_values(records) if hasattr(records, "to_pylist") else records  # such as Arrow's array of structs
            body = b"\n".join(row if isinstance(row, bytes) else encode_record(row) for row in rows)
            return await self._ingest(stream, body, key) if body else Sent(0, 0)
        total, divided = Sent(0, 0), False
        try:
            while batch := await self._io.compute(lambda: next(batches, None)):
                divided = divided or not batch.last
                # Under one key, a batch that equals an earlier one would count as its repetition.
                sent = await self._ingest(stream, batch.body, f"{key}/{total.records}" if total.records else key)
                total = Sent(total.records + sent.records, total.dead_letters + sent.dead_letters)
        except BaseException as error:
            if divided:
                error.add_note(f"The first {total.records} rows were stored before the batch that failed. Later batches were not sent.")
            raise
        return total

    async def _ingest(self, stream: str, body: bytes, key: str) -> Sent:
        headers = {"Content-Type": "application/x-ndjson", "Idempotency-Key": key}
        response = await self._post("/ingest/" + quote(stream, safe="") + "?nan=missing&report=created", body, headers, True)
        sent = Sent(response["records"], response.get("unread_records", 0))
        if sent.dead_letters:
            log.warning("%s: %d record(s) became dead letters: %s", stream, sent.dead_letters, response["unread"][0]["error"])
        for note in response.get("notes", []):
            log.warning("%s: %s", stream, note)
        if response.get("created"):
            log.warning("%s: the stream did not exist, and was created", stream)
        for field in response.get("undeclared_fields", []):
            if (stream, field) not in self._undeclared:
                log.warning("%s: the field %s has no column, so queries do not see it", stream, field)
            if len(self._undeclared) < _MAX_UNDECLARED:
                self._undeclared.add((stream, field))
        return sent

    async def _sql(self, request: dict[str, object], idempotent: bool) -> Any:
        if self._consistency:
            request = request | {"consistency": self._consistency}
        body = encode(request | {"numbers": "string", "min_tick": self._tick})
        return await self._post("/sql?params=spread", body, {"Content-Type": "application/json"}, idempotent)

    async def _post(self, path: str, body: bytes, headers: Mapping[str, str], idempotent: bool) -> Any:
        self._reset_if_forked()
        response = await self._transport.post(path, body, headers, idempotent)
        with self._lock:
            self._tick = max(self._tick, response.get("tick", 0))
        return response


class Client(BaseClient):
    """A connection to a cluster, which threads can share. It reads its own writes, also after moving to another node."""

    _io = Blocking()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def query(self, sql: str, *params: object) -> Result:
        """Runs a read-only statement, which is repeated after any temporary error."""
        return complete(self._query(sql, *params))

    def execute(self, sql: str, *params: object, idempotent: bool = False) -> Result:
        """Runs any statement. Unless it is idempotent, it is repeated only if it has certainly had no effect."""
        return complete(self._execute(sql, *params, idempotent=idempotent))

    def transaction(self, statements: Iterable[Statement], *, idempotent: bool = False) -> list[Result]:
        """Is execute for statements that commit together."""
        return complete(self._transaction(statements, idempotent))

    def send(self, stream: str, records: Records, *, key: str = "") -> Sent:
        """Appends records, lines of JSON or a data frame, exactly once. With a key, a later call with the same records stores nothing."""
        return complete(self._send(stream, records, key))

    def subscribe(self, views: Mapping[str, str | View], *, after: int = 0) -> Subscription[Update]:
        """Yields a snapshot of some views, and then the changes of each tick, once. With after, it resumes after that tick."""
        io = self._track(Stoppable())
        return Subscription(Updates(self._transport, io, views, after, self._consistency), io)

    def live(self, views: Mapping[str, str | View]) -> Subscription[Snapshot]:
        """Yields all rows of some views, at one tick, whenever they have changed."""
        io = self._track(Stoppable())
        return Subscription(Snapshots(Updates(self._transport, io, views, 0, self._consistency)), io)


class AsyncClient(BaseClient):
    """Is Client for asyncio, which tasks can share. A change whose call is canceled may still take effect."""

    _io = Asyncio()
    _limit: tuple[asyncio.AbstractEventLoop, asyncio.Semaphore] | None = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    async def query(self, sql: str, *params: object) -> Result:
        """Runs a read-only statement, which is repeated after any temporary error."""
        async with self._turn():
            return await self._query(sql, *params)

    async def execute(self, sql: str, *params: object, idempotent: bool = False) -> Result:
        """Runs any statement. Unless it is idempotent, it is repeated only if it has certainly had no effect."""
        async with self._turn():
            return await self._execute(sql, *params, idempotent=idempotent)

    async def transaction(self, statements: Iterable[Statement], *, idempotent: bool = False) -> list[Result]:
        """Is execute for statements that commit together."""
        async with self._turn():
            return await self._transaction(statements, idempotent)

    async def send(self, stream: str, records: Records, *, key: str = "") -> Sent:
        """Appends records, lines of JSON or a data frame, exactly once. With a key, a later call with the same records stores nothing."""
        async with self._turn():
            return await self._send(stream, records, key)

    def subscribe(self, views: Mapping[str, str | View], *, after: int = 0) -> AsyncSubscription[Update]:
        """Yields a snapshot of some views, and then the changes of each tick, once. With after, it resumes after that tick."""
        return self._track(AsyncSubscription(Updates(self._transport, self._io, views, after, self._consistency)))

    def live(self, views: Mapping[str, str | View]) -> AsyncSubscription[Snapshot]:
        """Yields all rows of some views, at one tick, whenever they have changed."""
        return self._track(AsyncSubscription(Snapshots(Updates(self._transport, self._io, views, 0, self._consistency))))

    def _turn(self) -> asyncio.Semaphore:
        """A semaphore belongs to one loop, but a global client may be used by several calls of asyncio.run."""
        loop, limit = asyncio.get_running_loop(), self._limit
        if not limit or limit[0] is not loop:
            limit = self._limit = loop, asyncio.Semaphore(_MAX_REQUESTS)
        return limit[1]


def _result(response: Any) -> Result:
    for notice in response.get("notices", []):
        (log.warning if notice["code"].startswith("01") else log.info)("%s", notice["message"])
    return Result(response["columns"], list(map(decoder(response["columns"]), response["rows"])), response["tag"])

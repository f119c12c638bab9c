"""Statements and appends."""

import base64
import ssl
import threading
import uuid
import weakref
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self
from urllib.parse import quote

from ._fork import ProcessLocal
from ._iteration import Subscription
from ._result import Result
from ._subscription import Snapshot, Update, View, snapshots, updates
from ._transport import Stop, Transport, log
from ._values import Frame, decoder, encode, encode_record, records_of

Statement = tuple[str, Sequence[object]]
"""A statement, and the values of $1, $2 and so on."""

_MAX_RETRY_SECONDS = 1800  # the cluster keeps an idempotency key for twice as long
_MAX_UNDECLARED = 1000  # fields about which a client remembers having warned


@dataclass(frozen=True)
class Sent:
    """The number of stored records, and how many of them did not match the stream's columns."""

    records: int
    dead_letters: int


class Client(ProcessLocal):
    """A connection to a cluster, which threads can share. It reads its own writes, also after moving to another node.

    urls are the HTTP addresses of nodes. token may be a function, which is called for each request. timeout bounds the silence of one request,
    and retry_for the time in which it is repeated, both in seconds.
    """

    def __init__(
        self,
        urls: str | Sequence[str] = "http://127.0.0.1:7080",
        *,
        user: str = "",
        password: str = "",
        token: str | Callable[[], str] = "",
        tls: ssl.SSLContext | None = None,
        timeout: float = 60,
        retry_for: float = 120,
    ) -> None:
        def authorization() -> str:
            if token:
                return "Bearer " + (token() if callable(token) else token)
            return user and "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()

        if retry_for > _MAX_RETRY_SECONDS:
            raise ValueError(f"retry_for cannot exceed {_MAX_RETRY_SECONDS} seconds")
        self._transport = Transport([urls] if isinstance(urls, str) else urls, authorization, tls, timeout, retry_for)
        self._tick = 0
        self._stops: weakref.WeakSet[Stop] = weakref.WeakSet()
        self._undeclared: set[tuple[str, str]] = set()
        super().__init__()

    def _reset(self) -> None:
        self._lock = threading.RLock()  # a signal handler may call close

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the subscriptions, and closes the idle connections."""
        with self._lock:
            for stop in self._stops:
                stop.request()
        self._transport.close()

    def query(self, sql: str, *params: object) -> Result:
        """Runs a read-only statement, which is repeated after any temporary error."""
        return _result(self._sql({"query": sql, "params": params, "read_only": True}, True))

    def execute(self, sql: str, *params: object, idempotent: bool = False) -> Result:
        """Runs any statement. Unless it is idempotent, it is repeated only if it has certainly had no effect."""
        return _result(self._sql({"query": sql, "params": params}, idempotent))

    def transaction(self, statements: Iterable[Statement], *, idempotent: bool = False) -> list[Result]:
        """Is execute for statements that commit together."""
        response = self._sql({"transaction": [{"query": sql, "params": params} for sql, params in statements]}, idempotent)
        return [_result(result) for result in response["results"]]

    def send(self, stream: str, records: Iterable[Mapping[str, object] | bytes] | Frame, *, key: str = "") -> Sent:
        """Appends records, lines of JSON or a data frame, exactly once. With a key, a later call with the same records stores nothing."""
        body = b"\n".join(record if isinstance(record, bytes) else encode_record(record) for record in records_of(records))
        if not body:
            return Sent(0, 0)
        headers = {"Content-Type": "application/x-ndjson", "Idempotency-Key": quote(key, safe="") or uuid.uuid4().hex}
        response = self._post("/ingest/" + quote(stream, safe="") + "?nan=missing&report=created", body, headers, True)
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

    def subscribe(self, views: Mapping[str, str | View], *, after: int = 0) -> Subscription[Update]:
        """Yields a snapshot of some views, and then the changes of each tick, once. With after, it resumes after that tick."""
        stop = self._new_stop()
        return Subscription(updates(self._transport, views, after, stop), stop)

    def live(self, views: Mapping[str, str | View]) -> Subscription[Snapshot]:
        """Yields all rows of some views, at one tick, whenever they have changed."""
        stop = self._new_stop()
        return Subscription(snapshots(updates(self._transport, views, 0, stop)), stop)

    def _new_stop(self) -> Stop:
        with self._lock:
            self._stops.add(stop := Stop())
        return stop

    def _sql(self, request: dict[str, object], idempotent: bool) -> Any:
        body = encode(request | {"numbers": "string", "min_tick": self._tick})
        return self._post("/sql?params=spread", body, {"Content-Type": "application/json"}, idempotent)

    def _post(self, path: str, body: bytes, headers: Mapping[str, str], idempotent: bool) -> Any:
        response = self._transport.post(path, body, headers, idempotent)
        with self._lock:
            self._tick = max(self._tick, response.get("tick", 0))
        return response


def _result(response: Any) -> Result:
    for notice in response.get("notices", []):
        (log.warning if notice["code"].startswith("01") else log.info)("%s", notice["message"])
    return Result(response["columns"], list(map(decoder(response["columns"]), response["rows"])), response["tag"])

"""Statements and appends."""

import base64
import ssl
import threading
import uuid
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self
from urllib.parse import quote

from ._result import Result
from ._subscription import Snapshot, Update, View, snapshots, updates
from ._transport import Transport, log
from ._values import decoder, encode

Statement = tuple[str, Sequence[object]]
"""A statement, and the values of $1, $2 and so on."""

_MAX_RETRY_SECONDS = 1800  # the cluster keeps an idempotency key for twice as long


@dataclass(frozen=True)
class Sent:
    """The number of stored records, and how many of them did not match the stream's columns."""

    records: int
    dead_letters: int


class Client:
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
        self._lock = threading.Lock()
        self._tick = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the idle connections."""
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

    def send(self, stream: str, records: Iterable[Mapping[str, object] | bytes], *, key: str = "") -> Sent:
        """Appends records, or lines of JSON, in one request, exactly once. With a key, a later call with the same records stores nothing."""
        body = b"\n".join(record if isinstance(record, bytes) else encode(record) for record in records)
        if not body:
            return Sent(0, 0)
        headers = {"Content-Type": "application/x-ndjson", "Idempotency-Key": quote(key, safe="") or uuid.uuid4().hex}
        response = self._post("/ingest/" + quote(stream, safe=""), body, headers, True)
        sent = Sent(response["records"], response.get("unread_records", 0))
        if sent.dead_letters:
            log.warning("%s: %d record(s) became dead letters: %s", stream, sent.dead_letters, response["unread"][0]["error"])
        for note in response.get("notes", []):
            log.warning("%s: %s", stream, note)
        return sent

    def subscribe(self, views: Mapping[str, str | View], *, after: int = 0) -> Generator[Update, None, None]:
        """Yields a snapshot of some views, and then the changes of each tick, once. With after, it resumes after that tick."""
        return updates(self._transport, views, after)

    def live(self, views: Mapping[str, str | View]) -> Generator[Snapshot, None, None]:
        """Yields all rows of some views, at one tick, whenever they have changed."""
        return snapshots(self.subscribe(views))

    def _sql(self, request: dict[str, object], idempotent: bool) -> Any:
        body = encode(request | {"numbers": "string", "min_tick": self._tick})
        return self._post("/sql", body, {"Content-Type": "application/json"}, idempotent)

    def _post(self, path: str, body: bytes, headers: Mapping[str, str], idempotent: bool) -> Any:
        response = self._transport.post(path, body, headers, idempotent)
        with self._lock:
            self._tick = max(self._tick, response.get("tick", 0))
        return response


def _result(response: Any) -> Result:
    for notice in response.get("notices", []):
        (log.warning if notice["code"].startswith("01") else log.info)("%s", notice["message"])
    return Result(response["columns"], list(map(decoder(response["columns"]), response["rows"])), response["tag"])

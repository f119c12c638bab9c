"""HTTP connections to the nodes, with failover and retries."""

import itertools
import json
import logging
import os
import random
import selectors
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from typing import Any
from urllib.parse import urlsplit

from ._fork import ProcessLocal

log = logging.getLogger("millrace")

NOT_CONNECTED, CONNECTION_LOST = "08001", "08006"
_CONNECT_SECONDS = 5
_MAX_IDLE = 16


class Error(Exception):
    """A failed request. code is the SQLSTATE, and response is the node's JSON. After a temporary error, a change may have taken effect."""

    def __init__(self, message: str, code: str = "", reason: str = "", temporary: bool = False, response: Any = None) -> None:
        super().__init__(message)
        self.code, self.reason, self.temporary, self.response = code, reason, temporary, response

    @property
    def repeatable(self) -> bool:
        """Whether the request has certainly had no effect, and may succeed if it is repeated."""
        return self.code in (NOT_CONNECTED, "40001", "40P01")


def parse_error(status: int, body: bytes) -> Error:
    try:
        response = json.loads(body)
        error = response["error"]
    except (ValueError, KeyError, TypeError):  # from a proxy
        response, error = None, f"HTTP status {status}: {body[:500].decode(errors='replace').strip()}"
    if isinstance(error, dict):
        return Error(error.get("message", ""), error.get("code", ""), error.get("reason", ""), error.get("temporary", False), response)
    return Error(error, temporary=status in (429, 502, 503, 504), response=response)


def backoff(attempt: int) -> float:
    return min(0.02 * (1 << min(attempt, 7)), 2) * random.uniform(0.5, 1)


def _is_closed(connection: HTTPConnection) -> bool:
    with selectors.DefaultSelector() as selector:
        selector.register(connection.sock, selectors.EVENT_READ)
        return bool(selector.select(0))


class Stop(ProcessLocal):
    """Ends a request from another thread."""

    requested = False

    def _reset(self) -> None:
        self._changed = threading.Condition()
        self._socket: socket.socket | None = None

    def request(self) -> None:
        with self._changed:
            self.requested = True
            self._changed.notify_all()
            self.watch(self._socket)

    def watch(self, connected: socket.socket | None) -> None:
        with self._changed, suppress(OSError):
            self._socket = connected
            if connected and self.requested:  # the method of a TLS socket would discard state that the reader uses
                socket.socket.shutdown(connected, socket.SHUT_RDWR)

    def sleep(self, seconds: float) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self.requested, seconds)


class Transport(ProcessLocal):
    """Uses one node until a request to it fails, and then the next."""

    def __init__(
        self, urls: Sequence[str], authorization: Callable[[], str], tls: ssl.SSLContext | None, timeout: float, retry_for: float
    ) -> None:
        self._urls = [urlsplit(url) for url in urls]
        if not urls or any(url.scheme not in ("http", "https") or not url.hostname or url.username for url in self._urls):
            raise ValueError("each URL must have the form http://HOST:PORT or https://HOST:PORT")
        self._authorization, self._tls, self._timeout, self._retry_for = authorization, tls, timeout, retry_for
        self._node = 0
        self._idle: list[HTTPConnection] = []  # to that node
        if tls and any(url.scheme == "http" for url in self._urls):
            log.warning("tls has no effect on a URL that begins with http://; use https://")
        super().__init__()

    def _reset(self) -> None:
        self._lock, self._pid = threading.RLock(), os.getpid()
        self.close()

    def close(self) -> None:
        with self._lock:
            while self._idle:
                self._idle.pop().close()

    def post(self, path: str, body: bytes, headers: Mapping[str, str], idempotent: bool) -> Any:
        deadline = time.monotonic() + self._retry_for
        for attempt in itertools.count():
            try:
                with self.request(path, body, headers, self._timeout) as response:
                    return json.loads(response.read())
            except Error as error:
                if not (error.repeatable or (idempotent and error.temporary)) or time.monotonic() >= deadline:
                    raise
                log.info("retrying: %s", error)
            time.sleep(backoff(attempt))

    @contextmanager
    def request(
        self, path: str, body: bytes | None, headers: Mapping[str, str], timeout: float, stop: Stop | None = None
    ) -> Iterator[HTTPResponse]:
        """Yields a successful response. Failures of the network become Errors, also while the caller reads."""
        if authorization := self._authorization():
            headers = {**headers, "Authorization": authorization}
        node, connection = self._acquire()
        code, reusable = NOT_CONNECTED, False
        try:
            if connection.sock is None:
                connection.connect()
            if stop:
                stop.watch(connection.sock)
            code = CONNECTION_LOST
            connection.sock.settimeout(timeout)
            connection.request("GET" if body is None else "POST", self._urls[node].path.rstrip("/") + path, body, headers)
            with connection.getresponse() as response:
                if response.status != 200:
                    raise parse_error(response.status, response.read())
                yield response
                reusable = not stop and response.isclosed() and connection.sock is not None
        except Error as error:
            if error.temporary:
                self._leave(node)
            raise
        except ssl.SSLCertVerificationError:
            raise
        except (OSError, HTTPException) as cause:
            if not (stop and stop.requested):
                self._leave(node)
            raise Error(f"the connection to {self._urls[node].netloc} failed: {cause}", code, temporary=True) from cause
        finally:
            with self._lock:
                if reusable and node == self._node and len(self._idle) < _MAX_IDLE:
                    self._idle.append(connection)
                else:
                    connection.close()

    def _acquire(self) -> tuple[int, HTTPConnection]:
        if self._pid != os.getpid():  # a server written in C, such as uWSGI, may fork without running the hooks
            self._reset()
        with self._lock:
            node, url = self._node, self._urls[self._node]
            while self._idle:
                connection = self._idle.pop()
                if not _is_closed(connection):  # a change that fails on it could not be repeated
                    return node, connection
                connection.close()
        if url.scheme == "https":
            return node, HTTPSConnection(url.netloc, timeout=_CONNECT_SECONDS, context=self._tls)
        return node, HTTPConnection(url.netloc, timeout=_CONNECT_SECONDS)

    def _leave(self, node: int) -> None:
        with self._lock:
            if node == self._node:
                self._node = (node + 1) % len(self._urls)
                self.close()

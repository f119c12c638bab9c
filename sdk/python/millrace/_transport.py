"""HTTP connections to the nodes, with failover and retries."""

import json
import logging
import os
import random
import ssl
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any
from urllib.parse import urlsplit

from ._fork import ProcessLocal
from ._http import Connection
from ._io import IO

log = logging.getLogger("millrace")

NOT_CONNECTED, CONNECTION_LOST = "08001", "08006"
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


class UntrustedCertificate(Error, ssl.SSLCertVerificationError):
    """The certificate of each node has an unknown issuer, has expired, or is for another host. The request was not sent."""

    def __str__(self) -> str:
        return str(self.args[0])

    @property
    def repeatable(self) -> bool:
        return False


def parse_error(status: int, body: bytes) -> Error:
    try:
        response = json.loads(body)
        error = response["error"]
    except ValueError, KeyError, TypeError:  # from a proxy
        response, error = None, f"HTTP status {status}: {body[:500].decode(errors='replace').strip()}"
    if isinstance(error, dict):
        return Error(error.get("message", ""), error.get("code", ""), error.get("reason", ""), error.get("temporary", False), response)
    return Error(error, temporary=status in (429, 502, 503, 504), response=response)


def backoff(attempt: int) -> float:
    return min(0.02 * (1 << min(attempt, 7)), 2) * random.uniform(0.5, 1)


def _trusting(ca_file: str | os.PathLike[str] | None) -> ssl.SSLContext:
    """Returns a context that trusts only the certificates in a file, or else those of the system."""
    if not ca_file:
        return ssl._create_default_https_context()  # as in http.client, because programs may replace it (PEP 476)
    try:
        return ssl.create_default_context(cafile=os.fspath(ca_file))
    except OSError as cause:
        raise ValueError(f"cannot read PEM certificates from ca_file {ca_file}: {cause}") from cause


class Transport(ProcessLocal):
    """Uses one node until a request to it fails, and then the next."""

    def __init__(
        self,
        io: IO,
        urls: Sequence[str],
        authorization: Callable[[], Awaitable[str]],
        tls: ssl.SSLContext | None,
        ca_file: str | os.PathLike[str] | None,
        timeout: float,
        retry_for: float,
    ) -> None:
        self._urls = [urlsplit(url) for url in urls]
        if not urls or any(url.scheme not in ("http", "https") or not url.hostname or url.username or url.port == 0 for url in self._urls):
            raise ValueError("each URL must have the form http://HOST:PORT or https://HOST:PORT")
        schemes = {url.scheme for url in self._urls}
        if ca_file and tls:
            raise ValueError("ca_file cannot be combined with tls; call load_verify_locations on the context instead")
        if ca_file and "http" in schemes:
            raise ValueError("ca_file needs URLs that begin with https://")
        if tls and "http" in schemes:
            log.warning("tls has no effect on a URL that begins with http://; use https://")
        if not tls and "https" in schemes:
            tls = _trusting(ca_file)
        self._io, self._authorization, self._tls, self._timeout, self._retry_for = io, authorization, tls, timeout, retry_for
        self._node = 0
        self._idle: list[Connection] = []  # to that node
        self._untrusted: set[int] = set()  # the nodes whose certificates were refused since the last response
        super().__init__()

    def _reset(self) -> None:
        self._lock = threading.RLock()
        self.close()

    def close(self) -> None:
        with self._lock:
            while self._idle:
                self._idle.pop().close()

    async def post(self, path: str, body: bytes, headers: Mapping[str, str], idempotent: bool) -> Any:
        deadline, attempt = time.monotonic() + self._retry_for, 0
        while True:
            try:
                return json.loads(await self._post_once(path, body, headers))
            except Error as error:
                if not (error.repeatable or (idempotent and error.temporary)) or time.monotonic() >= deadline:
                    raise
                log.info("retrying: %s", error)
            await self._io.sleep(backoff(attempt))
            attempt += 1

    async def get(self, io: IO, path: str, timeout: float) -> tuple[int, Connection]:
        """Returns a node, and a new connection to it with a successful response. The caller reads within classified, and closes it."""
        node = self._node
        return node, await self._request(io, node, None, path, None, {}, timeout)

    @contextmanager
    def classified(self, node: int, code: str = CONNECTION_LOST) -> Iterator[None]:
        """Turns failures of the network into Errors, and leaves the node if another one may succeed."""
        address = self._urls[node].netloc
        try:
            yield
        except Error as error:
            if error.temporary:
                self._leave(node)
            raise
        except ssl.SSLCertVerificationError as cause:
            self._leave(node)
            message = f"the certificate of {address} is not trusted: {cause.verify_message.rstrip('.')}; check ca_file and the host name"
            self._untrusted.add(node)
            if len(self._untrusted) < len(self._urls):  # one node's expired certificate must not stop a producer or subscription
                log.warning("trying another node: %s", message)
                raise Error(message, NOT_CONNECTED, temporary=True) from cause
            untrusted = UntrustedCertificate(message, NOT_CONNECTED, "UNTRUSTED_CERTIFICATE")
            untrusted.verify_code, untrusted.verify_message = cause.verify_code, cause.verify_message
            raise untrusted from cause
        except OSError as cause:
            self._leave(node)
            raise Error(f"the connection to {address} failed: {str(cause) or 'timed out'}", code, temporary=True) from cause

    async def _post_once(self, path: str, body: bytes, headers: Mapping[str, str]) -> bytes:
        node, idle = self._acquire()
        connection = await self._request(self._io, node, idle, path, body, headers, self._timeout)
        try:
            with self.classified(node):
                return await connection.read_all()
        finally:
            with self._lock:
                if node == self._node and len(self._idle) < _MAX_IDLE and connection.reusable():
                    self._idle.append(connection)
                else:
                    connection.close()

    async def _request(
        self, io: IO, node: int, idle: Connection | None, path: str, body: bytes | None, headers: Mapping[str, str], timeout: float
    ) -> Connection:
        url = self._urls[node]
        connection = idle or Connection(io, url)
        try:
            if authorization := await self._authorization():
                headers = {**headers, "Authorization": authorization}
            if not connection.reusable():  # a change that fails on a closed connection could not be repeated
                connection.close()
                connection = Connection(io, url)
                with self.classified(node, NOT_CONNECTED):
                    await connection.open(self._tls if url.scheme == "https" else None)
            with self.classified(node):
                status = await connection.request(path, body, headers, timeout)
                self._untrusted.clear()
                if status != 200:
                    raise parse_error(status, await connection.read_all())
        except BaseException:
            connection.close()
            raise
        return connection

    def _acquire(self) -> tuple[int, Connection | None]:
        self._reset_if_forked()
        with self._lock:
            return self._node, self._idle.pop() if self._idle else None

    def _leave(self, node: int) -> None:
        with self._lock:
            if node == self._node:
                self._node = (node + 1) % len(self._urls)
                self.close()

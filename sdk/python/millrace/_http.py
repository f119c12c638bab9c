"""An HTTP/1.1 connection over an IO. The standard library has no client that works in an event loop."""

import re
import selectors
import socket
import ssl
from collections.abc import Callable, Mapping
from contextlib import suppress
from urllib.parse import SplitResult

from ._io import IO

_CONNECT_SECONDS = 5
_PIECE_BYTES = 1 << 18  # the timeout applies to each piece of a request
_MAX_LINE, _MAX_HEADERS = 1 << 16, 100


class Connection:
    """Carries one request at a time. All failures are OSErrors, including a malformed or incomplete response."""

    def __init__(self, io: IO, url: SplitResult) -> None:
        self._io, self._url = io, url
        self._socket: socket.socket | None = None
        self._timeout: float = _CONNECT_SECONDS
        self._tls: ssl.SSLObject | None = None
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._buffer = bytearray()
        self._remaining: int | None = 0  # of the body or its current chunk; None if the body lasts until the connection ends
        self._chunked = self._keep_alive = False

    def __del__(self) -> None:
        self.close()

    def close(self) -> None:
        """Writes nothing, so a forked process can close an inherited connection."""
        if self._socket:
            self._socket.close()

    async def open(self, tls: ssl.SSLContext | None) -> None:
        host = self._url.hostname or ""
        self._socket = await self._io.connect(host, self._url.port or (443 if tls else 80), self._timeout)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self._tls = tls.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
            await self._exchange(self._tls.do_handshake)

    def reusable(self) -> bool:
        """Reports whether the last response was read to its end, and the server has not closed the connection since."""
        if not self._socket or not self._keep_alive or self._chunked or self._remaining != 0 or self._buffer:
            return False
        with getattr(selectors, "PollSelector", selectors.SelectSelector)() as selector:  # neither needs a file descriptor
            selector.register(self._socket, selectors.EVENT_READ)
            return not selector.select(0)

    async def request(self, path: str, body: bytes | None, headers: Mapping[str, str], timeout: float) -> int:
        """Sends a POST, or a GET if there is no body, and returns the status of the response."""
        self._timeout, self._keep_alive = timeout, False
        target, host = self._url.path.rstrip("/") + path, self._url.netloc
        lines = [f"{'GET' if body is None else 'POST'} {target} HTTP/1.1", "Accept-Encoding: identity"]
        lines += [f"Host: {host if host.isascii() else host.encode('idna').decode()}", *map(": ".join, headers.items())]
        if body is not None:
            lines.append(f"Content-Length: {len(body)}")
        if re.search("[\r\n\0]", "".join(lines)):
            raise ValueError("a token cannot contain a line break or NUL")
        message = "\r\n".join([*lines, "", ""]).encode("latin-1") + (body or b"")
        with suppress(ConnectionError):  # a server that refuses the request may answer and close before it has read everything
            for start in range(0, len(message), _PIECE_BYTES):
                await self._write(message[start : start + _PIECE_BYTES])
        for _ in range(_MAX_HEADERS):
            if (status := await self._read_head()) >= 200:
                return status
        raise ConnectionError("the server sends only informational responses")

    async def read(self) -> bytes:
        """Returns the next part of the response's body, or nothing at its end."""
        if self._chunked and self._remaining == 0:
            # The line break after a chunk is read here, so that its data is delivered without waiting.
            size = await self._read_line() or await self._read_line()
            self._remaining = int(_match(rb"([0-9a-fA-F]{1,15})[ \t]*(;.*)?", size)[1], 16)
            if self._remaining == 0:
                await self._read_fields()
                self._chunked = False
        if self._remaining == 0:
            return b""
        if not self._buffer:
            self._buffer += await self._receive()
        data = bytes(self._buffer[: self._remaining])
        del self._buffer[: len(data)]
        if self._remaining is not None:
            if not data:
                raise ConnectionError("the response is incomplete")
            self._remaining -= len(data)
        return data

    async def read_all(self) -> bytes:
        parts = []
        while part := await self.read():
            parts.append(part)
        return b"".join(parts)

    async def _read_head(self) -> int:
        first = _match(rb"HTTP/1\.([01]) ([1-9]\d\d)( .*)?", await self._read_line())
        status, fields = int(first[2]), await self._read_fields()
        self._keep_alive = first[1] == b"1" and b"close" not in fields.get(b"connection", b"")
        self._chunked, self._remaining = False, 0
        if status >= 200 and status not in (204, 304):
            if b"transfer-encoding" in fields:
                self._chunked = bool(_match(b"chunked", fields[b"transfer-encoding"]))
            elif b"content-length" in fields:
                self._remaining = int(_match(rb"\d{1,18}", fields[b"content-length"])[0])
            else:
                self._remaining = None
        return status

    async def _read_fields(self) -> dict[bytes, bytes]:
        fields: dict[bytes, bytes] = {}
        for _ in range(_MAX_HEADERS):
            if not (line := await self._read_line()):
                return fields
            name, _, value = line.lower().partition(b":")
            fields[name] = value.strip()
        raise ConnectionError("the response has too many headers")

    async def _read_line(self) -> bytes:
        while (end := self._buffer.find(b"\n")) < 0:
            if len(self._buffer) > _MAX_LINE:
                raise ConnectionError("a line of the response is too long")
            if not (data := await self._receive()):
                raise ConnectionError("the server has closed the connection")
            self._buffer += data
        line = bytes(self._buffer[:end]).removesuffix(b"\r")
        del self._buffer[: end + 1]
        return line

    async def _write(self, data: bytes) -> None:
        assert self._socket
        if tls := self._tls:
            await self._exchange(lambda: tls.write(data))
        else:
            await self._io.send(self._socket, data, self._timeout)

    async def _receive(self) -> bytes:
        assert self._socket
        if tls := self._tls:
            with suppress(ssl.SSLEOFError):  # like ssl's sockets, accept an end without close_notify
                return await self._exchange(lambda: tls.read(_MAX_LINE))
            return b""
        return await self._io.receive(self._socket, self._timeout)

    async def _exchange[T](self, operation: Callable[[], T]) -> T:
        """Runs an operation of TLS, and carries the bytes that it produces and needs."""
        assert self._socket
        while True:
            try:
                done = [operation()]
            except ssl.SSLWantReadError:
                done = []
            if self._outgoing.pending:
                await self._io.send(self._socket, self._outgoing.read(), self._timeout)
            if done:
                return done[0]
            if data := await self._io.receive(self._socket, self._timeout):
                self._incoming.write(data)
            else:
                self._incoming.write_eof()


def _match(pattern: bytes, text: bytes) -> re.Match[bytes]:
    if match := re.fullmatch(pattern, text):
        return match
    raise ConnectionError(f"the response is not valid HTTP: {text[:100]!r}")

"""Fuzzes the parser of HTTP responses. Valid ones must read as with http.client, and damaged ones may only raise an OSError."""

import http.client
import io
import random
import socket
import sys
from types import SimpleNamespace
from urllib.parse import urlsplit

from millrace._http import Connection
from millrace._io import complete

rng = random.Random(int(sys.argv[1]))


class Replay:
    """An IO that delivers a response in pieces of random sizes."""

    def __init__(self, response):
        self.source = io.BytesIO(response)

    async def connect(self, *_):
        return socket.socket()

    async def send(self, *_):
        pass

    async def receive(self, *_):
        return self.source.read(rng.choice([1, 2, 7, 1000]))


def parse(response):
    connection = Connection(Replay(response), urlsplit("http://localhost"))
    complete(connection.open(None))
    try:
        return complete(connection.request("/", None, {}, 1)), complete(connection.read_all())
    except OSError:
        return None


def generate():
    """Returns a response, and whether it marks its own end."""
    parts = [bytes(rng.choices(b"0a\r\n:", k=rng.randint(1, 40))) for _ in range(rng.randrange(4))]
    body, extension = b"".join(parts), rng.choice([b"", b";a=b"])
    chunks = b"".join(b"%X%b\r\n%b\r\n" % (len(part), extension, part) for part in parts) + b"0\r\n" + rng.choice([b"", b"A: b\r\n"]) + b"\r\n"
    field, body = rng.choice([(b"Content-Length: %d" % len(body), body), (b"Transfer-Encoding: Chunked", chunks), (b"Connection: close", body)])
    head = rng.choice([b"", b"HTTP/1.1 100 Continue\r\n\r\n"]) + rng.choice([b"HTTP/1.1 200 OK", b"HTTP/1.0 502 Bad Gateway", b"HTTP/1.1 429"])
    return b"%b\r\nDate: a:b\r\n%b\r\n\r\n%b" % (head, rng.choice([field, field.lower()]), body), b"close" not in field


for _ in range(2000):
    response, delimited = generate()
    expected = http.client.HTTPResponse(SimpleNamespace(makefile=lambda _, response=response: io.BytesIO(response)))
    expected.begin()
    assert parse(response) == (expected.status, expected.read()), response
    assert not delimited or parse(response[: rng.randrange(len(response))]) is None, response
    at = rng.randrange(len(response))
    parse(response[:at] + rng.choice([b"", b"-", b"\n", b"9" * 30, rng.randbytes(3)]) + response[at + rng.randrange(3) :])
assert parse(b"HTTP/1.1 200 OK\r\n" + b"A: b\r\n" * 1000 + b"\r\n") is None

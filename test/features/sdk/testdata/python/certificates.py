"""Connects to a node with a private CA. The arguments are its URL, and that of a server with a certificate for another host."""

import asyncio
import logging
import ssl
import sys

from millrace import AsyncClient, Client, Error, Producer, UntrustedCertificate, Worker

url, other_host = sys.argv[1:]
login = {"user": "admin", "password": "secret", "retry_for": 1800}  # a retry would outlast the test


def failure(kind, call):
    try:
        call()
    except kind as error:
        return error
    raise AssertionError("the call has succeeded")


async def first(subscription):
    async with subscription:
        return await anext(subscription)


async def token():
    return issued


db = Client(url, ca_file="certs/ca.crt", **login)
db.execute("CREATE STREAM notes (text TEXT)")
issued = db.execute("CREATE TOKEN notes FOR admin").rows[0]["token"]
tasks, note = AsyncClient(url, ca_file="certs/ca.crt", token=token), {"text": "é" * 1_000_000}
db.send("notes", [note])
asyncio.run(tasks.send("notes", [note]))
assert next(db.live({"all": "notes"})).rows == asyncio.run(first(tasks.live({"all": "notes"}))).rows == {"all": [note, note]}
assert Client(url, tls=ssl.create_default_context(cafile="certs/ca.crt"), **login).query("SELECT * FROM notes").rows == [note, note]


def check_untrusted(address, ca_file):
    db, tasks = Client(address, ca_file=ca_file, **login), AsyncClient(address, ca_file=ca_file, **login)
    producer = Producer(db, "notes")
    producer.send({"text": "a"})
    for call in (
        lambda: db.query("SELECT 1"), lambda: next(db.live({"all": "notes"})), producer.flush, Worker(db, "jobs", print).run,
        lambda: asyncio.run(tasks.execute("SELECT 1")), lambda: asyncio.run(first(tasks.live({"all": "notes"}))),
    ):
        error = failure(UntrustedCertificate, call)
        assert isinstance(error, Error) and isinstance(error, ssl.SSLCertVerificationError) and not error.temporary and "ca_file" in str(error)


check_untrusted(url, None)
check_untrusted(url, "other/ca.crt")
check_untrusted(other_host, "certs/ca.crt")
check_untrusted([other_host, url], None)

warnings = []
logging.getLogger("millrace").addFilter(lambda record: warnings.append(record.getMessage()))
Client([other_host, url], ca_file="certs/ca.crt", **login).execute("SELECT 1")
assert "is not trusted" in warnings[0], warnings
assert next(Client([other_host, url], ca_file="certs/ca.crt", **login).live({"all": "notes"})).rows == {"all": [note, note]}

failure(ValueError, lambda: Client(url, ca_file="absent.crt"))
failure(ValueError, lambda: Client(url, ca_file="certs/node.key"))
failure(ValueError, lambda: Client(url.replace("https", "http"), ca_file="certs/ca.crt"))

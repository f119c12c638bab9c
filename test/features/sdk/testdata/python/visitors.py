"""Runs the manual's FastAPI application, app.py, at an address. Visitors come and go while its view is quiet, and then it is stopped."""

import contextlib
import json
import os
import subprocess
import sys
import time
from http.client import HTTPConnection

host, port = sys.argv[1].split(":")
server = subprocess.Popen(["uvicorn", "app:app", "--host", host, "--port", port, "--timeout-graceful-shutdown", "3", "--no-access-log"])


def until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline and server.poll() is None
        time.sleep(0.05)


def request(method, path):
    connection = HTTPConnection(sys.argv[1], timeout=60)
    connection.request(method, path, headers={"Connection": "close"})
    return connection.getresponse()


def listening():
    with contextlib.suppress(ConnectionRefusedError), request("GET", "/docs"):
        return True


def event(page):
    return json.loads(page.readline().removeprefix(b"data:") + page.readline())


def descriptors():
    return len(os.listdir(f"/proc/{server.pid}/fd"))


def visit():
    pages = [request("GET", "/spent/ana") for _ in range(60)]  # more than the server has threads
    assert all(event(page) == [] for page in pages)
    return pages


try:
    until(listening)
    before = descriptors()
    for page in visit():
        page.close()
    until(lambda: descriptors() <= before)
    pages = visit()
    assert json.load(request("POST", "/orders/ana?amount=12"))["records"] == 1
    assert all(event(page) == [{"customer": "ana", "amount": "12"}] for page in pages)
    server.terminate()
    server.wait(60)
finally:
    server.kill()

"""Checks forks, failing handlers and the size of batches. The arguments are a node's URL, and that of a proxy which accepts 1 MiB."""

import asyncio
import multiprocessing
import os
import signal
import sys
import threading
from typing import Any

from millrace import (
    AsyncClient,
    AsyncProducer,
    AsyncWorker,
    Client,
    Job,
    Producer,
    Worker,
)

db = Client(sys.argv[1])


def column(sql: str) -> list[Any]:
    return [next(iter(row.values())) for row in db.query(sql)]


# A process that is forked while another thread imports a module inherits half of that module. This must be the first request.
modules = set(sys.modules)
with Producer(db, "first") as producer:
    producer.send({"n": 1})
assert set(sys.modules) == modules, set(sys.modules) - modules

# Children send their own records while the parent's batch is in flight.
parent, in_flight, forked = os.getpid(), threading.Event(), threading.Event()


class Held(Client):
    def send(self, *args: Any, **options: Any) -> Any:
        if os.getpid() == parent:
            in_flight.set()
            forked.wait()
        return super().send(*args, **options)


def send_hundred(first: int) -> None:
    for n in range(first, first + 100):
        producer.send({"n": n})


db.execute("CREATE STREAM forked (n INT)")
producer = Producer(Held(sys.argv[1]), "forked")
producer.send({"n": 0})
in_flight.wait()
producer.send({"n": 1})
child = multiprocessing.get_context("fork").Process(target=send_hundred, args=[2])
child.start()
child.join()
# A server written in C forks without running the library's hook.
sys.modules["millrace._fork"]._objects.clear()
if os.fork() == 0:
    signal.alarm(60)
    send_hundred(102)
    producer.flush()
    os._exit(0)
assert os.wait()[1] == 0 == child.exitcode
forked.set()
producer.flush()
assert column("SELECT n FROM forked ORDER BY n") == list(range(202))

# Batches fit into the proxy's limit, whatever the sizes of the records.
records = [{"n": n, "text": "é" * (450_000 if n % 2500 in (7, 8) else 150)} for n in range(10_000)]


async def produce() -> None:
    async with AsyncProducer(AsyncClient(sys.argv[2]), "proxied") as producer:
        for record in records:
            await producer.send(record)


db.execute("CREATE STREAM proxied (n INT, text TEXT) WITH (partitions = 1)")
with Producer(Client(sys.argv[2]), "proxied") as producer:
    for record in records:
        producer.send(record)
asyncio.run(produce())
assert column("SELECT n FROM proxied ORDER BY _offset") == list(range(10_000)) * 2

# A CancelledError of a handler fails its job, and not the worker.
db.execute("CREATE STREAM tasks (kind TEXT) WITH (partitions = 1)")
db.execute("CREATE QUEUE chores ON tasks WITH (max_attempts = 1)")
KINDS = ["awaits", "cancels itself", "group", "good"]


async def handle(job: Job) -> None:
    handled.append(job.row["kind"])
    if len(handled) == len(KINDS):
        worker.stop()
    if job.row["kind"] == "group":
        raise BaseExceptionGroup("subtasks", [asyncio.CancelledError()])
    if job.row["kind"] != "good":
        other = asyncio.create_task(asyncio.Event().wait())
        (other if job.row["kind"] == "awaits" else asyncio.current_task()).cancel()
        await other


for worker in AsyncWorker(AsyncClient(sys.argv[1]), "chores", handle), Worker(db, "chores", lambda job: asyncio.run(handle(job))):
    handled: list[str] = []
    db.send("tasks", [{"kind": kind} for kind in KINDS])
    asyncio.run(worker.run()) if isinstance(worker, AsyncWorker) else worker.run()
    assert sorted(handled) == sorted(KINDS), handled
dead = next(state.rows["dead"] for state in db.live({"dead": "chores_dead"}) if len(state.rows["dead"]) >= 6)
assert sorted(row["job"]["kind"] for row in dead) == sorted(KINDS[:3] * 2), dead


# A handler that suppresses the worker's cancellation does not keep it running.
async def cancel_worker() -> None:
    async def suppress(_: Job) -> None:
        running.cancel()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            pass

    running = asyncio.create_task(AsyncWorker(AsyncClient(sys.argv[1]), "chores", suppress).run())
    await asyncio.wait([running])
    assert running.cancelled()


db.send("tasks", [{"kind": "last"}])
asyncio.run(cancel_worker())

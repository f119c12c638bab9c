"""Checks the asyncio client against a healthy cluster."""

import asyncio
import gc
import logging
import multiprocessing
import os
import sys

from millrace import (
    AsyncClient,
    AsyncProducer,
    AsyncWorker,
    Client,
    Error,
    Producer,
    Reject,
    Worker,
)

db, errors = AsyncClient(sys.argv[1]), []
for name in ("millrace", "asyncio"):
    logging.getLogger(name).addFilter(lambda record: record.levelno >= logging.ERROR and errors.append(record.getMessage()))
gc.disable()  # connections must close without the collector


def descriptors():
    return len(os.listdir("/proc/self/fd"))


async def until(condition):
    async with asyncio.timeout(60):
        while not condition():
            await asyncio.sleep(0.01)


async def failure(awaitable, kind=Error):
    try:
        await awaitable
    except kind as error:
        return error
    raise AssertionError(f"{awaitable} has succeeded")


async def echo(n):
    return (await db.query("SELECT $1::int AS n", n)).rows[0]["n"]


async def queries():
    before = descriptors()
    results = asyncio.gather(*map(echo, range(500)))
    while not results.done():
        assert descriptors() <= before + 100
        await asyncio.sleep(0)
    assert await results == list(range(500))
    # The response to a canceled request never reaches a later one.
    for n in range(30):
        canceled = asyncio.create_task(echo(-1))
        for _ in range(n):
            await asyncio.sleep(0)
        canceled.cancel()
        assert await echo(n) == n


async def subscriptions():
    await db.execute("CREATE TABLE quiet (id INT PRIMARY KEY)")
    assert (await failure(db.transaction([("INSERT INTO quiet VALUES ($1)", [1])] * 2))).code == "23505"
    assert (await failure(anext(db.live({"all": "absent"})))).code == "42P01"
    db.close()
    before, opened = descriptors(), asyncio.Queue()

    async def page(subscription, leave=False):
        async for snapshot in subscription:
            opened.put_nowait(snapshot)
            if leave:
                break

    for ending in ("cancel", "close", "close the client"):
        lives = [db.live({"all": "quiet"}) for _ in range(50)]
        pages = [asyncio.create_task(page(live)) for live in lives]
        for _ in pages:
            await opened.get()
        assert descriptors() == before + 50
        if ending == "close the client":
            await asyncio.to_thread(db.close)
        else:
            for task, live in zip(pages, lives):
                (task.cancel if ending == "cancel" else live.close)()
        await asyncio.wait(pages)
        assert all(task.cancelled() or task.result() is None for task in pages)
        await until(lambda: descriptors() == before)
    await page(db.live({"all": "quiet"}), leave=True)
    await until(lambda: descriptors() == before)

    # A timeout loses no change, whenever it expires.
    async with db.subscribe({"all": "quiet"}) as updates:
        assert (await anext(updates)).reset
        await failure(asyncio.wait_for(anext(updates), 0.05), TimeoutError)

        async def insert():
            for n in range(30):
                await db.execute("INSERT INTO quiet VALUES ($1)", n)

        writer, seen = asyncio.create_task(insert()), []
        while len(seen) < 30:
            try:
                async with asyncio.timeout(0.001):
                    seen += [change.row["id"] for change in (await anext(updates)).changes["all"]]
            except TimeoutError:
                pass
        await writer
        assert sorted(seen) == list(range(30))
    assert await anext(updates, None) is None

    unreachable = AsyncClient(sys.argv[2]).live({"all": "quiet"})
    await failure(asyncio.wait_for(anext(unreachable), 0.2), TimeoutError)
    await unreachable.aclose()
    assert asyncio.all_tasks() == {asyncio.current_task()}


async def producers():
    await db.execute("CREATE STREAM ordered (n INT) WITH (partitions = 1)")
    async with AsyncProducer(db, "ordered") as producer:
        for n in range(25_000):
            await producer.send({"n": n})
        await failure(asyncio.wait_for(producer.flush(), 0), TimeoutError)
    assert [row["n"] for row in await db.query("SELECT n FROM ordered ORDER BY _offset")] == list(range(25_000))
    await producer.send({"n": "x" * (9 << 20)})
    assert (await failure(producer.flush())).response["rejected_records"] == 1 and await failure(producer.send({"n": 1}))
    assert "has stopped" in errors.pop()
    assert not (await failure(db.send("ordered", [{"n": "x" * (1 << 20)}] * 64))).temporary  # the node refuses it before it has read it
    await AsyncProducer(db, "ordered").send({"n": 0})


async def workers():
    await db.execute("CREATE STREAM requests (kind TEXT)")
    await db.execute("CREATE QUEUE replies ON requests WITH (lock_timeout = '8 seconds')")
    await db.send("requests", [{"kind": kind} for kind in ("slow", "bad", "flaky")])
    handled = []

    async def handle(job):
        handled.append(job)
        if len(handled) == 4:
            worker.stop()
        if job.row["kind"] == "slow":
            await asyncio.sleep(10)  # longer than the lock
        elif job.attempt == 1:
            raise (Reject if job.row["kind"] == "bad" else ValueError)("no")
        return [("INSERT INTO ordered VALUES ($1)", [-job.attempt])]

    worker = AsyncWorker(db, "replies", handle, concurrency=2)
    await worker.run()
    assert (await db.query("SELECT n FROM ordered WHERE n < 0 ORDER BY n")).rows == [{"n": -2}, {"n": -1}], handled
    assert "attempt 1" in errors.pop()

    async def cancel(_):
        running.cancel()
        await asyncio.Event().wait()

    await db.send("requests", [{"kind": "canceled"}])
    running = asyncio.create_task(AsyncWorker(db, "replies", cancel).run())
    await failure(running, asyncio.CancelledError)
    await until(lambda: len(asyncio.all_tasks()) == 1)
    assert handled[0].id and handled[0].arrived_at < handled[0].locked_until
    assert (await db.query("SELECT _state, _attempt FROM queue_jobs('replies')")).rows == [{"_state": "waiting", "_attempt": 0}]


def in_child(n):
    return asyncio.run(echo(n))


# With the other kind of client, a Producer would count records as stored that it has never sent.
for mixed in (
    lambda: Producer(db, "s"), lambda: AsyncProducer(Client(), "s"),
    lambda: Worker(db, "q", print), lambda: Worker(Client(), "q", echo), lambda: AsyncWorker(Client(), "q", echo),
):
    try:
        mixed()
    except TypeError as error:
        assert "; use " in str(error), error
    else:
        raise AssertionError("blocking and asynchronous classes were combined")

# One client outlives each event loop, and a fork.
for check in (queries, queries, subscriptions, producers):
    asyncio.run(check())
assert "has stopped" in errors.pop()  # the last producer was not flushed
asyncio.run(workers())
with multiprocessing.get_context("fork").Pool(2) as pool:
    assert pool.map(in_child, range(50)) == list(range(50))
assert not errors, errors

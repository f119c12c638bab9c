"""Checks the client with forks, pandas, asyncio and the habits of other drivers."""

import asyncio
import logging
import math
import multiprocessing
import sys
import threading

import numpy
import pandas
from millrace import Client, Producer

db, warnings = Client(sys.argv[1]), []
logging.getLogger("millrace").addFilter(lambda record: warnings.append(record.getMessage()))


def row(sql, *params):
    return list(db.query(sql, *params).rows[0].values())


def in_child(i):
    with producer:
        producer.send({"n": i})
    return row("SELECT $1::int", i)[0]


def count_in_child():
    return next(len(s.rows["all"]) for s in inherited if len(s.rows["all"]) >= 150)


db.execute("CREATE STREAM forked (n INT)")
producer, inherited = Producer(db, "forked"), db.live({"all": "forked"})
next(inherited)
row("SELECT 1")
for n in range(100, 150):
    producer.send({"n": n})
with multiprocessing.get_context("fork").Pool(4) as pool:
    assert pool.map(in_child, range(100)) == list(range(100))
    assert pool.apply(count_in_child) == count_in_child() == 150
assert row("SELECT count(*), count(DISTINCT n) AS d FROM forked") == [150, 150]

db.execute("CREATE STREAM frames (id INT, name TEXT, n BIGINT, price NUMERIC, at TIMESTAMP, x FLOAT8, r REAL, ok BOOL, ids BIGINT[])")
frame = pandas.DataFrame({"id": [1, 2], "name": ["NaN", None], "n": [5, None], "price": [1.5, None], "at": pandas.to_datetime(["2026-01-02", None])})
for records in (frame.to_dict("records"), frame.assign(x=[1, None]), frame.convert_dtypes().set_index("id")):
    assert db.send("frames", records).dead_letters == 0, warnings
assert row("SELECT sum(id) a, count(name) b, sum(n) c, sum(price) d, count(at) e, sum(x) f FROM frames") == [9, 3, 15, 4.5, 3, 1]
db.send("frames", [{
    "id": numpy.int64(3), "name": "ana", "n": pandas.NA, "price": numpy.float32(0.1), "at": numpy.datetime64("2026-01-02T03:04:05", "ns"),
    "x": math.nan, "r": math.nan, "ok": numpy.True_, "ids": numpy.arange(2),
}])
assert row("SELECT concat_ws('|', n, price, at, x, r, ok, ids) FROM frames WHERE id = 3") == ["0.1|2026-01-02 03:04:05|NaN|NaN|t|{0,1}"]

for condition, params in {"name = $1": ("ana",), "name = $1 AND id = $2": ["ana", 3], "name = ANY($1)": ["ana"], "id = 3": ()}.items():
    assert row("SELECT count(*) FROM frames WHERE " + condition, params) == [1], condition
assert row("SELECT $1::jsonb", [1]) == [[1]] and not warnings, warnings
row("SELECT count(*) FROM frames WHERE name IN ($1)", ["ana", "bo"])
for stream in ("frames", "frames", "farmes"):
    db.send(stream, [{"id": 4, "amuont": 5}])
assert all(word in text for word, text in zip(("ANY($1)", "amuont", "created"), warnings, strict=True)), warnings

for close in (lambda live: live.close(), lambda _: db.close()):
    quiet = db.live({"all": "forked"})
    next(quiet)
    threading.Timer(0.2, close, [quiet]).start()
    assert list(quiet) == []


async def open_and_cancel():
    opened = asyncio.Queue()

    async def page():
        async for snapshot in db.live({"all": "forked"}):
            opened.put_nowait(snapshot)

    pages = [asyncio.create_task(page()) for _ in range(50)]
    for _ in pages:
        await opened.get()


asyncio.run(open_and_cancel())  # a thread that still waited would keep the program from ending

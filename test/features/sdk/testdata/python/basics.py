"""Checks the client against a healthy cluster."""

import datetime
import sys
import time
import typing
from decimal import Decimal

from millrace import Client, Error, Postpone, Producer, Reject, View, Worker
from rows import ShopItemsRow

db = Client(sys.argv[1])


def failure(call, *args):
    try:
        call(*args)
    except Error as error:
        return error
    raise AssertionError(f"{args} has succeeded")


# Every path keeps the values, and they have the generated types.
item = {
    "id": 2**62 + 1, 'a "b"': "é'\n\u2028😀", "price": Decimal("12345678901234567890.10"), "at": datetime.datetime(2026, 1, 2, 3, 4, 5, 6, datetime.UTC),
    "data": b"\0\xff", "ratio": float("-inf"), "ids": [2**53 + 1, None], "doc": {"k": [1.5, "x"]}, "small": 3,
}
db.send("shop.items", [item, {"id": 1}])
db.execute("INSERT INTO shop.items VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)", *(item | {"id": 2}).values())
result = db.query("SELECT * FROM shop.items ORDER BY id")
assert result.rows[1:] == [item | {"id": 2}, item], result
for name, kind in typing.get_type_hints(ShopItemsRow).items():
    assert name in ("ids", "doc") or isinstance(item[name], kind), name
assert result.to_arrow().to_pylist()[2] == item | {"doc": '{"k": [1.5, "x"]}'}
assert str(result.to_pandas()["small"].dtype) == "Int32" and result.to_pandas()["id"][2] == item["id"]

live = db.live({"one": View("shop.items", {"id": item["id"], "at": item["at"]}), "idle": "stop"})
assert next(live).rows == {"one": [item], "idle": []}
db.execute("UPDATE shop.items SET small = 4")
changed = next(live)
assert changed.rows["one"] == [item | {"small": 4}]
db.execute("DELETE FROM shop.items WHERE id = 1")
resumed = next(db.subscribe({"all": "shop.items"}, after=changed.tick))
assert not resumed.reset and [(c.weight, c.row["id"]) for c in resumed.changes["all"]] == [(-1, 1)]
assert next(db.subscribe({"all": "shop.items"}, after=1)).reset
db.execute("DROP TABLE shop.items")
assert failure(next, live).code == "42P01"

assert failure(db.query, "INSERT INTO stop VALUES (1)").code == "25006"
assert failure(db.transaction, [("INSERT INTO stop VALUES ($1)", [1])] * 2).code == "23505"
assert db.send("numbers", [{"n": "x"}]).dead_letters == 1
with Producer(db, "numbers") as producer:
    for n in range(30_000):
        producer.send({"n": n})
assert [row["n"] for row in db.query("SELECT n FROM numbers ORDER BY _offset")] == list(range(30_000))
producer.send({"n": "x" * (9 << 20)})
assert failure(producer.flush).response["rejected_records"] == 1 and failure(producer.send, {"n": 1})

handled = []


def handle(job):
    handled.append((job.row["kind"], job.attempt))
    if len(handled) == 4:
        worker.stop()
    if job.row["kind"] == "slow":
        time.sleep(4)  # longer than the lock
    elif job.attempt == 1:
        raise (Reject if job.row["kind"] == "bad" else ValueError)("no")
    return [("INSERT INTO numbers VALUES ($1)", [-job.attempt])]


db.send("tasks", [{"kind": kind} for kind in ("slow", "bad", "flaky")])
worker = Worker(db, "chores", handle, concurrency=2)
worker.run()
assert db.query("SELECT n FROM numbers WHERE n < 0 ORDER BY n").rows == [{"n": -2}, {"n": -1}], handled
assert next(s for s in db.live({"dead": "chores_dead"}) if s.rows["dead"]).rows["dead"][0]["job"] == {"kind": "bad"}


# A running worker follows a lower lock_timeout.
def handle_slowly(job):
    if job.row["kind"] == "lower":
        db.execute("ALTER QUEUE urgent SET (lock_timeout = '2 seconds')")
        db.send("errands", [{"kind": "slow"}])
        return None
    worker.stop()
    time.sleep(3)
    return [("INSERT INTO numbers VALUES ($1)", [-10])]


db.execute("CREATE STREAM errands (kind TEXT)")
db.execute("CREATE QUEUE urgent ON errands WITH (lock_timeout = '25 hours')")
db.send("errands", [{"kind": "lower"}])
worker = Worker(db, "urgent", handle_slowly)
worker.run()
assert db.query("SELECT n FROM numbers WHERE n = -10").rows == [{"n": -10}]

# A postponed job keeps its ID and its attempt. So does one that arrives while the worker stops.
deliveries = []


def postpone_once(job):
    deliveries.append(job)
    if len(deliveries) == 1:
        raise Postpone(0.05)
    worker.stop()
    db.send("calls", [{"kind": "late"}])


db.execute("CREATE STREAM calls (kind TEXT) WITH (key = 'kind')")
db.execute("CREATE QUEUE limited ON calls WITH (max_attempts = 1)")
db.send("calls", [{"kind": "first"}])
worker = Worker(db, "limited", postpone_once, concurrency=3)
worker.run()
first, second = deliveries
assert (second.row, second.attempt, second.key, second.headers) == ({"kind": "first"}, 1, "first", {}), second
assert first.id and first.id == second.id and first.arrived_at == second.arrived_at < first.locked_until < second.locked_until, deliveries
assert db.query("SELECT kind, _state, _attempt FROM queue_jobs('limited')").rows == [{"kind": "late", "_state": "waiting", "_attempt": 0}]

# The option consistency applies to statements and to subscriptions.
strict = Client(sys.argv[1], consistency="strict")
assert strict.query("SELECT current_setting('consistency') AS level").rows == [{"level": "strict"}]
misspelled = Client(sys.argv[1], consistency="strikt")
assert "'session' or 'strict'" in str(failure(next, misspelled.subscribe({"items": "shop.items"})))

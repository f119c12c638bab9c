// Checks the client against a healthy cluster.
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";

import { Client, Producer, Postpone, Reject, work } from "millrace";

const db = new Client(process.argv[2]);
const first = async (source) => {
  for await (const value of source) return value;
};

// Every path keeps the values.
const item = {
  id: 2n ** 62n + 1n, 'a "b"': "é'\n\u2028😀", price: "12345678901234567890.10", at: "2026-01-02T03:04:05.000006Z",
  data: Uint8Array.of(0, 255), ratio: -Infinity, ids: [2n ** 53n + 1n, null], doc: { k: [1.5, "x"] }, small: 3,
};
await db.send("shop.items", [{ ...item, data: Buffer.from(item.data) }, { id: 1 }]);
await db.execute("INSERT INTO shop.items VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)", Object.values({ ...item, id: 2 }));
assert.deepEqual((await db.query("SELECT * FROM shop.items WHERE id > 1 ORDER BY id")).rows, [{ ...item, id: 2n }, item]);

const live = db.live({ one: { name: "shop.items", where: { id: item.id, at: item.at } }, idle: "stop" });
assert.deepEqual((await live.next()).value.rows, { one: [item], idle: [] });
await db.execute("UPDATE shop.items SET small = 4");
const changed = (await live.next()).value;
assert.deepEqual(changed.rows.one, [{ ...item, small: 4 }]);
await db.execute("DELETE FROM shop.items WHERE id = 1");
const resumed = await first(db.subscribe({ all: "shop.items" }, { after: changed.tick }));
assert.deepEqual([resumed.reset, resumed.changes.all.map((c) => [c.weight, c.row.id])], [false, [[-1, 1n]]]);
assert.ok((await first(db.subscribe({ all: "shop.items" }, { after: 1 }))).reset);
await db.execute("DROP TABLE shop.items");
await assert.rejects(live.next(), { code: "42P01" });

await assert.rejects(db.query("INSERT INTO stop VALUES (1)"), { code: "25006" });
await assert.rejects(db.transaction(Array(2).fill(["INSERT INTO stop VALUES ($1)", [1]])), { code: "23505" });
assert.equal((await db.send("numbers", [{ n: "x" }])).deadLetters, 1);
const [producer, numbers] = [new Producer(db, "numbers"), Array.from({ length: 30_000 }, (_, n) => ({ n }))];
for (const record of numbers) await producer.send(record);
await producer.flush();
assert.deepEqual((await db.query("SELECT n FROM numbers ORDER BY _offset")).rows, numbers);
await producer.send({ n: "x".repeat(9 << 20) });
await assert.rejects(producer.flush(), /max-record/);
await assert.rejects(producer.send({ n: 1 }), /max-record/);

const stop = new AbortController();
let handled = 0;
async function handle({ row, attempt }) {
  if (++handled === 4) stop.abort();
  if (row.kind === "slow") await setTimeout(4000); // longer than the lock
  else if (attempt === 1) throw new (row.kind === "bad" ? Reject : Error)("no");
  return [["INSERT INTO numbers VALUES ($1)", [-attempt]]];
}
await db.send("tasks", ["slow", "bad", "flaky"].map((kind) => ({ kind })));
await work(db, "chores", handle, { concurrency: 2, signal: stop.signal });
assert.deepEqual((await db.query("SELECT n FROM numbers WHERE n < 0 ORDER BY n")).rows, [{ n: -2 }, { n: -1 }]);
for await (const { rows } of db.live({ dead: "chores_dead" })) if (rows.dead[0]?.job.kind === "bad") break;

const warnings = [];
const watched = new Client(process.argv[2], { onWarning: (message) => warnings.push(message) });
for (const stream of ["numbers", "numbers", "nubmers"]) await watched.send(stream, [{ n: 1, amuont: 5 }]);
assert.match(warnings.join("\n"), /^numbers: the field amuont .*\nnubmers: the stream did not exist.*$/);

// A running worker follows a lower lock_timeout.
const finish = new AbortController();
async function handleSlowly({ row }) {
  if (row.kind === "lower") {
    await db.execute("ALTER QUEUE urgent SET (lock_timeout = '2 seconds')");
    await db.send("errands", [{ kind: "slow" }]);
    return [];
  }
  finish.abort();
  await setTimeout(3000);
  return [["INSERT INTO numbers VALUES ($1)", [-10]]];
}
await db.execute("CREATE STREAM errands (kind TEXT)");
await db.execute("CREATE QUEUE urgent ON errands WITH (lock_timeout = '25 hours')");
await db.send("errands", [{ kind: "lower" }]);
await work(db, "urgent", handleSlowly, { signal: finish.signal });
assert.deepEqual((await db.query("SELECT n FROM numbers WHERE n = -10")).rows, [{ n: -10 }]);

// A postponed job keeps its ID and its attempt. So does one that arrives while the worker stops.
const limit = new AbortController();
const deliveries = [];
async function postponeOnce(job) {
  if (deliveries.push(job) === 1) throw new Postpone(0.05);
  limit.abort();
  await db.send("calls", [{ kind: "late" }]);
}
await db.execute("CREATE STREAM calls (kind TEXT) WITH (key = 'kind')");
await db.execute("CREATE QUEUE limited ON calls WITH (max_attempts = 1)");
await db.send("calls", [{ kind: "first" }]);
await work(db, "limited", postponeOnce, { concurrency: 3, signal: limit.signal });
const [postponed, repeated] = deliveries;
assert.deepEqual(repeated, { ...postponed, row: { kind: "first" }, attempt: 1, key: "first", lockedUntil: repeated.lockedUntil });
assert.ok(deliveries.length === 2 && postponed.id && Date.parse(postponed.arrivedAt) < Date.parse(postponed.lockedUntil));
assert.deepEqual((await db.query("SELECT kind, _state, _attempt FROM queue_jobs('limited')")).rows, [{ kind: "late", _state: "waiting", _attempt: 0n }]);

// The option consistency applies to statements and to subscriptions.
const strict = new Client(process.argv[2], { consistency: "strict" });
assert.deepEqual((await strict.query("SELECT current_setting('consistency') AS level")).rows, [{ level: "strict" }]);
await assert.rejects(first(new Client(process.argv[2], { consistency: "strikt" }).subscribe({ items: "shop.items" })), /'session' or 'strict'/);

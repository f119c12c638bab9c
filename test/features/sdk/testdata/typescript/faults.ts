import { Client, Producer, work } from "millrace";

/** Sends, processes and follows events until the table stop has a row, and returns their number. */
export async function run(urls) {
  const db = new Client(urls);
  const [producer, stop] = [new Producer(db, "events"), new AbortController()];
  let sent = 0;
  const follow = async () => {
    for await (const { rows } of db.live({ total: "total", parts: "parts", done: "done", stop: "stop" })) {
      const sum = rows.parts.reduce((sum, part) => sum + part.n, 0n);
      if (rows.total.length !== 1 || rows.total[0].n !== sum || sum > sent || sum < rows.done.length) {
        throw new Error(`sent ${sent}, total ${rows.total.map((row) => row.n)}, sum ${sum}, done ${rows.done.length}`);
      }
      if (rows.stop.length && rows.done.length === sent) break;
      while (!rows.stop.length && sent < rows.done.length + 20) await producer.send({ id: sent++ });
    }
    await producer.flush();
    stop.abort();
  };
  await Promise.all([follow(), work(db, "jobs", ({ row }) => [["INSERT INTO done VALUES ($1)", [row.id]]], { concurrency: 2, signal: stop.signal })]);
  return String(sent);
}

// Workers of queues.

import type { Client, Statement } from "./client.js";
import { MillraceError } from "./transport.js";
import type { Row } from "./values.js";

/** Thrown by a handler to make its job a dead letter at once. */
export class Reject extends Error {}

/** One delivery of a job. The first attempt is 1. */
export interface Job<T = Row> {
  row: T;
  attempt: number;
}

/** Returning acknowledges the job, and throwing releases it. Returned statements commit with the acknowledgment, and so take effect exactly once. */
export type Handler<T = Row> = (job: Job<T>) => Statement[] | undefined | Promise<Statement[] | undefined> | Promise<void>;

type Connection = Pick<Client, "query" | "execute" | "transaction" | "warn">;

const lockQuery = "SELECT extract(epoch FROM substring($1::text FROM 'lock_timeout = ''([^'']+)')::interval)::float8 AS seconds";
const timedOut = "57014";
// A receipt is stale once it has been used, so a repetition changes nothing.
const repeat = { idempotent: true };

/**
 * Processes a queue's jobs, and extends their locks meanwhile. It finishes the running ones and resolves when the signal aborts.
 * It rejects only for permanent errors, such as a missing privilege.
 */
export async function work<T = Row>(
  client: Connection,
  queue: string,
  handle: Handler<T>,
  { concurrency = 1, signal }: { concurrency?: number; signal?: AbortSignal } = {},
): Promise<void> {
  if (!(concurrency >= 1)) throw new RangeError("concurrency must be at least 1");
  const name = `"${queue.replaceAll('"', '""')}"`;
  const [definition] = (await client.query(`SHOW CREATE QUEUE ${name}`)).rows;
  const [lock] = (await client.query<{ seconds: number }>(lockQuery, [definition.create_sql])).rows;
  let failure: unknown;
  const loop = async (): Promise<void> => {
    while (!signal?.aborted && !failure) {
      try {
        const [row] = (await client.execute(`RECEIVE FROM ${name} WAIT '1 second'`, [], repeat)).rows;
        if (row) await processJob(client, handle, row, lock.seconds);
      } catch (error) {
        const passing = error instanceof MillraceError && (error.temporary || error.repeatable || error.code === timedOut);
        if (passing || isStale(error)) client.warn(`queue ${name}: ${error}`);
        else failure = error;
      }
    }
  };
  await Promise.all(Array.from({ length: concurrency }, loop));
  if (failure) throw failure;
}

function isStale(error: unknown): boolean {
  return error instanceof MillraceError && error.reason === "STALE_RECEIPT";
}

async function processJob<T>(client: Connection, handle: Handler<T>, { _receipt, _attempt, ...row }: Row, lockSeconds: number): Promise<void> {
  let extending: Promise<unknown> | undefined;
  const extend = (): void => {
    extending ??= client.execute("EXTEND $1", [_receipt], repeat).then(
      () => (extending = undefined),
      () => clearInterval(timer), // the acknowledgment reports a lost lock
    );
  };
  const timer = setInterval(extend, Math.min(lockSeconds / 3, 3600) * 1000);
  try {
    const statements = await handle({ row: row as T, attempt: Number(_attempt) });
    await client.transaction([["ACKNOWLEDGE $1", [_receipt]], ...(Array.isArray(statements) ? statements : [])], repeat);
  } catch (error) {
    if (isStale(error)) throw error;
    const reason = String(error).replaceAll("\0", "").slice(0, 500);
    if (!(error instanceof Reject)) client.warn(`attempt ${_attempt} of a job has failed: ${reason}`);
    await client.execute(`${error instanceof Reject ? "REJECT" : "RELEASE"} $1 REASON $2`, [_receipt, reason], repeat);
  } finally {
    clearInterval(timer);
  }
}

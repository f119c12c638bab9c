// Workers of queues.

import type { Client, Statement } from "./client.js";
import { MillraceError } from "./transport.js";
import type { Row } from "./values.js";

/** Thrown by a handler to make its job a dead letter at once. */
export class Reject extends Error {}

/** Thrown by a handler to have its job delivered again after some seconds, without using an attempt. */
export class Postpone extends Error {
  readonly seconds: number;

  constructor(seconds = 0) {
    if (!(seconds >= 0 && seconds <= 3650 * 86400)) throw new RangeError("seconds must be between 0 and ten years");
    super(`postponed for ${seconds} seconds`);
    this.seconds = seconds;
  }
}

/** One delivery of a job. The first attempt is 1. */
export interface Job<T = Row> {
  row: T;
  attempt: number;
  /** The same for all attempts, so it can be the idempotency key for another system. */
  id?: string;
  /** A time in ISO 8601. */
  arrivedAt?: string;
  key?: string;
  headers?: Record<string, string | null>;
  /** The lock's deadline at the delivery, in ISO 8601. The worker extends it. */
  lockedUntil?: string;
}

/** Returning acknowledges the job, and throwing releases it. Returned statements commit with the acknowledgment, and so take effect exactly once. */
export type Handler<T = Row> = (job: Job<T>) => Statement[] | undefined | Promise<Statement[] | undefined> | Promise<void>;

type Connection = Pick<Client, "query" | "execute" | "transaction" | "warn">;

const lockOption = /\(max_attempts = \d+, lock_timeout = '(\d+):(\d+):([\d.]+)'/;
// How long a handler runs before the worker reads lock_timeout again: a quarter of the lowest possible value.
const recheckSeconds = 0.025;
const timedOut = "57014";
// A receipt is stale once it has been used, so a repetition changes nothing.
const repeat = { idempotent: true };
// The columns of RECEIVE for the fields of Job. Their aliases cannot be confused with the columns of a stream.
const details = Object.entries({ id: "_job_id", arrivedAt: "_time", key: "_key", headers: "_headers", lockedUntil: "_locked_until" });
const returning = ` RETURNING *, ${details.map(([field, column]) => `${column} AS "millrace.${field}"`).join(", ")}`;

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
  let lockSeconds = await readLockTimeout(client, name);
  const recheck = async (): Promise<number> => (lockSeconds = await readLockTimeout(client, name));
  let failure: unknown;
  const loop = async (): Promise<void> => {
    while (!signal?.aborted && !failure) {
      const known = lockSeconds;
      try {
        const [row] = (await client.execute(`RECEIVE FROM ${name} WAIT '1 second'${returning}`, [], repeat)).rows;
        if (!row) continue;
        if (signal?.aborted) await giveBack(client, row._receipt, 0);
        else await processJob(client, handle, row, keepLocked(client, row._receipt, known, recheck));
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

/** Releases a job without using an attempt. */
async function giveBack(client: Connection, receipt: unknown, seconds: number): Promise<void> {
  await client.execute("RELEASE $1 DELAY $2 WITHOUT ATTEMPT", [receipt, `${seconds.toFixed(6)} seconds`], repeat);
}

function jobOf<T>(columns: Row, attempt: number): Job<T> {
  const row = Object.fromEntries(Object.entries(columns).filter(([name]) => !details.some(([field]) => name === `millrace.${field}`)));
  const known = details.map(([field]) => [field, columns[`millrace.${field}`] ?? undefined]);
  return { ...Object.fromEntries(known), row: row as T, attempt };
}

async function readLockTimeout(client: Connection, name: string): Promise<number> {
  const [definition] = (await client.query<{ create_sql: string }>(`SHOW CREATE QUEUE ${name}`)).rows;
  const [, hours, minutes, seconds] = (lockOption.exec(definition.create_sql) ?? []).map(Number);
  return hours * 3600 + minutes * 60 + seconds;
}

/** Extends a job's lock until the returned function is called. known is lock_timeout as last read before the delivery. */
function keepLocked(client: Connection, receipt: unknown, known: number, recheck: () => Promise<number>): () => void {
  let timer: ReturnType<typeof setTimeout> | undefined;
  let done = false;
  const received = performance.now();
  const after = (seconds: number, step: () => void): void => {
    if (!done) timer = setTimeout(step, Math.min(Math.max(seconds, 0), 3600) * 1000);
  };
  const extend = (seconds: number): void => {
    client.execute("EXTEND $1 FOR $2", [receipt, `${seconds} seconds`], repeat).then(
      () => after(seconds / 3, () => extend(seconds)),
      () => undefined, // the acknowledgment reports a lost lock
    );
  };
  // ALTER QUEUE may have changed the timeout before or after the delivery. If so, or if that is unknown, the lock is extended at once.
  after(recheckSeconds, () => {
    recheck().then(
      (seconds) => after(seconds === known ? seconds / 3 - (performance.now() - received) / 1000 : 0, () => extend(seconds)),
      () => after(0, () => extend(known)),
    );
  });
  return () => {
    done = true;
    clearTimeout(timer);
  };
}

async function processJob<T>(client: Connection, handle: Handler<T>, { _receipt, _attempt, ...row }: Row, stopExtending: () => void): Promise<void> {
  try {
    const statements = await handle(jobOf<T>(row, Number(_attempt)));
    await client.transaction([["ACKNOWLEDGE $1", [_receipt]], ...(Array.isArray(statements) ? statements : [])], repeat);
  } catch (error) {
    if (isStale(error)) throw error;
    if (error instanceof Postpone) {
      await giveBack(client, _receipt, error.seconds);
      return;
    }
    const reason = String(error).replaceAll("\0", "").slice(0, 500);
    if (!(error instanceof Reject)) client.warn(`attempt ${_attempt} of a job has failed: ${reason}`);
    await client.execute(`${error instanceof Reject ? "REJECT" : "RELEASE"} $1 REASON $2`, [_receipt, reason], repeat);
  } finally {
    stopExtending();
  }
}

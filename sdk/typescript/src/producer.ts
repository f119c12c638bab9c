// Batched sending.

import type { Client } from "./client.js";
import { encode, type Input } from "./values.js";

const batchBytes = 1 << 20; // by default, nginx refuses a larger body
const batchRecords = 10_000;
const utf8 = new TextEncoder();

interface Batch {
  lines: string[];
  bytes: number;
}

/**
 * Sends records in order, exactly once. Those that arrive during one request form the next one.
 * After a batch has failed, nothing more is sent, and all calls reject with that error.
 */
export class Producer<R, N extends keyof R & string> {
  #open?: Batch; // the last batch, while it accepts records
  #last: Promise<unknown> = Promise.resolve(); // settles when the last batch is stored
  #previous = this.#last; // the same for the batch before it
  #failed = false;

  constructor(
    private readonly client: Client<R>,
    private readonly stream: N,
  ) {}

  /** Queues a record. The promise waits while the next batch is full, so await it to bound the queue. */
  async send(record: Input<R[N]>): Promise<void> {
    if (this.#failed) return this.flush();
    const line = encode(record);
    const bytes = (/[\u0080-\uffff]/.test(line) ? utf8.encode(line) : line).length + 1;
    const overflows = this.#open !== undefined && this.#open.bytes + bytes > batchBytes;
    const beforeOpen = this.#previous;
    if (!this.#open || overflows) this.#open = this.#begin();
    this.#open.bytes += bytes;
    if (this.#open.lines.push(line) >= batchRecords || this.#open.bytes >= batchBytes) {
      this.#open = undefined;
      await this.#previous;
    } else if (overflows) await beforeOpen;
  }

  /** Waits until the records that were queued so far are durable. */
  async flush(): Promise<void> {
    await this.#last;
  }

  #begin(): Batch {
    const batch: Batch = { lines: [], bytes: 0 };
    this.#previous = this.#last;
    this.#last = this.#previous.then(() => {
      if (this.#open === batch) this.#open = undefined;
      return this.client.send(this.stream, batch.lines);
    });
    this.#last.catch((error: unknown) => {
      if (!this.#failed) this.client.warn(`the producer of ${this.stream} has stopped: ${error}`);
      this.#failed = true;
    });
    return batch;
  }
}

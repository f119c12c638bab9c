// HTTP requests to the nodes, with failover and retries.

import { fetchTimeout, inNode, nodeFetch, type Fetch, type Init } from "./node.js";

export interface Options {
  user?: string;
  password?: string;
  /** A token, or a function that returns one for each request. */
  token?: string | (() => string | Promise<string>);
  /** A file with the PEM certificates to trust instead of the system's. It is only for Node.js. */
  caFile?: string | URL;
  /** The limit for one request, in milliseconds. The default is a minute. */
  timeout?: number;
  /** How long a request is repeated, in milliseconds. The default is two minutes, and the maximum is 30. */
  retryFor?: number;
  /** With "strict", statements and snapshots see every write that was acknowledged before. The default is the role's setting. */
  consistency?: "session" | "strict";
  /** Receives warnings, and the errors after which the client continues. The default is console.warn. */
  onWarning?: (message: string) => void;
}

const notConnected = "08001";
const connectionLost = "08006";
const untrusted = "UNTRUSTED_CERTIFICATE";
// The codes with which Node.js reports a failed verification.
const certificateCodes = /CERT|^UNABLE_TO_VERIFY_LEAF_SIGNATURE$|^INVALID_(CA|PURPOSE)$|^PATH_LENGTH_EXCEEDED$|^HOSTNAME_MISMATCH$/;
const maxTimeout = 2 ** 31 - 1; // a longer timer would expire at once
const maxRetryFor = 1_800_000; // the cluster keeps an idempotency key for twice as long

/** A failed request. code is the SQLSTATE, and response is the node's JSON. After a temporary error, a change may have taken effect. */
export class MillraceError extends Error {
  override name = "MillraceError";

  constructor(
    message: string,
    readonly code = "",
    readonly reason = "",
    readonly temporary = false,
    readonly response?: unknown,
  ) {
    super(message);
  }

  /** Whether the request has certainly had no effect, and may succeed if it is repeated. */
  get repeatable(): boolean {
    return [notConnected, "40001", "40P01"].includes(this.code) && this.reason !== untrusted;
  }
}

export function parseError(status: number, body: string): MillraceError {
  const temporary = [429, 502, 503, 504].includes(status);
  try {
    const response: { error: string | MillraceError } = JSON.parse(body);
    const { error } = response;
    if (typeof error === "string") return new MillraceError(error, "", "", temporary, response);
    return new MillraceError(error.message, error.code, error.reason, error.temporary, response);
  } catch {
    return new MillraceError(`HTTP status ${status}: ${body.slice(0, 500).trim()}`, "", "", temporary);
  }
}

export function backoff(attempt: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, Math.min(10 * 2 ** attempt, 1000) * (1 + Math.random())));
}

/** Uses one node until a request to it fails, and then the next. */
export class Transport {
  node = 0;
  readonly warn: (message: string) => void;
  readonly #fetch: Fetch;
  readonly #untrusted = new Set<number>(); // the nodes whose certificates were refused since the last response

  constructor(
    private readonly urls: string[],
    readonly options: Options,
  ) {
    if (!urls.length || !urls.every((url) => /^https?:\/\/[^@]+$/.test(url))) {
      throw new TypeError("each URL must have the form http://HOST:PORT or https://HOST:PORT");
    }
    if ((options.retryFor ?? 0) > maxRetryFor) throw new RangeError("retryFor cannot exceed 30 minutes");
    if (options.caFile && urls.some((url) => url.startsWith("http:"))) throw new TypeError("caFile needs URLs that begin with https://");
    const outlastsFetch = inNode() && (options.timeout ?? 0) > fetchTimeout;
    this.#fetch = options.caFile || outlastsFetch ? nodeFetch(options.caFile) : (url, init) => fetch(url, init);
    this.warn = options.onWarning ?? ((message) => console.warn("millrace:", message));
  }

  async post<T>(path: string, body: string, own: Record<string, string>, idempotent: boolean): Promise<T> {
    const { timeout = 60_000, retryFor = 120_000 } = this.options;
    for (let attempt = 0, deadline = Date.now() + retryFor; ; attempt++) {
      const [headers, node] = [await this.headers(own), this.node];
      const signal = AbortSignal.timeout(Math.min(Math.ceil(timeout), maxTimeout));
      try {
        return await (await this.request(node, path, { method: "POST", body, headers, signal })).json();
      } catch (cause) {
        const error = this.failed(node, cause);
        if (!(error.repeatable || (idempotent && error.temporary)) || Date.now() >= deadline) throw error;
      }
      await backoff(attempt);
    }
  }

  async headers(own?: Record<string, string>): Promise<Headers> {
    const { user, password = "", token } = this.options;
    const headers = new Headers(own);
    if (token) headers.set("Authorization", `Bearer ${typeof token === "string" ? token : await token()}`);
    else if (user) headers.set("Authorization", `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`);
    return headers;
  }

  async request(node: number, path: string, init: Init): Promise<Response> {
    const response = await this.#fetch(this.urls[node].replace(/\/$/, "") + path, init);
    this.#untrusted.clear();
    if (!response.ok) throw parseError(response.status, await response.text());
    return response;
  }

  /** Classifies the failure of a request, and leaves its node if another one may succeed. */
  failed(node: number, thrown: unknown): MillraceError {
    const error = thrown instanceof MillraceError ? thrown : networkError(this.urls[node], thrown);
    if ((error.temporary || error.reason === untrusted) && node === this.node) this.node = (node + 1) % this.urls.length;
    if (error.reason !== untrusted || this.#untrusted.add(node).size === this.urls.length) return error;
    // One node's expired certificate must not stop a producer or subscription.
    this.warn(`trying another node: ${error.message}`);
    return new MillraceError(error.message, notConnected, "", true);
  }
}

function networkError(url: string, thrown: unknown): MillraceError {
  const cause = (thrown as { cause?: { code?: string; message?: string } } | undefined)?.cause; // browsers do not reveal it
  if (certificateCodes.test(cause?.code ?? "") && !cause?.code?.startsWith("ERR_SSL_")) { // those are the server's alerts
    return new MillraceError(`the certificate of ${url} is not trusted: ${cause?.message}; check caFile and the host name`, notConnected, untrusted);
  }
  const unsent = ["ECONNREFUSED", "ENOTFOUND", "UND_ERR_CONNECT_TIMEOUT"].includes(cause?.code ?? "");
  return new MillraceError(`the connection to ${url} failed: ${cause ?? thrown}`, unsent ? notConnected : connectionLost, "", true);
}

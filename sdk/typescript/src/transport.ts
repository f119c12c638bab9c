// HTTP requests to the nodes, with failover and retries.

export interface Options {
  user?: string;
  password?: string;
  /** A token, or a function that returns one for each request. */
  token?: string | (() => string | Promise<string>);
  /** The limit for one request, in milliseconds. The default is a minute. */
  timeout?: number;
  /** How long a request is repeated, in milliseconds. The default is two minutes, and the maximum is 30. */
  retryFor?: number;
  /** Receives warnings, and the errors after which the client continues. The default is console.warn. */
  onWarning?: (message: string) => void;
}

const notConnected = "08001";
const connectionLost = "08006";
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
    return [notConnected, "40001", "40P01"].includes(this.code);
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

  constructor(
    private readonly urls: string[],
    private readonly options: Options,
  ) {
    if (!urls.length || !urls.every((url) => /^https?:\/\/[^@]+$/.test(url))) {
      throw new TypeError("each URL must have the form http://HOST:PORT or https://HOST:PORT");
    }
    if ((options.retryFor ?? 0) > maxRetryFor) throw new RangeError("retryFor cannot exceed 30 minutes");
    this.warn = options.onWarning ?? ((message) => console.warn("millrace:", message));
  }

  async post<T>(path: string, body: string, own: Record<string, string>, idempotent: boolean): Promise<T> {
    const { timeout = 60_000, retryFor = 120_000 } = this.options;
    for (let attempt = 0, deadline = Date.now() + retryFor; ; attempt++) {
      const [headers, node] = [await this.headers(own), this.node];
      try {
        return await (await this.request(node, path, { method: "POST", body, headers, signal: AbortSignal.timeout(timeout) })).json();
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

  async request(node: number, path: string, init: RequestInit): Promise<Response> {
    const response = await fetch(this.urls[node].replace(/\/$/, "") + path, init);
    if (!response.ok) throw parseError(response.status, await response.text());
    return response;
  }

  /** Classifies the failure of a request, and leaves its node if another one may succeed. */
  failed(node: number, thrown: unknown): MillraceError {
    const error = thrown instanceof MillraceError ? thrown : networkError(this.urls[node], thrown);
    if (error.temporary && node === this.node) this.node = (node + 1) % this.urls.length;
    return error;
  }
}

function networkError(url: string, thrown: unknown): MillraceError {
  const cause = (thrown as { cause?: { code?: string } } | undefined)?.cause; // browsers do not reveal it
  const unsent = ["ECONNREFUSED", "ENOTFOUND", "UND_ERR_CONNECT_TIMEOUT"].includes(cause?.code ?? "");
  return new MillraceError(`the connection to ${url} failed: ${cause ?? thrown}`, unsent ? notConnected : connectionLost, "", true);
}

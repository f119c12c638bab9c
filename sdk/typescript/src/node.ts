// Requests through the HTTP modules of Node.js, for what its fetch has no option: a private CA, and a long timeout.

/** The part of fetch's options that the client uses. */
export interface Init {
  method?: string;
  body?: string;
  headers: Headers;
  signal: AbortSignal;
}

export type Fetch = (url: string, init: Init) => Promise<Response>;

// These declare what is used of Node.js, because its own types would hide mistakes in the code for browsers.
interface Emitter {
  on<T>(event: string, listener: (value: T) => void): void;
}

interface Incoming extends AsyncIterable<Uint8Array> {
  statusCode: number;
}

interface Outgoing extends Emitter {
  reusedSocket: boolean;
  end(body?: string): void;
  destroy(error: unknown): void;
}

interface Protocol {
  Agent: new (options: object) => object;
  request(url: string, options: object): Outgoing;
}

interface Builtins {
  fs: { readFileSync(path: string | URL, encoding: "utf8"): string };
  http: Protocol;
  https: Protocol;
}

/** The fetch of Node.js waits at most so many milliseconds for a response, whatever its signal allows. */
export const fetchTimeout = 300_000;
const connectTimeout = 10_000; // as in fetch
const idleTimeout = 4000; // as in fetch

// Unlike an import, this is invisible to bundlers for browsers.
const runtime = globalThis as { process?: { versions?: { node?: string }; getBuiltinModule?<N extends keyof Builtins>(name: N): Builtins[N] } };

export function inNode(): boolean {
  return runtime.process?.versions?.node !== undefined;
}

function builtin<N extends keyof Builtins>(name: N): Builtins[N] {
  const module = runtime.process?.getBuiltinModule?.(name);
  if (!module) throw new TypeError("caFile and a timeout above five minutes need Node.js; a browser uses its own list of trusted CAs");
  return module;
}

/**
 * Returns a fetch that waits as long as its signal allows. With a PEM file, it trusts only the certificates in it.
 * Like fetch, it reports a failure of the network as the cause of a TypeError.
 */
export function nodeFetch(caFile?: string | URL): Fetch {
  const ca = caFile ? builtin("fs").readFileSync(caFile, "utf8") : undefined;
  if (caFile && !/-----BEGIN (TRUSTED )?CERTIFICATE-----/.test(ca ?? "")) throw new TypeError(`caFile ${caFile} has no PEM certificate`);
  const [plain, secure] = [builtin("http"), builtin("https")].map((protocol) => {
    return { protocol, agent: new protocol.Agent({ ca, keepAlive: true, maxFreeSockets: 16, timeout: idleTimeout }) };
  });
  return async (url, { method, body, headers, signal }) => {
    const tls = url.startsWith("https:");
    const { protocol, agent } = tls ? secure : plain;
    const fail = (cause: unknown): never => {
      throw signal.aborted ? signal.reason : new TypeError("fetch failed", { cause });
    };
    const response = await new Promise<Incoming>((resolve, reject) => {
      const fields: Record<string, string> = {};
      headers.forEach((value, name) => (fields[name] = value));
      const request = protocol.request(url, { method, headers: fields, agent, signal });
      limitConnecting(request, tls ? "secureConnect" : "connect");
      request.on("response", resolve);
      request.on("error", reject);
      request.end(body);
    }).catch(fail);
    const chunks = response[Symbol.asyncIterator]();
    const pull = async (stream: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
      const { done, value } = await chunks.next().catch(fail);
      if (done) stream.close();
      else stream.enqueue(value);
    };
    return new Response(new ReadableStream({ pull }), { status: response.statusCode });
  };
}

/** Fails a request whose node does not complete the handshake, with the code by which fetch reports that nothing was sent. */
function limitConnecting(request: Outgoing, connected: string): void {
  request.on("socket", (socket: Emitter) => {
    if (request.reusedSocket) return;
    const expire = (): void => request.destroy(Object.assign(new Error("connecting has timed out"), { code: "UND_ERR_CONNECT_TIMEOUT" }));
    const timer = setTimeout(expire, connectTimeout);
    for (const event of [connected, "close"]) socket.on(event, () => clearTimeout(timer));
  });
}

// What differs between runtimes. Nothing here imports a module, so the producer can be bundled for any of them.
import type * as http from "node:http";
import type * as https from "node:https";
import { Certificates, type Load, type Warn } from "./credentials.js";
import { InvalidInput, ServerError } from "./errors.js";
import { now } from "./retries.js";
import type { Settings } from "./settings.js";

export interface Request {
  method: string;
  headers: Record<string, string>;
  body?: string;
  /** In milliseconds. */
  limit: number;
  signal?: AbortSignal;
  /** The process may exit without the answer. `fetch` has no way to allow that. */
  unref?: boolean;
  /** It takes no connection that has been idle for so long. `fetch` chooses by itself. */
  maxIdle?: number;
  /** A connection that has been used before must first answer a GET of this URL, with a limit of its own. */
  ping?: string;
  /** Gets a function that ends the request, unless it is over. */
  started?: (end: () => void) => void;
  /** Is called when the answer begins. */
  answering?: () => void;
}

export interface Response {
  status: number;
  text: string;
  retryAfter: string | null | undefined;
}

export type Send = (url: string, request: Request) => Promise<Response>;

const runtime = globalThis as { navigator?: { userAgent?: string }; process?: { getBuiltinModule?: Load } };

export const builtin: Load = (name) => runtime.process?.getBuiltinModule?.(name);

/** A flag of Node.js removes its navigator. Edge runtimes may imitate its modules, but say who they are. */
export function isNode(): boolean {
  return !!builtin("node:http") && (runtime.navigator?.userAgent ?? "Node.js").startsWith("Node.js");
}

/** An edge runtime ends a request's I/O with that request, so calls must not wait for those of another. */
export function canShare(): boolean {
  return isNode() || "Bun" in globalThis || "Deno" in globalThis;
}

export function fetchSender(settings: Settings, custom: typeof fetch | undefined): Send {
  if (settings.ca || settings.clientCert) {
    throw new InvalidInput("ca and clientCert need Node.js; elsewhere, pass a fetch that has them");
  }
  return async (url, { method, headers, body, limit, signal, started, answering }) => {
    const controller = new AbortController();
    const abort = (): void => controller.abort(new Error("it has not answered in time"));
    const timer = setTimeout(abort, limit);
    signal?.addEventListener("abort", abort);
    let over = false;
    started?.(() => {
      if (!over) abort();
    });
    try {
      const response = await (custom ?? fetch)(url, {
        method,
        headers,
        body,
        redirect: "manual",
        signal: controller.signal,
      });
      answering?.();
      return { status: response.status, text: await response.text(), retryAfter: response.headers.get("retry-after") };
    } finally {
      over = true;
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
  };
}

const PING_LIMIT = 1000;
const BAD_CERTIFICATE = /CERT|^UNABLE_TO_VERIFY|^ERR_SSL_TLSV1_ALERT_UNKNOWN_CA$/;

/**
 * Node's own fetch takes twice as much CPU, and has no settings for certificates.
 * `cancel` can end a request in its own way when the signal aborts, or call `end`.
 */
export function nodeSender(
  settings: Settings,
  load: Load,
  warn: Warn,
  cancel?: (request: http.ClientRequest, end: () => void) => void,
): Send {
  const certificates = settings.ca || settings.clientCert ? new Certificates(settings, load, warn) : undefined;
  const agents: Record<string, { module: typeof https; agent: http.Agent } | undefined> = {};

  const send: Send = (url, options) =>
    new Promise((resolve, reject) => {
      const { method, headers, body, limit, signal, unref, maxIdle, ping, started, answering } = options;
      signal?.throwIfAborted();
      const scheme = url.startsWith("https") ? "node:https" : "node:http";
      const { module, agent } = (agents[scheme] ??= connect(
        load(scheme) as typeof https,
        scheme === "node:https" ? certificates : undefined,
      ));
      if (maxIdle !== undefined && closeIdle(agent, url, maxIdle) && ping) {
        // Any status will do. The agent hands out the connection that was answered last, and silence closes all.
        const pinged = send(ping, { method: "GET", headers, limit: Math.min(PING_LIMIT, limit / 4), signal });
        const next = (): Promise<Response> => send(url, { ...options, ping: undefined });
        return resolve(pinged.then(next, next));
      }
      let over = false;
      const request = module.request(url, { method, headers, agent }, (response) => {
        answering?.();
        const chunks: Buffer[] = [];
        response.on("data", (chunk: Buffer) => chunks.push(chunk));
        response.on("error", fail);
        response.on("end", () => {
          done();
          const text = Buffer.concat(chunks).toString();
          resolve({ status: response.statusCode ?? 0, text, retryAfter: response.headers["retry-after"] });
        });
      });
      const end = (): void => void request.destroy(new Error("it has not answered in time"));
      const abort = (): void => (cancel ? cancel(request, end) : end());
      const timer = setTimeout(() => {
        closeIdle(agent, url, 0); // Whatever has silenced this connection may have silenced the others.
        end();
      }, limit);
      started?.(() => {
        if (!over) end();
      });
      if (unref) {
        timer.unref();
        request.on("socket", (socket) => socket.unref());
      }
      function done(): void {
        over = true;
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
      }
      function fail(error: NodeJS.ErrnoException): void {
        done();
        const advice = "check ca, clientCert and clientKey";
        const refused = BAD_CERTIFICATE.test(error.code ?? "");
        reject(
          refused ? new ServerError("TLS", `no TLS with ${new URL(url).host}: ${error.message}; ${advice}`) : error,
        );
      }
      signal?.addEventListener("abort", abort);
      request.on("error", fail).end(body);
    });
  return send;
}

/** When each connection last became idle. */
const idleSince = new WeakMap<object, number>();

function connect(module: typeof https, certificates?: Certificates): { module: typeof https; agent: http.Agent } {
  // A resumed TLS session would go on with the certificates that it began with.
  const agent = new module.Agent({ keepAlive: true, maxFreeSockets: 64, maxCachedSessions: certificates && 0 });
  agent.on("free", (socket: object) => idleSince.set(socket, now()));
  if (certificates) {
    const create = agent.createConnection.bind(agent);
    agent.createConnection = (options, done) => create({ ...options, ...certificates.current() }, done);
  }
  return { module, agent };
}

/** Closes the idle connections to `url`, unless one has been idle for less than `maxIdle`, and reports that. */
function closeIdle(agent: http.Agent, url: string, maxIdle: number): boolean {
  const { hostname, port, protocol } = new URL(url);
  const name = `${hostname.replace(/^\[|\]$/g, "")}:${port || (protocol === "https:" ? 443 : 80)}:`;
  for (const [key, sockets = []] of Object.entries(agent.freeSockets)) {
    const latest = sockets.findLast((socket) => !socket.destroyed);
    if (!key.startsWith(name) || !latest) continue;
    if (now() - (idleSince.get(latest) ?? 0) < maxIdle) return true;
    for (const socket of [...sockets]) socket.destroy();
  }
  return false;
}

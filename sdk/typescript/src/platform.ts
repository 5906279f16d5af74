// What differs between runtimes. Nothing here imports a module, so the producer can be bundled for any of them.
import type * as fs from "node:fs";
import type * as http from "node:http";
import type * as https from "node:https";
import { InvalidInput, messageOf, ServerError } from "./errors.js";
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
}

export interface Response {
  status: number;
  text: string;
  retryAfter: string | null | undefined;
}

export type Send = (url: string, request: Request) => Promise<Response>;

/** Loads a module of Node.js, where there are any. */
export type Load = (name: string) => unknown;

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

export function readFile(load: Load, setting: string, path: string): string {
  const files = load("node:fs") as typeof fs | undefined;
  if (!files) throw new InvalidInput(`this runtime cannot read the file of ${setting}`);
  try {
    if (files.statSync(path).size > 1 << 20) throw new Error(`${path} has more than 1 MiB`);
    const text = files.readFileSync(path, "utf8").trim();
    if (!text) throw new Error(`${path} is empty`);
    return text;
  } catch (error) {
    throw new InvalidInput(`cannot read the file of ${setting}: ${messageOf(error)}`);
  }
}

export function fetchSender(settings: Settings, custom: typeof fetch | undefined): Send {
  if (settings.ca || settings.clientCert) {
    throw new InvalidInput("ca and clientCert need Node.js; elsewhere, pass a fetch that has them");
  }
  return async (url, { method, headers, body, limit, signal }) => {
    const controller = new AbortController();
    const abort = (): void => controller.abort(new Error("it has not answered in time"));
    const timer = setTimeout(abort, limit);
    signal?.addEventListener("abort", abort);
    try {
      const response = await (custom ?? fetch)(url, {
        method,
        headers,
        body,
        redirect: "manual",
        signal: controller.signal,
      });
      return { status: response.status, text: await response.text(), retryAfter: response.headers.get("retry-after") };
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
  };
}

const BAD_CERTIFICATE = /CERT|^UNABLE_TO_VERIFY|^ERR_SSL_TLSV1_ALERT_UNKNOWN_CA$/;

/**
 * Node's own fetch takes twice as much CPU, and has no settings for certificates.
 * `cancel` can end a request in its own way when the signal aborts, or call `end`.
 */
export function nodeSender(
  settings: Settings,
  load: Load,
  cancel?: (request: http.ClientRequest, end: () => void) => void,
): Send {
  const pem = (name: "ca" | "clientCert" | "clientKey"): string | undefined =>
    !settings[name] || settings[name].includes("-----")
      ? settings[name] || undefined
      : readFile(load, name, settings[name]);
  const tls = { ca: pem("ca"), cert: pem("clientCert"), key: pem("clientKey") };
  if (tls.cert) tls.key ??= tls.cert;
  const agents: Record<string, { module: typeof https; agent: http.Agent } | undefined> = {};

  return (url, { method, headers, body, limit, signal, unref }) =>
    new Promise((resolve, reject) => {
      const scheme = url.startsWith("https") ? "node:https" : "node:http";
      const { module, agent } = (agents[scheme] ??= connect(load(scheme) as typeof https, tls));
      const request = module.request(url, { method, headers, agent }, (response) => {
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
      const timer = setTimeout(end, limit);
      if (unref) {
        timer.unref();
        request.on("socket", (socket) => socket.unref());
      }
      function done(): void {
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
}

function connect(module: typeof https, tls: https.AgentOptions): { module: typeof https; agent: http.Agent } {
  return { module, agent: new module.Agent({ keepAlive: true, maxFreeSockets: 64, ...tls }) };
}

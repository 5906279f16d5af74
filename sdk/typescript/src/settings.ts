// How to reach the server.
import { InvalidInput } from "./errors.js";
import * as r from "./rules.js";

/** A setting that is left out comes from the environment: `apiKey` from SWITCHYARD_API_KEY, and so on. */
export interface ConnectionOptions {
  /** `host:port` or a URL; 127.0.0.1:7480 by default. With several, a call fails over within 4 s. */
  address?: string | readonly string[];
  namespace?: string;
  apiKey?: string;
  /** A file with a key or token. It is read again every second, so it can be rotated. */
  apiKeyFile?: string;
  /** Returns a token for each call and request, in the caller's context, so it should cache. A worker calls it every second. */
  token?: () => string | Promise<string>;
  /** For TLS on Node.js, each as PEM or as the path of a file. Files are read again for each new connection. */
  ca?: string;
  clientCert?: string;
  clientKey?: string;
  /** For how long a call is retried; 10 s by default. */
  requestTimeout?: r.Duration;
  /** With several addresses, the calls for a queue go to the node that owns it, unless this is false. */
  followHints?: boolean;
  /** Sends the requests of this client. By default that is node:http on Node.js, and `fetch` elsewhere. */
  fetch?: typeof fetch;
}

export const CONNECTION: r.Rules<ConnectionOptions> = {
  address: (value) => {
    if (!Array.isArray(value)) return r.text(value);
    if (!value.length) throw new InvalidInput("name at least one, or leave the option out");
    return r.list(r.text)(value).join();
  },
  namespace: r.text,
  apiKey: secret,
  apiKeyFile: r.text,
  token: r.callable,
  ca: r.text,
  clientCert: r.text,
  clientKey: secret,
  requestTimeout: r.positiveSpan,
  followHints: r.flag,
  fetch: r.callable,
};

function secret(value: unknown): string {
  if (typeof value !== "string") throw new InvalidInput("expected a string");
  return value.trim();
}

/** They are plain data, since a worker passes them to its thread. */
export interface Settings {
  /** Without a slash at the end. */
  urls: string[];
  namespace: string;
  apiKey: string;
  apiKeyFile: string;
  ca: string;
  clientCert: string;
  clientKey: string;
  requestTimeout: number;
  followHints: boolean;
}

export function environment(name: string): string | undefined {
  try {
    return process.env[name]?.trim();
  } catch {
    return undefined; // Edge runtimes have no environment, and Deno may forbid reading it.
  }
}

/** Completes options that CONNECTION has checked. */
export function settingsOf(options: r.Fields, env: typeof environment = environment): Settings {
  const get = (name: string): string =>
    (options[name] as string | undefined) || env("SWITCHYARD_" + name.replace(/[A-Z]/g, "_$&").toUpperCase()) || "";
  const tls = { ca: get("ca"), clientCert: get("clientCert"), clientKey: get("clientKey") };
  return {
    urls: (get("address") || "127.0.0.1").split(",").map((text) => urlOf(text.trim(), !!(tls.ca || tls.clientCert))),
    namespace: r.render({ namespace: get("namespace") || "default" }, { namespace: r.queueName }).namespace as string,
    apiKey: get("apiKey"),
    apiKeyFile: options.apiKey && !options.apiKeyFile ? "" : get("apiKeyFile"),
    requestTimeout: (options.requestTimeout as number | undefined) ?? 10_000,
    followHints: options.followHints !== false,
    ...tls,
  };
}

function urlOf(address: string, tls: boolean): string {
  let url: URL | undefined;
  try {
    const withPort = address.replace(/^(\[.*\]|[^:/]+)(?=\/|$)/, "$&:7480");
    url = new URL(address.includes("://") ? address : `${tls ? "https" : "http"}://${withPort}`);
  } catch {
    // The error follows.
  }
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.password || url.search) {
    const shown = JSON.stringify(address.replace(/^.*@|\?.*$/g, ""));
    throw new InvalidInput(`the address ${shown} is not HOST:PORT or https://HOST:PORT; a key goes in apiKey`);
  }
  if (tls && url.protocol === "http:") throw new InvalidInput(`certificates are set, so use https:// for ${url.host}`);
  return url.origin + url.pathname.replace(/\/$/, "");
}

export const strictByDefault = (): boolean => /^(1|true)$/i.test(environment("SWITCHYARD_STRICT") ?? "");

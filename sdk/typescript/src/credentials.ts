// Certificates and keys from files, which can be replaced while the program runs.
import type * as crypto from "node:crypto";
import type * as fs from "node:fs";
import type * as tls from "node:tls";
import { InvalidInput, messageOf } from "./errors.js";
import { now } from "./retries.js";
import type { Settings } from "./settings.js";

/** Loads a module of Node.js, where there are any. */
export type Load = (name: string) => unknown;

export type Warn = (message: string) => void;

const KEY_EVERY = 1000;

export const isKey = (key: unknown): key is string => typeof key === "string" && /^[ -~]*$/.test(key);

function readFile(load: Load, setting: string, path: string): string {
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

export interface Pems {
  ca?: string;
  cert?: string;
  key?: string;
}

export class Certificates {
  readonly #settings: Settings;
  readonly #load: Load;
  readonly #warn: Warn;
  #current: Pems;
  /** What the files had at the last look, or why they could not be read. */
  #seen: string;

  constructor(settings: Settings, load: Load, warn: Warn) {
    this.#settings = settings;
    this.#load = load;
    this.#warn = warn;
    this.#current = this.#read();
    this.#seen = JSON.stringify(this.#current);
  }

  /** Returns what is in the files, or the last that could be used. Ask again for each connection. */
  current(): Pems {
    const before = this.#seen;
    let pems: Pems | undefined;
    try {
      pems = this.#read();
      this.#seen = JSON.stringify(pems);
      if (this.#seen !== before) {
        this.#check(pems);
        this.#current = pems;
      }
    } catch (error) {
      if (!pems) this.#seen = messageOf(error);
      if (this.#seen !== before)
        this.#warn(`cannot use the new certificates; the old ones stay in use: ${messageOf(error)}`);
    }
    return this.#current;
  }

  #read(): Pems {
    const pem = (name: "ca" | "clientCert" | "clientKey"): string | undefined => {
      const value = this.#settings[name];
      return !value || value.includes("-----") ? value || undefined : readFile(this.#load, name, value);
    };
    const cert = pem("clientCert");
    return { ca: pem("ca"), cert, key: pem("clientKey") ?? cert };
  }

  #check(pems: Pems): void {
    for (const [name, text] of [
      ["ca", pems.ca],
      ["clientCert", pems.cert],
    ] as const) {
      if (text === undefined) continue;
      // Node.js skips what it cannot read in a list of certificates.
      const parts = text.split(/-----END [^-\n]+-----/);
      if (parts.length < 2 || parts.at(-1)?.includes("\n-")) throw new Error(`the file of ${name} is not whole PEM`);
    }
    const { X509Certificate } = this.#load("node:crypto") as typeof crypto;
    for (const one of pems.ca?.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ??
      (pems.ca ? [pems.ca] : []))
      new X509Certificate(one);
    (this.#load("node:tls") as typeof tls).createSecureContext(pems);
  }
}

/**
 * The API key or token of a file. Only the server can tell whether a new key is whole and valid, so the one before it
 * is kept until it has.
 */
export class KeyFile {
  readonly #path: string;
  readonly #load: Load;
  readonly #warn: Warn;
  #key = "";
  #spare = "";
  #inFile = "";
  #readAt = -Infinity;
  #broken = false;
  #warned = false;

  constructor(path: string, load: Load, warn: Warn) {
    this.#path = path;
    this.#load = load;
    this.#warn = warn;
  }

  key(): string {
    if (now() > this.#readAt + KEY_EVERY) this.#reload();
    return this.#key;
  }

  accepted(key: string): void {
    if (key === this.#key && key === this.#inFile) this.#spare = "";
  }

  /** Reports whether there is another key than one that the server has refused. */
  replace(refused: string): boolean {
    this.#reload();
    if (this.#key === refused && this.#spare) {
      if (refused === this.#inFile && !this.#warned) {
        this.#warned = true;
        this.#warn(`the server refuses the new API key in ${this.#path}; the old one stays in use`);
      }
      [this.#key, this.#spare] = [this.#spare, this.#key];
    }
    return this.#key !== refused;
  }

  #reload(): void {
    try {
      const key = readFile(this.#load, "apiKeyFile", this.#path);
      if (this.#key && !isKey(key)) throw new Error(`${this.#path} has no key`);
      this.#broken = false;
      if (key !== this.#inFile) this.#take(key);
    } catch (error) {
      if (!this.#key) throw error;
      if (!this.#broken) this.#warn(`cannot use the new API key; the old one stays in use: ${messageOf(error)}`);
      this.#broken = true;
    }
    this.#readAt = now();
  }

  #take(key: string): void {
    this.#inFile = key;
    this.#warned = false;
    if (key === this.#key) return;
    this.#spare = this.#key;
    this.#key = key;
  }
}

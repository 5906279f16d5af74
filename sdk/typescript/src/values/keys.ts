// Reads key files. No error quotes its input.
import { createHmac, createSecretKey, type KeyObject } from "node:crypto";
import { readFileSync } from "node:fs";
import { isUint8Array } from "node:util/types";
import { InvalidInput } from "../errors.js";
import { typeName } from "../json.js";
import { fromBase64 } from "./envelope.js";
import { KEY_ID } from "./header.js";

const MAX_KEYS = 16;
const KEY_BYTES = 32;

export interface Key {
  /** The length of the ID, and the ID. */
  header: Buffer;
  secret: KeyObject;
  cipher: KeyObject;
  digest: KeyObject;
}

export const entriesOf = (text: string): string[] =>
  text
    .replace(/#[^\r\n]*/g, "")
    .split(/[\r\n,]/)
    .filter((entry) => entry.trim());

/** Returns at least one key by its ID, the current one first. */
export function readKeys(source: unknown): Map<string, Key> {
  const entries = entriesOf(textOf(source));
  if (!entries.length || entries.length > MAX_KEYS) {
    throw new InvalidInput(`encryption needs 1 to ${MAX_KEYS} keys, got ${entries.length}`);
  }
  const keys = new Map<string, Key>();
  for (const [i, entry] of entries.entries()) {
    const invalid = (problem: string): Error => new InvalidInput(`entry ${i + 1} of the keys ${problem}`);
    const [id = "", base64, extra] = entry.split(":").map((part) => part.trim());
    if (base64 === undefined || extra !== undefined) throw invalid("is not ID:BASE64; a path goes in { file }");
    if (!KEY_ID.test(id)) throw invalid("needs an ID of 1 to 64 letters, digits and . _ -");
    if (keys.has(id)) throw invalid("has the ID of an earlier one");
    const secret = fromBase64(base64);
    if (secret?.length !== KEY_BYTES || secret.toString("base64") !== base64)
      throw invalid(`needs ${KEY_BYTES} bytes in base64`);
    keys.set(id, {
      header: Buffer.from([id.length, ...Buffer.from(id)]),
      secret: createSecretKey(secret),
      cipher: derive(secret, "switchyard encryption"),
      digest: derive(secret, "switchyard digest"),
    });
  }
  return keys;
}

const derive = (secret: Buffer, purpose: string): KeyObject =>
  createSecretKey(createHmac("sha256", secret).update(purpose).digest());

function textOf(source: unknown): string {
  if (typeof source === "string") return source;
  if (isUint8Array(source)) return decodeKeyFile(source);
  const { file, ...others } = Object(source) as { file?: unknown };
  if (typeof file !== "string" && !(file instanceof URL)) {
    throw new InvalidInput(`encryption needs the text of a key file, or { file }, got ${typeName(source)}`);
  }
  if (Object.keys(others).length) throw new InvalidInput("the options of encryption go in its second argument");
  try {
    return decodeKeyFile(readFileSync(file));
  } catch (error) {
    // The system's message has the path, which may be a key in the wrong place.
    throw new InvalidInput(`cannot read the key file: ${(error as NodeJS.ErrnoException).code}`);
  }
}

/** Decodes a key file. Windows PowerShell writes UTF-16. */
export function decodeKeyFile(file: Uint8Array): string {
  if (file[0] === 0xff && file[1] === 0xfe) return new TextDecoder("utf-16le").decode(file);
  return new TextDecoder(file[0] === 0xfe && file[1] === 0xff ? "utf-16be" : "utf-8").decode(file);
}

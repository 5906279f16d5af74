import { randomUUID } from "node:crypto";
import { mkdir, open, readFile, rename, rm, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import * as r from "../rules.js";
import { checkedName, type Store } from "./offload.js";

/** A store for `offload` in a directory that all producers and workers share. It is created on first use. */
export function directory(path: string | URL): Store {
  r.expect(arguments.length === 1, "only a path; limits go to offload", arguments.length);
  r.expect(path instanceof URL || !!r.text(path), "the path of a directory", path);
  r.expect(path instanceof URL || !path.includes("://"), "a path; for S3, see docs/guides/values.md", "a URL");
  const root = resolve(path instanceof URL ? fileURLToPath(path) : path);
  return {
    put: async (name, data, signal) => replace(root, checkedName(name), data, signal),
    get: async (name, signal) => read(root, checkedName(name), signal),
  };
}

async function read(root: string, name: string, signal: AbortSignal | undefined): Promise<Uint8Array> {
  try {
    return await readFile(join(root, name), { signal });
  } catch (error) {
    await stat(root); // Without its directory, the store is down.
    throw error;
  }
}

/** A reader sees the whole file or none, also after a power failure. */
async function replace(root: string, name: string, data: Uint8Array, signal: AbortSignal | undefined): Promise<void> {
  await create(root);
  const temporary = join(root, `.${randomUUID()}.tmp`);
  try {
    await writeDurably(temporary, data, signal);
    await rename(temporary, join(root, name));
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
  await syncDirectory(root);
}

async function create(root: string): Promise<void> {
  const outermost = await mkdir(root, { recursive: true });
  if (!outermost) return;
  for (let made = root; made.startsWith(outermost); made = dirname(made)) await syncDirectory(dirname(made));
}

async function writeDurably(path: string, data: Uint8Array, signal: AbortSignal | undefined): Promise<void> {
  const file = await open(path, "wx");
  try {
    await file.writeFile(data, { signal });
    await file.sync();
  } finally {
    await file.close();
  }
}

async function syncDirectory(path: string): Promise<void> {
  if (process.platform === "win32") return; // Windows has no way to.
  const handle = await open(path);
  await handle.sync().finally(() => handle.close());
}

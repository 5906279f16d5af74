import { spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { delimiter, join } from "node:path";
import pg from "pg";
import { vi } from "vitest";
import { REPOSITORY, run } from "./snippets.js";

const DEBIAN = "/usr/lib/postgresql";
const NOBODY = 65534;
const versions = existsSync(DEBIAN) ? readdirSync(DEBIAN).map((version) => join(DEBIAN, version, "bin")) : [];
const bin = [...process.env.PATH!.split(delimiter), ...versions].find((path) => existsSync(join(path, "initdb")));

export const skipPostgres = !bin && !process.env.CI;
const read = (path: string) => readFileSync(join(REPOSITORY, path), "utf8");
export const SCHEMAS = {
  current: read("outbox/schema.sql"),
  first: read("sdk/python/src/switchyard_sdk/django/outbox/migrations/0001_initial.sql"),
};

/** Starts a server that listens only on a socket in its own directory. */
export async function startPostgres(): Promise<{ url: string; stop: () => Promise<void> }> {
  if (!bin) throw new Error("PostgreSQL is missing");
  const cwd = mkdtempSync("/tmp/postgres-");
  const place = { cwd, uid: process.getuid?.() === 0 ? NOBODY : undefined };
  if (place.uid) chownSync(cwd, NOBODY, NOBODY);
  await run(place, join(bin, "initdb"), ..."-D data -U postgres -A trust -E UTF8 --no-locale --no-sync".split(" "));
  const server = spawn(join(bin, "postgres"), ["-D", "data", "-F", "-h", "", "-k", cwd], { ...place, stdio: "ignore" });
  const ended = once(server, "exit");
  const stop = async () => {
    server.kill("SIGQUIT");
    await ended;
    rmSync(cwd, { recursive: true });
  };
  const url = `postgresql://postgres@/postgres?host=${cwd}`;
  const pool = new pg.Pool({ connectionString: url });
  try {
    await vi.waitFor(() => pool.query("SELECT 1"), 50_000).finally(() => pool.end());
  } catch (error) {
    await stop();
    throw error;
  }
  return { url, stop };
}

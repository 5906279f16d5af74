// The TypeScript blocks of the manual, as files and as processes. Each block names its file in its first line.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { onTestFinished } from "vitest";

export const SDK = fileURLToPath(new URL("..", import.meta.url));
export const REPOSITORY = join(SDK, "../..");
/** TypeScript 7. The package named typescript is version 6, which has the API. */
export const TSC = join(SDK, "node_modules/@typescript/native/bin/tsc");

/** Writes the files of a page, and returns their names in order. */
export function save(page: string, directory: string): string[] {
  mkdirSync(directory, { recursive: true });
  const blocks = readFileSync(join(REPOSITORY, page), "utf8").matchAll(/^```(?:ts|typescript|js)\n(.*?)^```$/gms);
  return [...blocks].map(([, block]) => {
    const name = /^\/\/ ([\w.-]+\.ts)\n/.exec(block)?.[1];
    if (!name) throw new Error(`this block of ${page} does not name its file:\n${block}`);
    writeFileSync(join(directory, name), block, { flag: "wx" });
    return name;
  });
}

export interface Place {
  cwd: string;
  env?: NodeJS.ProcessEnv;
}

/** Returns the standard output of a program that succeeds. */
export async function run(place: Place, program: string, ...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(program, args, place).catch((error) => {
    throw new Error(`${error.message}\n${error.stdout}`);
  });
  return stdout;
}

/** Starts a program. The function that it returns sends SIGTERM, and gives the exit code. */
export function background(place: Place, program: string, ...args: string[]): () => Promise<number | null> {
  const child = spawn(program, args, { ...place, stdio: ["ignore", "ignore", "pipe"] });
  let output = "";
  child.stderr.on("data", (chunk) => (output += chunk));
  const ended = once(child, "exit");
  onTestFinished(({ task }) => {
    child.kill("SIGKILL");
    if (task.result?.state === "fail") console.error(program, args, output);
  });
  return async () => {
    child.kill("SIGTERM");
    return (await ended)[0];
  };
}

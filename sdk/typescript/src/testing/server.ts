// The server's process.
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { SwitchyardError } from "../errors.js";
import { warn } from "../warnings.js";
import { TestTime } from "./test-time.js";

const START_TRIES = 12_000;
const KEPT_OUTPUT = 4096;
const USAGE_ERROR = 2;

export interface ServerProcess {
  address: string;
  /** It is missing if the server's clock has nothing to do with the test's. */
  testTime?: TestTime;
  stop(): Promise<void>;
}

/** Settings for the developer's own server must not reach that of a test. */
export function plainEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("SWITCHYARD_")));
}

/** The server's clock starts at the test's own time, if it can. */
export async function startServer(program: string): Promise<ServerProcess> {
  const testTime = new TestTime();
  if (!testTime.faked) return { ...(await launch(program, [])), testTime };
  try {
    return { ...(await launch(program, ["--clock-start", new Date(testTime.start).toISOString()])), testTime };
  } catch (error) {
    if (!(error instanceof Refused)) throw error;
    warn(`the test's server keeps the real time, and not the test's: ${error.message}`);
    return launch(program, []);
  }
}

/** The time is out of the server's range, or the server is an older one. */
class Refused extends SwitchyardError {}

async function launch(program: string, more: string[]): Promise<ServerProcess> {
  const directory = mkdtempSync(join(tmpdir(), "switchyard-"));
  const file = join(directory, "address");
  const flags = ["--test-clock", "--exit-with-parent", "--listen", "127.0.0.1:0", "--address-file", file];
  const server = spawn(program, ["dev", ...flags, ...more], {
    env: plainEnvironment(),
    stdio: ["ignore", "ignore", "pipe"],
  });
  let output = "";
  server.stderr.on("data", (chunk: Buffer) => (output = (output + chunk.toString()).slice(-KEPT_OUTPUT)));

  let problem: string | undefined;
  const ended = new Promise<string>((resolve) => {
    server.on("close", () => resolve(`${program} has not started:\n${output}`));
    server.on("error", ({ message }) => {
      resolve(`tests need the server: put \`switchyard\` on PATH, or pass \`program\` (${message})`);
    });
  }).then((why) => void (problem = why));
  const stop = async (): Promise<void> => {
    server.ref();
    (server.stderr as Socket).ref();
    server.kill("SIGKILL");
    await ended;
  };

  try {
    for (let tries = 0; !existsSync(file); tries++) {
      if (problem || tries > START_TRIES) {
        await stop();
        if (more.length && server.exitCode === USAGE_ERROR) throw new Refused(output.split("\n")[0]);
        throw new SwitchyardError(problem);
      }
      await sleep(5);
    }
    // A test that does not close its server still ends.
    server.unref();
    (server.stderr as Socket).unref();
    return { address: readFileSync(file, "utf8").trim(), stop };
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

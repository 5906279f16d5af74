// A debugger that attaches to a real worker.
import { spawn } from "node:child_process";
import { on, once } from "node:events";
import { createInterface } from "node:readline";
import { defineTask } from "@switchyard/sdk";
import { expect, onTestFinished } from "vitest";
import { file, test } from "./helpers.js";

const task = defineTask({ kind: "task" });

async function attach(url: string) {
  const socket = new WebSocket(url);
  onTestFinished(() => socket.close());
  const events = on(socket, "message");
  await once(socket, "open");
  const until = async (wanted: (message: { id?: number; method?: string }) => boolean) => {
    for (;;) {
      const message = JSON.parse((await events.next()).value?.[0].data);
      if (wanted(message)) return message;
    }
  };
  let calls = 0;
  const call = async (method: string, params?: object) => {
    const id = ++calls;
    socket.send(JSON.stringify({ id, method, params }));
    return (await until((message) => message.id === id)).result;
  };
  await call("Debugger.enable");
  return { call, paused: async () => (await until(({ method }) => method === "Debugger.paused")).params };
}

test.for(["none", "process"])(
  "with isolation %s, a handler can stay at a breakpoint",
  async (isolation, { yard, client }) => {
    const args = ["--inspect=127.0.0.1:0", file("programs/inspected.js"), isolation];
    const worker = spawn(process.execPath, args, { env: yard.env, stdio: ["ignore", "ignore", "pipe"] });
    onTestFinished(() => void worker.kill("SIGKILL"));
    const lines = createInterface(worker.stderr)[Symbol.asyncIterator]();
    const read = async (pattern: RegExp) => {
      for (;;) {
        const { value, done } = await lines.next();
        expect(done).toBe(false);
        const match = pattern.exec(value ?? "");
        if (match) return match[0];
      }
    };
    if (isolation === "process") await read(/ws:.*/);
    const { call, paused } = await attach(await read(/ws:.*/));

    const handle = await client.add(task, 4710, { timeout: "2s", maxAttempts: 1 });
    const [{ callFrameId }] = (await paused()).callFrames;
    if (isolation === "process") await read(/its process stays/);
    else await expect(handle.result()).rejects.toMatchObject({ type: "Timeout" });
    const { result } = await call("Debugger.evaluateOnCallFrame", { callFrameId, expression: "input + 1" });
    expect(result.value).toBe(4711);
  },
);

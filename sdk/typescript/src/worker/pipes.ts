// What a worker and its child processes both need.
import type { Duplex } from "node:stream";

/** Reads JSON lines. A line that a crash has cut off is dropped. */
export function onLines(pipe: Duplex, receive: (message: unknown) => void): void {
  let rest = "";
  pipe.setEncoding("utf8");
  pipe.on("error", () => undefined); // The other process has ended, which its owner notices.
  pipe.on("data", (chunk: string) => {
    const lines = chunk.split("\n");
    lines[0] = rest + (lines[0] as string);
    rest = lines.pop() as string;
    for (const line of lines) receive(JSON.parse(line));
  });
}

export function killGroup(leader: number): void {
  try {
    process.kill(process.platform === "win32" ? leader : -leader, "SIGKILL");
  } catch {
    // It has ended already.
  }
}

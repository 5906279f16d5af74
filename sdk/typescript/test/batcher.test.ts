import { expect, test } from "vitest";
import { ServerError } from "../src/errors.js";
import { Batcher } from "../src/worker/batcher.js";

/** Sends records to a server that answers the requests with one of the partition "down" in this way. */
function sender(fault: (items: string[]) => unknown) {
  const batcher = new Batcher("record", "records");
  const batch = async (_: string, items: string[]) => (items.includes("down") ? fault(items) : items.map(() => ({})));
  const transport = { path: () => "", batch };
  return (partition: string) => batcher.send(transport as never, "queue", "", { records: [partition], partition });
}

test("records do not wait for a silent partition that shares their request", async () => {
  const send = sender(() => new Promise(() => {}));
  for (let round = 0; round < 2; round++) {
    void send("down");
    expect(await send("up")).toEqual([{}]);
  }
});

test("records that have failed with another partition are repeated without it", async () => {
  const error = new ServerError("NO_MAJORITY", "");
  const send = sender((items) => items.map(() => error));
  expect(await Promise.all([send("down"), send("up")])).toEqual([[error], [error]]);
  expect(await Promise.all([send("down"), send("up")])).toEqual([[error], [{}]]);
});

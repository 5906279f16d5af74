import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { setImmediate as turn } from "node:timers/promises";
import { Client, defineTask } from "@switchyard/sdk";
import { expect, onTestFinished, test } from "vitest";

const body = '{"results":[{"merged":true,"note":"é"}]}';
const size = Buffer.byteLength(body);
const plain = `HTTP/1.1 200 OK\r\nContent-Length: ${size}\r\n\r\n${body}`;

test.for<[string, string, boolean, number]>([
  ["comes byte by byte", plain, false, 3],
  ["closes the connection", plain.replace("OK", "OK\r\nConnection: close"), true, 3],
  ["is cut off", plain.slice(0, -5), true, 4],
  [
    "is chunked",
    `HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n${size.toString(16)}\r\n${body}\r\n0\r\n\r\n`,
    false,
    4,
  ],
  ["is an error page", "HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n", false, 4],
])("lone adds succeed behind a proxy whose second answer %s", async ([, second, closes, wanted]) => {
  let requests = 0;
  const proxy = createServer({ noDelay: true }, (socket) => {
    socket
      .unref()
      .on("error", () => {})
      .on("data", async (chunk) => {
        if (!chunk.includes("]}")) return;
        if (++requests !== 2) return socket.write(plain);
        for (const byte of Buffer.from(second)) await turn(socket.write(Buffer.of(byte)));
        if (closes) socket.end();
      });
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void proxy.close());
  await once(proxy, "listening");
  const client = new Client({ address: `127.0.0.1:${(proxy.address() as AddressInfo).port}`, requestTimeout: "1m" });
  for (let i = 0; i < 3; i++) expect((await client.add(defineTask({ kind: "task" }))).merged).toBe(true);
  expect(requests).toBe(wanted);
});

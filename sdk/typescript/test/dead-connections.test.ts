import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { Client } from "@switchyard/sdk";
import { expect, onTestFinished, test } from "vitest";
import { gate } from "./helpers.js";

test("a pool of dead connections costs one try", async () => {
  const dead = new Set<Socket>();
  const allOpen = gate();
  let lost = 0;
  const server = createServer((request, response) => {
    if (dead.has(request.socket)) return void lost++;
    if (dead.size < 5) dead.add(request.socket);
    if (dead.size === 5) allOpen.open();
    void allOpen.then(() => response.end("{}"));
  }).listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  // @ts-expect-error The declarations leave out what is internal.
  const { transport } = new Client({ address, requestTimeout: "1h" }).connection;

  await Promise.all(Array.from({ length: 5 }, () => transport.request("POST", "/open")));
  await transport.request("GET", "/first");
  await transport.request("GET", "/second");
  expect(lost).toBe(1);
});

test.for([
  { path: "/tasks:add", size: 100_000, most: 1 },
  { path: "/tasks/1:cancel", size: 2, most: 2 },
  { path: "/q:purge", size: 2, most: 1 },
])("$path gets past a connection that has just died", async ({ path, size, most }) => {
  const dead = new Set<Socket>();
  let received = 0;
  const server = createServer((request, response) => {
    if (request.url === path) received++;
    if (!dead.has(request.socket)) request.resume().on("end", () => response.end("{}"));
    dead.add(request.socket);
  }).listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  // @ts-expect-error The declarations leave out what is internal.
  const { transport } = new Client({ address, requestTimeout: "1h" }).connection;

  await transport.request("POST", "/first");
  expect(await transport.request("POST", path, "x".repeat(size))).toEqual({});
  expect(received).toBeLessThanOrEqual(most);
});

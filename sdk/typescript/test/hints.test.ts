import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client, type ClientOptions, defineTask } from "@switchyard/sdk";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { MAX_QUEUES, partitionOf, Routes } from "../src/routes.js";
import { file } from "./helpers.js";

const vectors: { id: string; partitions: number; partition: number }[] = JSON.parse(
  readFileSync(file("../../../internal/test/conformance/testdata/partitions.json"), "utf8"),
);

describe("routes", () => {
  /** It knows the nodes a, b and c, and is at a. */
  function placed(): Routes {
    const routes = new Routes(3, 0);
    routes.nodes.push("a", "b", "c");
    return routes;
  }

  test("partitions are those of the server", () => {
    expect(vectors.map((v) => partitionOf(v.id, v.partitions))).toEqual(vectors.map((v) => v.partition));
  });

  test("only a lone plain task goes by its ID", () => {
    const [routes, { id, partition }] = [placed(), vectors[vectors.length - 1]];
    routes.hinted(0, "q", ["", "unknown", ...Array<string>(62).fill("b")].with(partition, "c"), 0);
    const specs = [{ id }, { id, key: "k" }, { id, unique: {} }, undefined];
    expect(specs.map((spec) => routes.choose("q", JSON.stringify(spec), 0))).toEqual([2, 1, 1, 1]);
    expect(routes.choose("other", undefined, 0)).toBe(0);
  });

  test("a failed address must wait, and say who it is", () => {
    const routes = placed();
    expect(routes.hinted(0, "q", ["b"], 0)).toBe(false);
    routes.leave(1, 0);
    expect(routes.choose("q", undefined, 1e6)).toBe(0);
    routes.nodes[1] = "b";
    expect([1000, 6000].map((now) => routes.choose("q", undefined, now))).toEqual([0, 1]);
  });

  test("addresses are asked less and less often", () => {
    const routes = placed();
    const asked = [...Array(200).keys()].filter((second) => routes.hinted(0, "q", ["unknown"], second * 1000));
    expect(asked).toEqual([0, 2, 6, 14, 30, 62, 122, 182]);
  });

  test("an address that hints only at itself is asked again", () => {
    expect([["a", "b", ""], ["a"]].map((owners) => placed().hinted(0, "q", owners, 0))).toEqual([false, true]);
  });

  test("hints are bounded", () => {
    const routes = placed();
    for (let queue = 0; queue <= MAX_QUEUES; queue++) routes.hinted(0, String(queue), ["b"], 0);
    routes.hinted(0, "1", Array<string>(65).fill("c"), 0);
    expect(["0", "1"].map((queue) => routes.choose(queue, undefined, 0))).toEqual([0, 1]);
  });
});

async function kill(node: ChildProcess): Promise<void> {
  if (node.kill("SIGKILL")) await once(node, "exit");
}

/** Returns the three nodes of a replica set, by their addresses. */
async function cluster(): Promise<Record<string, ChildProcess>> {
  const sockets = Array.from({ length: 12 }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(sockets.map((socket) => once(socket, "listening")));
  const free = sockets.map((socket) => `127.0.0.1:${(socket.address() as AddressInfo).port}`);
  await Promise.all(sockets.map((socket) => once(socket.close(), "close")));
  const cwd = mkdtempSync(join(tmpdir(), "cluster-"));
  const nodes = [0, 1, 2].map((i) => {
    const env = {
      PATH: process.env.PATH,
      SWITCHYARD_NODE_NAME: `n${i}`,
      SWITCHYARD_DATA_DIR: `n${i}`,
      SWITCHYARD_BUCKET_COUNT: "4",
      SWITCHYARD_LISTEN: free[i],
      SWITCHYARD_ADMIN_LISTEN: free[3 + i],
      SWITCHYARD_CLUSTER_LISTEN: free[6 + i],
      SWITCHYARD_CLUSTER_GOSSIP: free[9 + i],
      SWITCHYARD_CLUSTER_SEEDS: free.slice(9).join(),
      SWITCHYARD_CLUSTER_ID: "hints",
      SWITCHYARD_CLUSTER_BOOTSTRAP_REPLICA_SETS: "1",
      SWITCHYARD_CLUSTER_BOOTSTRAP_MEMBERS: "3",
    };
    return spawn("switchyard", ["server", "--address-file", `ready${i}`], { cwd, env, stdio: "ignore" });
  });
  onTestFinished(() => Promise.all(nodes.map(kill)).then(() => rmSync(cwd, { recursive: true })));
  await expect.poll(() => nodes.every((_, i) => existsSync(join(cwd, `ready${i}`)))).toBe(true);
  return Object.fromEntries(nodes.map((node, i) => [free[i], node]));
}

/** A client whose requests can be seen. */
function observed(options: ClientOptions) {
  const seen = { asked: false, hinted: false, at: "" };
  const client = new Client({
    ...options,
    requestTimeout: "1m",
    fetch: async (url, request) => {
      const { host, pathname } = new URL(url as string);
      seen.asked ||= pathname === "/v1/server";
      const response = await fetch(url, request);
      if (pathname.endsWith(":add")) {
        seen.hinted ||= "hint" in ((await response.clone().json()) as object);
        seen.at = host;
      }
      return response;
    },
  });
  /** Adds tasks, and reports whether all went straight to their owner. */
  async function direct(): Promise<boolean> {
    seen.hinted = false;
    for (let i = 0; i < 5; i++) await client.add(defineTask({ kind: "task" }));
    return !seen.hinted;
  }
  return { seen, direct };
}

test("adds find the owner, and its successor", async () => {
  const nodes = await cluster();
  const random = vi.spyOn(Math, "random").mockReturnValue(0); // Clients start at their first address.
  onTestFinished(() => random.mockRestore());
  const address: string[] = []; // The owner is last.
  for (const one of Object.keys(nodes)) {
    const lone = observed({ address: one });
    address[(await lone.direct()) ? "push" : "unshift"](one);
    expect(lone.seen.asked).toBe(false);
  }
  const [deaf, client] = [observed({ address, followHints: false }), observed({ address })];
  await deaf.direct();
  await expect.poll(client.direct).toBe(true);
  const first = client.seen.at;
  await kill(nodes[first]);
  await expect.poll(client.direct).toBe(true);
  expect(client.seen.at).not.toBe(first);
  expect([deaf.seen.asked, client.seen.asked]).toEqual([false, true]);
});

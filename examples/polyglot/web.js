// The web server. It keeps no state: an upload is one task. A real application would check who may see and approve it.
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";
import { Client, InvalidInput, ResultUnavailable, TaskFailed } from "@switchyard/sdk";
import { followLog, listSteps } from "@switchyard/sdk/steps";
import { readPublished } from "./published.js";
import { layout, upload } from "./tasks.js";

const MAX_BYTES = 150_000;
const NOT_FOUND = ["TASK_NOT_FOUND", "QUEUE_NOT_FOUND"];
const client = new Client();
const page = readFileSync(new URL("page.html", import.meta.url));
const consoleUrl = `http://${process.env.SWITCHYARD_ADDRESS ?? "127.0.0.1:7480"}/console`;

/** Another site's page cannot send the types that are asked for here, so it can neither upload nor approve. */
async function read(request, type) {
  if (request.headers["content-type"] !== type) throw new InvalidInput(`Send ${type}.`);
  const chunks = [];
  let size = 0;
  for await (const chunk of request) if ((size += chunk.length) <= MAX_BYTES) chunks.push(chunk);
  if (size > MAX_BYTES) throw new InvalidInput(`The file is larger than ${MAX_BYTES / 1000} kB.`);
  return Buffer.concat(chunks);
}

async function start({ request, response, query }) {
  const content = (await read(request, "application/octet-stream")).toString("base64");
  const task = await client.add(upload, { name: query.get("name"), content, limit: Number(query.get("limit")) });
  response.end(task.id);
}

/** Returns the picture from the task's journal, if it is drawn and still needs a decision. */
async function toReview(task) {
  const steps = await listSteps(task);
  if (steps.some(({ name, state }) => name === "approval" && state !== "waiting")) return undefined;
  return steps.find(({ type, name }) => type === "child" && name === "draw")?.value;
}

/** The task's own progress counts its children. The layout is one slow child, so its progress is passed on too. */
async function* progressOf(task, signal) {
  for await (const progress of task.progress({ signal })) {
    yield progress;
    const child = (await listSteps(task)).find(({ type, name }) => type === "child" && name === "layout");
    for (let tries = 0; child?.state === "waiting" && tries < 50; tries++) {
      try {
        yield* client.handleOf(layout, child.task.id).progress({ signal });
        break;
      } catch (error) {
        if (!NOT_FOUND.includes(error.reason)) throw error;
        await setTimeout(200); // A child reaches its queue a moment after it is in the journal.
      }
    }
  }
}

async function follow({ request, response, task }) {
  const left = new AbortController();
  const { signal } = left;
  response.on("close", () => left.abort()).setHeader("Content-Type", "text/event-stream");
  const send = (event, data, id) => {
    if (!signal.aborted) response.write(`${id ? `id: ${id}\n` : ""}event: ${event}\ndata: ${JSON.stringify(data)}\n\n`);
  };
  async function sendProgress() {
    for await (const progress of progressOf(task, signal)) send("progress", progress);
  }
  async function sendLog() {
    let picture = await toReview(task);
    if (picture) send("review", picture);
    // A browser that reconnects names the last line that it has.
    for await (const line of followLog(task, { cursor: Number(request.headers["last-event-id"] ?? 0), signal })) {
      send("log", line.text, line.number);
      if (!picture && (picture = await toReview(task))) send("review", picture);
    }
  }
  try {
    await Promise.all([sendProgress(), sendLog()]);
    send("done", await task.result({ signal }));
  } catch (error) {
    if (!signal.aborted) send("failed", explain(error).text);
  }
  left.abort();
  response.end();
}

async function decide({ request, response, task }) {
  const approved = JSON.parse(await read(request, "application/json"));
  if (typeof approved !== "boolean") throw new InvalidInput("Send true or false.");
  await task.signal("approval", approved);
  response.end();
}

function explain(error) {
  if (error instanceof InvalidInput || error instanceof SyntaxError) return { status: 400, text: error.message };
  if (error instanceof TaskFailed) {
    if (error.state !== "dead") return { status: 410, text: `The upload is ${error.state}.` };
    const { type, details, message } = error.info.error ?? {};
    return { status: 410, text: type === "BadUpload" ? details.reason : `The pipeline has failed: ${message}` };
  }
  if (error instanceof ResultUnavailable || NOT_FOUND.includes(error.reason)) {
    return { status: 404, text: "There is no such upload, or it is no longer kept." };
  }
  if (["SIGNAL_EXISTS", "TASK_ALREADY_COMPLETED", "TASK_CANCELLED"].includes(error.reason)) {
    return { status: 409, text: "The review of this upload is over." };
  }
  if (error.code === "ENOENT") return { status: 404, text: "No such picture is published." };
  console.error(error);
  return { status: 503, text: "Uploads are not available at the moment." };
}

const routes = {
  "GET /": ({ response }) => response.setHeader("Content-Type", "text/html").end(page),
  "POST /uploads": start,
  "GET /uploads/<id>": follow,
  "POST /uploads/<id>/approval": decide,
  "DELETE /uploads/<id>": ({ response, task }) => task.cancel().then(() => response.end()),
  "GET /uploads/<id>/timeline": ({ response, task }) =>
    response.writeHead(302, { Location: `${consoleUrl}/task?queue=${task.queue}&id=${task.id}` }).end(),
  "GET /published/<id>": async ({ response, task }) => {
    const svg = await readPublished(task.id);
    response.writeHead(200, { "Content-Type": "image/svg+xml", "Content-Security-Policy": "sandbox" }).end(svg);
  },
};

const ID = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/;
const server = createServer(async (request, response) => {
  response.setHeader("Content-Type", "text/plain; charset=utf-8");
  try {
    const { pathname, searchParams: query } = new URL(`http://localhost${request.url}`);
    const [id] = pathname.match(ID) ?? [];
    const route = routes[`${request.method} ${pathname.replace(ID, "<id>")}`];
    if (route) await route({ request, response, query, task: id && client.handleOf(upload, id) });
    else response.writeHead(404).end("There is no such page.");
  } catch (error) {
    const { status, text } = explain(error);
    response.writeHead(status).end(text);
  }
});
server.listen(Number(process.env.PORT ?? 8080), "127.0.0.1", () => {
  console.log(`Open http://127.0.0.1:${server.address().port}`);
});

// The web server. It keeps no state: two tasks are all there is to a cloud. A real application would check whose it is.
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { Client, defineTask, InvalidInput, ResultUnavailable, TaskFailed } from "@switchyard/sdk";
import { z } from "zod";

// layout.py runs this one.
const layout = defineTask({
  kind: "layout",
  queue: "layouts",
  input: z.object({ text: z.string().max(100_000), limit: z.int().min(1).max(2000) }),
  maxAttempts: 3,
});
// main.go runs this one.
const draw = defineTask({
  kind: "draw",
  queue: "drawings",
  output: z.object({ svg: z.string(), caption: z.string() }),
  maxAttempts: 3,
});

const client = new Client();
const page = readFileSync(new URL("page.html", import.meta.url));

async function start(request, response) {
  // Another site's page cannot send this type, so it cannot add tasks.
  if (request.headers["content-type"] !== "application/json") throw new InvalidInput("Send JSON.");
  let body = "";
  for await (const chunk of request.setEncoding("utf8")) if (body.length < 1e6) body += chunk;
  if (body.length >= 1e6) throw new InvalidInput("The text is too long.");
  const first = await client.add(layout, JSON.parse(body));
  const second = await client.add(draw, {}, { after: [first] });
  response.end(`${first.id}/${second.id}`);
}

async function follow(first, second, response) {
  const send = (event, data) => response.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`);
  const left = new AbortController();
  const { signal } = left;
  response.on("close", () => left.abort()).setHeader("Content-Type", "text/event-stream");
  try {
    const placing = client.handleOf(layout, first);
    for await (const progress of placing.progress({ signal })) send("progress", progress);
    await placing.result({ signal }); // If it has failed, its error says more than that of the task after it.
    send("progress", { fraction: 1, text: "Waiting for Go to draw" });
    send("done", await client.handleOf(draw, second).result({ signal }));
  } catch (error) {
    if (!signal.aborted) send("failed", explain(error).text);
  }
  response.end();
}

async function cancel(first, second, response) {
  if (!(await client.handleOf(layout, first).cancel())) await client.handleOf(draw, second).cancel();
  response.end();
}

function explain(error) {
  if (error instanceof InvalidInput || error instanceof SyntaxError) return { status: 400, text: error.message };
  if (error instanceof TaskFailed) {
    return { status: 410, text: error.state === "dead" ? error.info.error?.message : `The cloud is ${error.state}.` };
  }
  if (error instanceof ResultUnavailable || ["TASK_NOT_FOUND", "QUEUE_NOT_FOUND"].includes(error.reason)) {
    return { status: 404, text: "There is no such cloud, or it is no longer kept." };
  }
  console.error(error);
  return { status: 503, text: "Clouds are not available at the moment." };
}

const server = createServer(async (request, response) => {
  const { method } = request;
  const [path] = request.url.split("?");
  const [, first, second] = path.match(/^\/clouds\/([\w-]+)\/([\w-]+)$/) ?? [];
  response.setHeader("Content-Type", "text/plain; charset=utf-8");
  try {
    if (method === "GET" && path === "/") response.setHeader("Content-Type", "text/html").end(page);
    else if (method === "POST" && path === "/clouds") await start(request, response);
    else if (method === "GET" && first) await follow(first, second, response);
    else if (method === "DELETE" && first) await cancel(first, second, response);
    else response.writeHead(404).end("There is no such page.");
  } catch (error) {
    const { status, text } = explain(error);
    response.writeHead(status).end(text);
  }
});
server.listen(Number(process.env.PORT ?? 8080), "127.0.0.1", () => {
  console.log(`Open http://127.0.0.1:${server.address().port}`);
});

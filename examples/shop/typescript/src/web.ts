import { ServerError, TaskFailed, type TaskHandle, WaitTimeout } from "@switchyard/sdk";
import { inTransaction } from "@switchyard/sdk/outbox";
import express, { type NextFunction, type Request, type Response } from "express";
import { z } from "zod";
import { client } from "./client.js";
import { atomically, pool } from "./database.js";
import { handleInvoice } from "./push.js";
import { applyEvent, Email, Event, fulfil, invoice, Order, type Outcome, sendEmail } from "./tasks.js";

const app = express();

app.post("/tasks/invoice", handleInvoice); // It needs the raw body, so it comes before the parser.
app.use(express.json({ type: () => true }));

app.post("/emails", async (request, response) => {
  await client.add(sendEmail, Email.parse(request.body));
  response.status(202).end();
});

app.post("/events", async (request, response) => {
  const event = Event.parse(request.body);
  // With the caller's ID, a repeated request adds nothing.
  await client.add(applyEvent, event, { id: event.id, key: event.account });
  response.status(202).end();
});

app.post("/orders", async (request, response) => {
  const order = Order.parse(request.body);
  // The order commits together with its two tasks.
  await atomically(async (db) => {
    const row = [order.id, order.customer, JSON.stringify(order.items)];
    const inserted = await db.query("INSERT INTO orders VALUES ($1, $2, $3) ON CONFLICT DO NOTHING", row);
    if (inserted.rowCount === 0) {
      const same = await db.query("SELECT FROM orders WHERE id = $1 AND customer = $2 AND items = $3", row);
      if (same.rowCount === 0) throw new IdTaken();
      return; // The request was repeated.
    }
    const transaction = inTransaction(db);
    await client.add(invoice, order, { transaction });
    const task = await client.add(fulfil, order, { transaction });
    await db.query("UPDATE orders SET task_id = $2 WHERE id = $1", [order.id, task.id]);
  });
  response.status(202).end();
});

app.post("/orders/:id/approval", async (request, response) => {
  const { approved } = z.object({ approved: z.boolean() }).parse(request.body);
  const task = await taskOf(request.params.id);
  await task.signal("approved", approved);
  response.status(202).end();
});

app.get("/orders/:id", async (request, response) => {
  const task = await taskOf(request.params.id);
  try {
    response.json(await task.result({ timeout: "1s" }));
  } catch (error) {
    if (error instanceof WaitTimeout) response.json({ state: "pending" });
    else if (error instanceof TaskFailed) response.json({ state: "failed" });
    else throw error;
  }
});

class UnknownOrder extends Error {}
class IdTaken extends Error {}

async function taskOf(order: string): Promise<TaskHandle<Outcome>> {
  const { rows } = await pool.query<{ task_id: string }>("SELECT task_id FROM orders WHERE id = $1", [order]);
  if (!rows[0]) throw new UnknownOrder();
  return client.handleOf(fulfil, rows[0].task_id);
}

app.use((error: unknown, request: Request, response: Response, next: NextFunction) => {
  const reason = error instanceof ServerError ? error.reason : "";
  if (response.headersSent) {
    next(error);
  } else if (error instanceof z.ZodError || error instanceof SyntaxError) {
    response.status(400).json({ error: "a field is missing or invalid" });
  } else if (error instanceof UnknownOrder) {
    response.status(404).json({ error: "there is no such order" });
  } else if (error instanceof IdTaken) {
    response.status(409).json({ error: "another order has this ID" });
  } else if (["SIGNAL_EXISTS", "TASK_ALREADY_COMPLETED", "TASK_CANCELLED"].includes(reason)) {
    response.status(409).json({ error: "the order has been decided" });
  } else {
    console.error("%s failed: %s", request.path, String(error));
    response.status(503).json({ error: "try again" });
  }
});

const server = app.listen(Number(process.env.PORT), "127.0.0.1");
process.once("SIGTERM", () => server.close());

import { createHmac, timingSafeEqual } from "node:crypto";
import { buffer } from "node:stream/consumers";
import type { Request, Response } from "express";
import { z } from "zod";
import { record } from "./ledger.js";
import { Order } from "./tasks.js";

const secret = process.env.SWITCHYARD_PUSH_SECRET;
if (!secret) throw new Error("SWITCHYARD_PUSH_SECRET is missing");
const key = Buffer.from(secret.replace("whsec_", ""), "base64");

const PushedTask = z.object({ id: z.string(), json: Order });

/** Handles the tasks that `switchyard work invoices --url` pushes. */
export async function handleInvoice(request: Request, response: Response): Promise<void> {
  const body = await buffer(request);
  if (!signed(request, body)) {
    response.status(401).json({ error: "the signature is wrong" });
    return;
  }
  const task = PushedTask.parse(JSON.parse(body.toString()));
  await record("invoice", task.json.id, task.json.customer, task.id);
  response.status(204).end();
}

function signed(request: Request, body: Buffer): boolean {
  const id = request.get("webhook-id");
  const sent = Number(request.get("webhook-timestamp"));
  const mac = createHmac("sha256", key).update(`${id}.${sent}.`).update(body);
  const want = Buffer.from(`v1,${mac.digest("base64")}`);
  const signatures = (request.get("webhook-signature") ?? "").split(" ").map((text) => Buffer.from(text));
  const recent = Math.abs(Date.now() / 1000 - sent) < 300;
  return recent && signatures.some((got) => got.length === want.length && timingSafeEqual(got, want));
}

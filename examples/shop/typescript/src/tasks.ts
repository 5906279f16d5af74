// The definitions that the web application and the worker share.
import { defineTask } from "@switchyard/sdk";
import { z } from "zod";

const name = z.string().regex(/^\w[\w@.+-]{0,99}$/);
const uuid = z.guid().refine((id) => id !== "00000000-0000-0000-0000-000000000000");
export const Email = z.object({ to: name });
export const Event = z.object({ id: uuid, account: name, number: z.int32().positive() });
export const Order = z.object({ id: name, customer: name, items: z.array(name).min(1).max(100) });
export const Outcome = z.object({
  state: z.enum(["shipped", "refunded"]),
  order: name,
  customer: name,
  labels: z.array(z.string()).optional(),
});
export type Order = z.infer<typeof Order>;
export type Outcome = z.infer<typeof Outcome>;

// One attempt, because a mail server takes no idempotency key.
export const sendEmail = defineTask({ kind: "send_email", queue: "emails", maxAttempts: 1, input: Email });

export const applyEvent = defineTask({ kind: "apply_event", queue: "accounts", maxAttempts: 3, input: Event });

export const pack = defineTask({
  kind: "pack",
  queue: "orders",
  maxAttempts: 3,
  input: z.object({ order: name, customer: name, item: name }),
  output: z.string(),
});

export const refundFailed = defineTask({ kind: "refund_failed", queue: "orders", maxAttempts: 3, input: Order });

export const fulfil = defineTask({
  kind: "fulfil",
  queue: "orders",
  maxAttempts: 3,
  onFailure: refundFailed,
  input: Order,
  output: Outcome,
});

// Runs by push, in push.ts.
export const invoice = defineTask({ kind: "invoice", queue: "invoices", maxAttempts: 3, input: Order });

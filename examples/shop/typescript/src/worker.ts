import { NotRetryable } from "@switchyard/sdk";
import { StepFailed } from "@switchyard/sdk/steps";
import { Worker } from "@switchyard/sdk/worker";
import { z } from "zod";
import { client } from "./client.js";
import { effectsOn, record } from "./ledger.js";
import { applyEvent, fulfil, type Order, type Outcome, pack, refundFailed, sendEmail } from "./tasks.js";

async function refund({ id, customer }: Order): Promise<Outcome> {
  // The key comes from the order, because two different tasks can ask for the refund.
  await record("refund", id, customer, `refund ${id}`);
  return { state: "refunded", order: id, customer };
}

const handlers = [
  sendEmail.handle(({ to }) => record("email", to)),

  applyEvent.handle(({ account, number }, job) => record("event", account, number, job.id)),

  fulfil.handle(async (order, { steps }): Promise<Outcome> => {
    const { id, customer, items } = order;
    await steps.run("charge", () => record("charge", id, customer, steps.key("charge")));

    const approved = await steps.receive("approved", z.boolean(), { timeout: "3d" });
    if (!approved) return steps.run("refund", () => refund(order));

    const parcels = items.map((item) => pack.prepare({ order: id, customer, item }));
    let labels: string[];
    try {
      labels = await steps.gather("pack", parcels);
    } catch (error) {
      if (!(error instanceof StepFailed)) throw error; // A wait ends the run with an error too.
      return steps.run("refund", () => refund(order));
    }

    await steps.run("ship", () => record("ship", id, labels, steps.key("ship")));
    return { state: "shipped", order: id, customer, labels };
  }),

  pack.handle(async ({ order, customer, item }, job) => {
    if (item === "piano") throw new NotRetryable("it fits into no box");
    const label = `${item} for ${customer}`;
    await record("pack", order, label, job.id);
    return label;
  }),

  // The failure handler of fulfil, which may have died at any step.
  refundFailed.handle(async (order) => {
    const effects = await effectsOn(order.id);
    if (effects.includes("charge") && !effects.includes("ship")) await refund(order);
  }),
];

await new Worker(client, { handlers }).run();

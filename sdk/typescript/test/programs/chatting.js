import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

const handler = defineTask({ kind: "flow" }).handle(async (sum, { steps }) => {
  const { value: message } = await steps.first(steps.nextMessage("next", "add"), steps.sleep("idle", "1h"));
  return message.value ? steps.continueAsNew(sum + message.value) : sum;
});

await new Worker(new Client(), { handlers: [handler] }).run();

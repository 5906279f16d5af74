// A worker whose run has 20 steps of 5 MB. Its arguments are a module with the S3 recipe, and the step at which it is killed.
import { Client, defineTask } from "@switchyard/sdk";
import { encryption, offload, valueCodecs } from "@switchyard/sdk/values";
import { Worker } from "@switchyard/sdk/worker";

const [recipe, fatalStep] = process.argv.slice(2);
const { s3Store } = await import(recipe);
const values = valueCodecs(encryption(process.env.KEYS), offload(s3Store("values")));

const handler = defineTask({ kind: "large" }).handle(async (_, { steps }) => {
  let intact = 0;
  for (let i = 0; i < 20; i++) {
    const expected = "".padEnd(5_000_000, `part ${i} `);
    const value = await steps.run(`part ${i}`, () => {
      if (i === Number(fatalStep)) process.kill(process.pid, "SIGKILL");
      return expected;
    });
    if (value === expected) intact++;
  }
  return intact;
});
await new Worker(new Client({ values }), { handlers: [handler] }).run();

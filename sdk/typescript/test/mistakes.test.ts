import { expect } from "vitest";
import { exec, file, test } from "./helpers.js";

test.for([
  ["a program without a mistake gets no warning", "none", /^(?![^]*(WARN|Warning))/],
  ["a worker that is never run says so", "run", /never started; call its run/],
  ["a child that repeats the adds of its parent says so", "adds", /adds this task to default again/],
  ["a worker names a handler whose queue it leaves out", "queues", /other is defined for the queue elsewhere/],
  ["progress that is not a fraction is pointed out", "progress", /takes a fraction/],
  ["SIGTERM also ends a web server beside the worker", "server", /ending the process/],
] as const)("%s", async ([, mistake, message], { yard }) => {
  const env = { ...process.env, ...yard.env };
  const { stderr } = await exec(process.execPath, [file("programs/careless.js"), mistake], { env });
  expect(stderr).toMatch(message);
});

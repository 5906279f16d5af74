// What a child process of the worker runs. Its parent has the settings.
import { Client } from "@switchyard/sdk";
import { encodeLogsAndErrors, values } from "./values.js";
import { work } from "./worker.js";

await work(new Client({ encodeLogsAndErrors, values }));

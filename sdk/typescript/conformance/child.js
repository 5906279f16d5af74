// What a child process of the worker runs. Its parent has the settings.
import { Client } from "@switchyard/sdk";
import { values } from "./values.js";
import { work } from "./worker.js";

await work(new Client({ values }));

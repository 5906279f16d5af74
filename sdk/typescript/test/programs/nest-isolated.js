// An application with process isolation that runs one task, and closes.
import { writeSync } from "node:fs";
import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Client, defineTask } from "@switchyard/sdk";
import { SwitchyardModule } from "@switchyard/sdk/nestjs";
import { isWorkerChild } from "@switchyard/sdk/worker";

const task = defineTask({ kind: "task" });
const worker = { handlers: [task.handle(() => {})], isolation: "process" };

class App {
  onModuleDestroy() {
    writeSync(1, isWorkerChild ? "child\n" : "parent\n");
  }
}
Module({ imports: [SwitchyardModule.forRoot({ worker })] })(App);
const app = (await NestFactory.createApplicationContext(App, { logger: false })).enableShutdownHooks();
if (!isWorkerChild) {
  await (await app.get(Client).add(task)).result();
  await app.close();
}

// An application that closes while a handler runs. It prints the order in which things end.
/* eslint-disable @typescript-eslint/no-require-imports */
const { setTimeout: sleep } = require("node:timers/promises");
const { Global, Module } = require("@nestjs/common");
const { NestFactory } = require("@nestjs/core");
const { Client, defineTask } = require("@switchyard/sdk");
const { Handles, SwitchyardModule, WorkerHealth } = require("@switchyard/sdk/nestjs");

const task = defineTask({ kind: "task" });

class Service {
  async run() {
    const app = await created;
    console.log("alive", app.get(WorkerHealth).alive);
    void app.close();
    await sleep(200);
    console.log("handled");
  }

  onModuleDestroy() {
    console.log("destroyed");
  }
}
Handles(task)(Service.prototype, "run");
class Shared {}
Global()(Shared);
Module({ providers: [Service] })(Shared);
class App {}
Module({ imports: [Shared, SwitchyardModule.forRoot({ worker: {} })] })(App);
const created = NestFactory.createApplicationContext(App, { logger: ["error"] });
created.then((app) => app.get(Client).add(task));

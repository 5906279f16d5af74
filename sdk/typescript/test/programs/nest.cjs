// A CommonJS application whose worker the server refuses.
/* eslint-disable @typescript-eslint/no-require-imports */
const { Module } = require("@nestjs/common");
const { NestFactory } = require("@nestjs/core");
const { defineTask } = require("@switchyard/sdk");
const { SwitchyardModule } = require("@switchyard/sdk/nestjs");

const task = defineTask({ kind: "task" });
const worker = { handlers: [task.handle(() => {})], schedules: [task.schedule("bad", {}, { cron: "not cron" })] };

class App {
  // It stands for an HTTP server, which keeps the process alive.
  timer = setInterval(() => {}, 1000);

  onModuleDestroy() {
    console.log("destroyed");
  }
}
Module({ imports: [SwitchyardModule.forRoot({ worker })] })(App);
NestFactory.createApplicationContext(App).then((app) => app.enableShutdownHooks());

import "reflect-metadata";
import { Controller, Global, Inject, Injectable, Module, type ModuleMetadata, Scope } from "@nestjs/common";
import { REQUEST } from "@nestjs/core";
import { Test } from "@nestjs/testing";
import { type BatchItem, Client, defineTask, type DurableJob, type Job, NotRetryable } from "@switchyard/sdk";
import { Handles, HandlesBatch, SWITCHYARD_OPTIONS, SwitchyardModule, TaskHandlers } from "@switchyard/sdk/nestjs";
import { encryption, valueCodecs } from "@switchyard/sdk/values";
import { expect } from "vitest";
import { z } from "zod";
import { aborted, cleanups, exec, file, gate, test } from "./helpers.js";

const greet = defineTask({ kind: "greet", input: z.object({ name: z.string() }), output: z.string() });
const other = defineTask({ kind: "other" });
const refused = [other.schedule("bad", {}, { cron: "not cron" })];

@Injectable()
class Greeter {
  readonly word = "Hello";

  @Handles(greet)
  greet({ name }: { name: string }) {
    return `${this.word}, ${name}`;
  }
}

async function start(metadata: ModuleMetadata, errors: string[] = []) {
  const app = await Test.createTestingModule(metadata).compile();
  app.useLogger({ log() {}, warn() {}, error: (line: string) => errors.push(line) });
  cleanups.push(() => app.close());
  return app.init();
}

test("a provider adds through the injected client, and a method handles the task", async ({ yard }) => {
  @Injectable()
  class Shop {
    constructor(@Inject(Client) readonly client: Client) {}
  }
  @Module({ providers: [Shop, Greeter] })
  class ShopModule {}

  const app = await start({ imports: [SwitchyardModule.forRoot({ worker: {} }), ShopModule] });
  const handle = await app.get(Shop).client.add(greet, { name: "Ada" });
  expect(await handle.result()).toBe("Hello, Ada");
  expect(yard.added(greet)).toHaveLength(1);
});

test("a method can gather the result of another", async ({ client }) => {
  @Injectable()
  class Party {
    @Handles(other)
    open(_: unknown, { steps }: DurableJob) {
      return steps.gather("guests", [greet.prepare({ name: "Ada" })]);
    }
  }
  await start({ imports: [SwitchyardModule.forRoot({ worker: {} })], providers: [Party, Greeter] });
  expect(await (await client.add(other)).result()).toEqual(["Hello, Ada"]);
});

test("a method handles a batch of encrypted tasks", async ({ client }) => {
  @Injectable({ scope: Scope.REQUEST })
  class Crowd {
    constructor(@Inject(REQUEST) readonly request: BatchItem[]) {}

    @HandlesBatch(greet, { size: 2, wait: "1m" })
    greet(items: readonly BatchItem<{ name: string }>[]) {
      return items.map(({ input }) => `${input.name} of ${this.request.length}`);
    }
  }
  const values = valueCodecs(encryption(`k1:${"A".repeat(43)}=`));
  const app = await start({ imports: [SwitchyardModule.forRoot({ values, worker: {} })], providers: [Crowd] });
  const [ada] = await app.get(Client).addMany(["Ada", "Bo"].map((name) => greet.prepare({ name })));
  expect(await ada.result()).toBe("Ada of 2");
  expect((await client.handleOf(greet, ada.id).info()).result).toContain("$switchyard");
});

test("forRootAsync takes its options from other providers", async ({ client }) => {
  @Module({ providers: [{ provide: "answer", useValue: 42 }], exports: ["answer"] })
  class Config {}
  const useFactory = async (answer: number) => ({ worker: { handlers: [other.handle(() => answer)] } });
  await start({ imports: [SwitchyardModule.forRootAsync({ imports: [Config], inject: ["answer"], useFactory })] });
  expect(await (await client.add(other)).result()).toBe(42);
});

test("a test can leave the worker out, and drain the handlers", async ({ yard }) => {
  const imports = [SwitchyardModule.forRoot({ worker: { concurrency: -1 } })];
  const app = await Test.createTestingModule({ imports, providers: [Greeter] })
    .overrideProvider(SWITCHYARD_OPTIONS)
    .useValue({})
    .compile();
  await app.init();
  await app.get(Client).add(greet, { name: "Ada" });
  expect(await yard.drain(app.get(TaskHandlers).all())).toMatchObject([{ result: "Hello, Ada" }]);
  await app.close();
});

test("each task has a request scope, whose REQUEST is the job", async ({ yard, client }) => {
  @Injectable({ scope: Scope.REQUEST })
  class Session {
    uses = 0;
    constructor(@Inject(REQUEST) readonly job: Job) {}
  }
  @Injectable()
  class Scoped {
    constructor(@Inject(Session) private readonly session: Session) {}

    @Handles(other)
    run() {
      return [this.session.job.id, ++this.session.uses];
    }
  }
  @Module({ providers: [Session, Scoped] })
  class Feature {}

  const app = await start({ imports: [SwitchyardModule.forRoot(), Feature] });
  const handles = await client.addMany([other.prepare(), other.prepare()]);
  await yard.drain(app.get(TaskHandlers).all());
  for (const handle of handles) expect(await handle.result()).toEqual([handle.id, 1]);
});

@Injectable()
class Heir extends Greeter {}
@Injectable({ scope: Scope.TRANSIENT })
class Transient extends Greeter {}
@Controller()
class Routes extends Greeter {}
@Injectable()
class Overrider extends Greeter {
  @Handles(greet)
  override greet(input: { name: string }) {
    return super.greet(input);
  }
}

test.for<[string, ModuleMetadata]>([
  ["a subclass", { providers: [Heir] }],
  ["a method that overrides a handler", { providers: [Overrider] }],
  ["a transient provider", { providers: [Transient] }],
  ["a controller", { controllers: [Routes] }],
  ["a factory's provider", { providers: [{ provide: "made", useFactory: () => new Greeter() }] }],
  ["a provider with an alias", { providers: [Greeter, { provide: "alias", useExisting: Greeter }] }],
])("the handler of %s is found once", async ([, metadata], { yard, client }) => {
  const app = await start({ ...metadata, imports: [SwitchyardModule.forRoot()] });
  await client.add(greet, { name: "Ada" });
  expect(await yard.drain(app.get(TaskHandlers).all())).toMatchObject([{ result: "Hello, Ada" }]);
});

test("a scoped provider that cannot be built fails its task", async ({ yard, client }) => {
  @Injectable({ scope: Scope.REQUEST })
  class Broken extends Greeter {
    constructor() {
      super();
      throw new NotRetryable("no tenant");
    }
  }
  const app = await start({ imports: [SwitchyardModule.forRoot()], providers: [Broken] });
  await client.add(greet, { name: "Ada" });
  await expect(yard.drain(app.get(TaskHandlers).all())).rejects.toThrow("no tenant");
});

test("the worker starts after all providers, and drains before any is destroyed", async ({ client }) => {
  const events: string[] = [];
  const started = gate();
  const hooks = (name: string) => ({
    provide: name,
    useValue: {
      onApplicationBootstrap: () => events.push("bootstrap"),
      onModuleDestroy: () => events.push("destroy"),
    },
  });
  @Module({ providers: [hooks("feature")] })
  class Feature {}
  @Global()
  @Module({ providers: [hooks("global"), { provide: "producer", inject: [Client], useFactory: () => ({}) }] })
  class Database {}

  const handler = other.handle(async (_, job) => {
    started.open();
    events.push((await aborted(job)).code);
  });
  const worker = {
    stopTimeout: 0,
    get handlers() {
      events.push("worker");
      return [handler];
    },
  };
  const imports = [SwitchyardModule.forRoot({ worker }), Database, Feature];
  const app = await start({ imports, providers: [hooks("root")] });
  await client.add(other);
  await started;
  await app.close();
  expect(events.join(" ")).toBe("bootstrap bootstrap bootstrap worker shutdown destroy destroy destroy");
});

test.for<[string, object, ModuleMetadata["providers"], string]>([
  ["a worker without handlers", { worker: {} }, [], "needs a method with @Handles"],
  ["two handlers of a kind", { worker: {} }, [Greeter, Heir], "there are two for the kind greet"],
  ["a misspelt option", { adress: "x" }, [], "there is no option adress"],
  ["a worker that is no object", { worker: true }, [Greeter], "worker: expected an object"],
])("%s stops the start", async ([, options, providers, message]) => {
  await expect(start({ imports: [SwitchyardModule.forRoot(options)], providers })).rejects.toThrow(message);
  cleanups.length = 0;
});

test("a worker that fails is logged, and onWorkerError may close the application", async ({ yard }) => {
  const closed = gate<unknown>();
  const errors: string[] = [];
  const onWorkerError = async (error: unknown) => {
    await app.close();
    closed.open(error);
  };
  const imports = [SwitchyardModule.forRoot({ address: yard.address, worker: { schedules: refused }, onWorkerError })];
  const app = await start({ imports, providers: [Greeter] }, errors);
  expect(await closed).toMatchObject({ name: "ServerError" });
  expect(errors).toEqual([expect.stringContaining("the worker has failed: schedule bad")]);
});

test("by default a worker that fails ends the process, after its shutdown hooks", async ({ yard }) => {
  const ended = await exec(process.execPath, [file("programs/nest.cjs")], { env: yard.env }).catch((error) => error);
  expect(ended).toMatchObject({ signal: "SIGTERM", stdout: expect.stringContaining("destroyed") });
  expect(ended.stderr).toContain("the worker has failed: schedule bad");
});

test("an isolated child runs its shutdown hooks", async ({ yard }) => {
  const { stdout } = await exec(process.execPath, [file("programs/nest-isolated.js")], { env: yard.env });
  expect(stdout).toBe("child\nparent\n");
});

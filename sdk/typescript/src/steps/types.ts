import type { TaskHandle } from "../handle.js";
import type { Retry } from "../options.js";
import type { Duration } from "../rules.js";
import type { InputOf, OutputOf, Schema } from "../schema.js";
import type { Prepared } from "../task.js";
import type { StepFailed } from "./errors.js";

type Json = string | number | boolean | null | undefined | readonly Json[] | { readonly [key: string]: Json };
type Method = (...args: never) => unknown;
type Refused = bigint | symbol | Method | RegExp | ArrayBufferView | { readonly [Symbol.toStringTag]: string };

/** What a step returns when its function has returned T. A Date is a string, methods are gone, and a Map is refused. */
export type Recorded<T> = unknown extends T
  ? T
  : T extends Json | void
    ? T
    : T extends Refused
      ? never
      : T extends { toJSON(): infer Value }
        ? Recorded<Value>
        : T extends readonly unknown[]
          ? { [N in keyof T]: Recorded<T[N]> }
          : { [Key in keyof T as T[Key] extends Method ? never : Key]: Recorded<T[Key]> };

export interface StepWaitOptions {
  /** It counts from when the wait first began. By default it is the server's longest delay, a year. */
  timeout?: Duration;
}

/** One of several signals. Its `name` tells the type of its `value`. */
export type Received<Signals extends Record<string, Schema>> = {
  [Name in keyof Signals & string]: { name: Name; value: OutputOf<Signals[Name]> };
}[keyof Signals & string];

/** The outcome of a child, in the shape of Promise.allSettled. */
export type Settled<Result> = { status: "fulfilled"; value: Result } | { status: "rejected"; reason: StepFailed };

type ResultOf<T> = T extends Prepared<infer Result> ? Result : never;

/** The durable parts of a handler. Each has a name that is unique in its task, and once recorded it never runs again. */
export interface Steps {
  /** Runs a function, and records its value as JSON. A schema checks the value, and can bring back Dates. */
  readonly run: {
    <T>(name: string, action: () => T): Promise<Recorded<Awaited<T>>>;
    <S extends Schema>(
      name: string,
      schema: S,
      action: () => InputOf<S> | PromiseLike<InputOf<S>>,
    ): Promise<OutputOf<S>>;
  };
  /** Waits for a duration or until a time, without holding a worker. */
  readonly sleep: (name: string, time: Duration | Date) => Promise<void>;
  /** Waits for the signal with this name. It returns undefined after the timeout, and null for a signal without a value. */
  readonly receive: {
    <S extends Schema>(name: string, schema: S, options?: StepWaitOptions): Promise<OutputOf<S> | undefined>;
    (name: string, options?: StepWaitOptions): Promise<unknown>;
  };
  /** Waits for the first of several signals: names, or names with schemas. It returns undefined after the timeout. */
  readonly receiveAny: {
    <Name extends string>(
      name: string,
      signals: readonly Name[],
      options?: StepWaitOptions,
    ): Promise<{ name: Name; value: unknown } | undefined>;
    <Signals extends Record<string, Schema>>(
      name: string,
      signals: Signals,
      options?: StepWaitOptions,
    ): Promise<Received<Signals> | undefined>;
  };
  /** Adds up to 9,999 children exactly once, and waits for all. If one fails or is late, it rejects with StepFailed. */
  readonly gather: <const T extends readonly Prepared[]>(
    name: string,
    children: T,
    options?: StepWaitOptions,
  ) => Promise<{ -readonly [N in keyof T]: ResultOf<T[N]> }>;
  /** Like `gather`, but it returns each child's outcome. */
  readonly gatherSettled: <const T extends readonly Prepared[]>(
    name: string,
    children: T,
    options?: StepWaitOptions,
  ) => Promise<{ -readonly [N in keyof T]: Settled<ResultOf<T[N]>> }>;
  /** Adds a task exactly once, without waiting for it. It gets a new ID, and reaches its queue a moment later. */
  readonly add: <Result>(name: string, child: Prepared<Result>) => Promise<TaskHandle<Result>>;
  /** Returns a step's idempotency key: a UUID that changes only when the task is redriven from that step or an earlier one. */
  readonly key: (name: string) => string;
}

/** With any of these, a step has attempts of its own, and the handler sees only its last failure. */
export interface StepOptions {
  /** It counts the first attempt too. By default it is that of the task; -1 is no limit. */
  maxAttempts?: number;
  /** The limit of each attempt, which then fails with the type "Timeout". */
  timeout?: Duration;
  /** What is left out is as for the task. */
  retry?: Retry;
}

/** What the function of a step with options gets. */
export interface StepContext {
  /** It aborts after the step's timeout, and with `job.signal`. */
  readonly signal: AbortSignal;
  /** It starts at 1. */
  readonly attempt: number;
}

/** What `handle.send` has sent. */
export interface Message<Name extends string = string, Value = unknown> {
  name: Name;
  value: Value;
}

/** The first of several waits. Its `index` tells the type of its `value`. */
export type First<Waits extends readonly unknown[]> = {
  [N in keyof Waits]: { index: N extends `${infer Index extends number}` ? Index : number; value: Awaited<Waits[N]> };
}[number];

/** Steps with options, races, messages and continuations. */
export interface WorkflowSteps<Input = unknown> extends Steps {
  /** Runs a function, and records its value as JSON. With options, the function gets a signal. */
  readonly run: {
    <T>(name: string, action: (step: StepContext) => T, options: StepOptions): Promise<Recorded<Awaited<T>>>;
    <S extends Schema>(
      name: string,
      schema: S,
      action: (step: StepContext) => InputOf<S> | PromiseLike<InputOf<S>>,
      options: StepOptions,
    ): Promise<OutputOf<S>>;
  } & Steps["run"];
  /** Consumes the oldest message with one of these names, or waits for one. It returns undefined after the timeout. */
  readonly nextMessage: {
    <Name extends string, S extends Schema>(
      step: string,
      name: Name,
      schema: S,
      options?: StepWaitOptions,
    ): Promise<Message<Name, OutputOf<S>> | undefined>;
    <Name extends string>(
      step: string,
      names: Name | readonly Name[],
      options?: StepWaitOptions,
    ): Promise<Message<Name> | undefined>;
    <Messages extends Record<string, Schema>>(
      step: string,
      names: Messages,
      options?: StepWaitOptions,
    ): Promise<Received<Messages> | undefined>;
  };
  /** Returns the first of several waits, and abandons the others: their messages stay unread, and their children are cancelled. */
  readonly first: {
    <const Waits extends readonly Promise<unknown>[]>(waits: Waits): Promise<First<Waits>>;
    <Waits extends readonly Promise<unknown>[]>(...waits: Waits): Promise<First<Waits>>;
  };
  /** Starts the handler again with an empty journal, by default with the same input. The ID and unread messages stay. */
  continueAsNew(this: void, input?: Input): Promise<never>;
}

/** All calls of `job.steps`. Code that needs fewer can take Steps or WorkflowSteps, which are easier to fake. */
export interface HandlerSteps<Input = unknown> extends WorkflowSteps<Input> {
  /**
   * Returns the URL-safe address of a `receive`, before or after it begins. `handle.answer` sends to that wait alone.
   * For a `receiveAny`, name one of its signals.
   */
  readonly address: (name: string, options?: { signal?: string }) => string;
  /**
   * Returns true if no message is unread. The task then refuses messages, so the handler should return. With false,
   * read them or continue as new. It abandons the open waits for messages.
   */
  readonly tryFinish: (name: string) => Promise<boolean>;
  /** Declares that a step had another name in earlier code. Call it before either name is used. */
  readonly renamed: (name: string, options: { was: string }) => void;
}

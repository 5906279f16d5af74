// Requests to the server: failover and retries.
import { Backups, MAX_BACKUP } from "./backups.js";
import { Budget } from "./budget.js";
import { idempotent, urgent } from "./calls.js";
import { isKey, KeyFile, type Load, type Warn } from "./credentials.js";
import { hasReason, messageOf, ServerError, ServerTooOld, SwitchyardError, Unavailable } from "./errors.js";
import { FEATURES, featuresOf } from "./features.js";
import { explain } from "./history.js";
import type { Response, Send } from "./platform.js";
import { INTERRUPTED, OTHER_ADDRESS, REFUSED } from "./reasons.js";
import { now, Retries } from "./retries.js";
import { Routes } from "./routes.js";
import { MAX_TIMER, queueName, retryAfter as readRetryAfter } from "./rules.js";
import type { Settings } from "./settings.js";
import * as wire from "./wire.js";

const ANOTHER_ADDRESS = ["UNAVAILABLE", ...OTHER_ADDRESS];
/** The request may have taken effect. */
const UNCERTAIN = ["UNAVAILABLE", ...INTERRUPTED];
const RETRYABLE = [...UNCERTAIN, ...REFUSED];
const MAYBE_TOO_OLD = ["INVALID_REQUEST", "UNKNOWN_METHOD", "FEATURE_NOT_ENABLED"];
/** One item can make the server refuse the whole request for these reasons. */
const MAYBE_ONE_ITEM = [
  "INVALID_REQUEST",
  "REQUEST_TOO_LARGE",
  "BATCH_TOO_LARGE",
  "FEATURE_NOT_ENABLED",
  "UNKNOWN_FEATURE",
];
const NOT_LOOKED_AT = ["UNAUTHENTICATED", "ACCESS_DENIED", "QUOTA_EXCEEDED"];
const PROXY_REASONS: Record<number, string> = {
  401: "UNAUTHENTICATED",
  403: "ACCESS_DENIED",
  413: "REQUEST_TOO_LARGE",
};
export const FAILOVER = 4000;
/** A request that can have no backup avoids connections that have been idle for longer, since they may be dead. */
const FRESH = 1000;
const SHORTEST_TRY = 500;
const IDENTIFY = 1000;
const TASK_CALL = /^\/queues\/([^/]+)\/tasks/;

export const MAX_ITEMS = 1000;
/** In characters, each of which takes at most three bytes. */
export const MAX_REQUEST = 1 << 20;

export function retryable(error: unknown): error is ServerError {
  if (!(error instanceof ServerError)) return false;
  return RETRYABLE.includes(error.reason) || (error.reason === "QUOTA_EXCEEDED" && !!error.retryAfter);
}

export interface Call {
  /** How much longer than usual the server may take. */
  wait?: number;
  deadline?: number;
  signal?: AbortSignal;
  once?: boolean;
  /** The server must not get it twice, although calls to its path usually allow that. */
  single?: boolean;
  /** Which items of a batch are sent again; by default all that are retryable. */
  repeats?: (answer: Answer | undefined) => boolean;
  /** The features that its path belongs to. */
  needs?: string[];
  /** The JSON of a task that is added alone. */
  spec?: string;
  /** Gets the errors of its tries, and one for each backup request, whose outcome a refusal does not tell. */
  errors?: ServerError[];
}

interface Refusal {
  reason?: unknown;
  message?: string;
  metadata?: Record<string, string>;
}

export type Answer = wire.Item | ServerError;

export const answerOf = (item: wire.Item): Answer =>
  item.error ? new ServerError(item.error.reason, item.error.message, wire.ms(item.error.retryAfter)) : item;

export class Transport {
  /** When a server last answered. */
  reachedAt = -Infinity;
  /** The server has offered to tell the outcome of each task of an add. An older one refuses to be asked. */
  itemErrors = false;
  readonly root: string;
  readonly budget = new Budget();
  readonly #send: Send;
  readonly #backups: Backups;
  readonly #routes: Routes;
  readonly #keyFile: KeyFile | undefined;

  constructor(
    readonly settings: Settings,
    send: Send,
    load: Load,
    warn: Warn,
    readonly token?: () => string | Promise<string>,
  ) {
    this.#send = send;
    this.#backups = new Backups(send);
    this.#keyFile = settings.apiKeyFile && !token ? new KeyFile(settings.apiKeyFile, load, warn) : undefined;
    this.root = `/v1/namespaces/${settings.namespace}`;
    this.#routes = new Routes(settings.urls.length, Math.floor(Math.random() * 1e9));
  }

  path(queue: string, rest = ""): string {
    return `${this.root}/queues/${queueName(queue)}${rest}`;
  }

  /** Repeats a request until it succeeds, is refused for good, or the deadline passes. */
  async request<T>(method: string, path: string, body?: string | object, call: Call = {}): Promise<T> {
    const { wait = 0, deadline = this.deadline(wait), signal } = call;
    const text = typeof body === "object" ? JSON.stringify(body) : body;
    const { urls, followHints } = this.settings;
    const queue = (followHints && urls.length > 1 && TASK_CALL.exec(path.slice(this.root.length))?.[1]) || "";
    let pay: (() => boolean) | undefined;
    if (!wait && !call.single && (text?.length ?? 0) <= MAX_BACKUP && idempotent(method, path)) {
      pay = () => urgent(path) || this.budget.withdraw(now());
    }
    let retries: Retries | undefined;
    const { errors = [] } = call;
    for (let replaced = false; ;) {
      const key = await this.credential();
      signal?.throwIfAborted();
      const at = this.#routes.choose(queue, call.spec, now());
      const limit = Math.min(Math.max(deadline - now(), SHORTEST_TRY), urls.length > 1 ? wait + FAILOVER : MAX_TIMER);
      try {
        // A long poll has its own way past a dead connection.
        const ping = pay || wait || call.single || path.endsWith(":poll") ? undefined : `${urls[at]}/v1/server`;
        const request = { method, body: text, limit, signal, ping, maxIdle: pay ? undefined : FRESH };
        const answer = await this.#exchange<T>(urls[at] as string, path, request, key, errors, pay);
        if (queue && this.#routes.hinted(at, queue, (answer as wire.Hinted).hint?.owners, now())) this.#identify(key);
        return answer;
      } catch (error) {
        signal?.throwIfAborted();
        if (!(error instanceof ServerError)) throw error;
        const another = error.reason === "UNAUTHENTICATED" && !!this.#keyFile?.replace(key);
        replaced = another && !replaced;
        if (replaced) continue;
        if (MAYBE_TOO_OLD.includes(error.reason) && path !== "/v1/server") {
          await this.serverInfo(deadline, call.needs ?? featuresOf(text));
        }
        if (ANOTHER_ADDRESS.includes(error.reason)) this.#routes.leave(at, now());
        if (!retryable(error) || call.once) throw error;
        retries ??= this.#retries(path, deadline, signal);
        errors.push(error);
        // A worker repeats its own calls, and needs their refusals as they are.
        if (!(await retries.wait([error]))) throw urgent(path) ? error : explain(error, errors);
      }
    }
  }

  #retries(path: string, deadline: number, signal?: AbortSignal): Retries {
    return new Retries(urgent(path) ? undefined : this.budget, deadline, signal);
  }

  /** Sends items until each has an answer that a retry would not change. No item fails because of another. */
  async batch<T>(path: string, items: T[], body: (items: T[]) => string | object, call: Call = {}): Promise<Answer[]> {
    const deadline = call.deadline ?? this.deadline(call.wait);
    const backups: ServerError[] = [];
    const send = async (some: T[]): Promise<Answer[]> => {
      try {
        const { results } = await this.request<{ results?: wire.Item[] }>("POST", path, body(some), {
          ...call,
          deadline,
          once: true,
          errors: backups,
        });
        if (results?.length !== some.length) throw unavailable("the answer is not like Switchyard's");
        return results.map(answerOf);
      } catch (error) {
        if (!(error instanceof ServerError)) throw error;
        if (some.length === 1 || !MAYBE_ONE_ITEM.includes(error.reason)) return some.map(() => error);
        const half = some.length >> 1;
        return [...(await send(some.slice(0, half))), ...(await send(some.slice(half)))];
      }
    };
    const answers: Answer[] = [];
    const history: ServerError[][] = [];
    const { repeats = retryable } = call;
    const retries = this.#retries(path, deadline, call.signal);
    for (let open = [...items.keys()]; ;) {
      const latest = await send(open.map((i) => items[i] as T));
      open = open.filter((i, n) => {
        const answer = latest[n] as Answer;
        const again = repeats(answer);
        if (again) (history[i] ??= []).push(answer as ServerError);
        // A refusal of this try does not tell whether an earlier one has taken effect.
        const refused = (again && !hasReason(answer, ...INTERRUPTED)) || hasReason(answer, ...NOT_LOOKED_AT);
        if (!refused || !hasReason(answers[i], ...(again ? UNCERTAIN : INTERRUPTED))) answers[i] = answer;
        return again;
      });
      const errors = latest.filter(repeats) as ServerError[];
      if (open.length && !call.once && (await retries.wait(errors))) continue;
      for (const i of open)
        answers[i] = explain(answers[i] as ServerError, backups.concat(history[i] as ServerError[]));
      return answers;
    }
  }

  /** Describes the server, or throws ServerTooOld. */
  async serverInfo(deadline?: number, needed: string[] = []): Promise<wire.ServerInfo> {
    const info = await this.request<Partial<wire.ServerInfo>>("GET", "/v1/server", undefined, { deadline }).catch(
      (error: unknown): Partial<wire.ServerInfo> => {
        if (hasReason(error, "UNKNOWN_METHOD")) return {};
        throw error;
      },
    );
    const missing = [...FEATURES, ...needed].filter((name) => !info.features?.includes(name));
    if (!missing.length) return info as wire.ServerInfo;
    const problem = `the server at ${this.settings.urls.join()} lacks features that this SDK needs (${missing.join(", ")})`;
    throw missing.every((name) => info.pendingFeatures?.includes(name))
      ? new ServerTooOld("FEATURE_NOT_ENABLED", `${problem}; run \`switchyard cluster upgrade finish\``)
      : new ServerTooOld("UNKNOWN_FEATURE", `${problem}; upgrade the server`);
  }

  /** Yields the entries of a list, page after page. */
  async *pages<T>(
    path: string,
    field: string,
    query = new URLSearchParams(),
    onPage?: (page: Record<string, unknown>) => void,
  ): AsyncGenerator<T> {
    do {
      const page = await this.request<Record<string, unknown>>("GET", `${path}?${query.toString()}`);
      onPage?.(page);
      yield* page[field] as T[];
      query.set("pageToken", (page.nextPageToken as string | undefined) ?? "");
    } while (query.get("pageToken"));
  }

  deadline(wait = 0): number {
    return now() + wait + this.settings.requestTimeout;
  }

  async credential(): Promise<string> {
    try {
      const key: unknown = this.token
        ? await this.#askForToken(this.token)
        : (this.#keyFile?.key() ?? this.settings.apiKey);
      if (isKey(key)) return key;
    } catch (cause) {
      throw Object.assign(new ServerError("UNAUTHENTICATED", `there is no key: ${messageOf(cause)}`), { cause });
    }
    throw new ServerError("UNAUTHENTICATED", "a key or token must be a string of printable ASCII");
  }

  /** Asks each address which node it is. Nobody waits for that. */
  #identify(key: string): void {
    this.settings.urls.forEach((url, at) => {
      this.#exchange<wire.ServerInfo>(url, "/v1/server", { method: "GET", limit: IDENTIFY, unref: true }, key).then(
        ({ node }) => (this.#routes.nodes[at] = node),
        () => (this.#routes.nodes[at] = ""),
      );
    });
  }

  async #askForToken(token: () => unknown): Promise<unknown> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const late = new Promise((_, reject) => {
      const limit = Math.min(this.settings.requestTimeout, MAX_TIMER);
      timer = setTimeout(() => reject(new Error("token() has not answered within requestTimeout")), limit);
    });
    return Promise.race([late, (async () => await token())()]).finally(() => clearTimeout(timer));
  }

  async #exchange<T>(
    url: string,
    path: string,
    request: Omit<Parameters<Send>[1], "headers">,
    key: string,
    errors: ServerError[] = [],
    pay?: () => boolean,
  ): Promise<T> {
    const headers: Record<string, string> = { "content-type": "application/json" };
    if (key) headers.authorization = `Bearer ${key}`;
    let response: Response;
    try {
      const whole = { ...request, headers };
      const sent = (): void => void errors.push(unavailable(url));
      response = await (pay ? this.#backups.send(url + path, whole, pay, sent) : this.#send(url + path, whole));
    } catch (error) {
      if (error instanceof SwitchyardError) throw error;
      const cause = (error as Error | undefined)?.cause ?? error;
      const why = messageOf(cause) || (cause as { code?: string }).code;
      const advice = url.startsWith("https:")
        ? "check SWITCHYARD_ADDRESS, and that the server runs and uses TLS"
        : "start one with `switchyard dev`, or check SWITCHYARD_ADDRESS and whether it needs https://";
      throw Object.assign(unavailable(`no answer from a Switchyard server at ${url} (${why}); ${advice}`), { cause });
    }
    let answer: Refusal | null = null;
    try {
      answer = JSON.parse(response.text) as Refusal | null;
    } catch {
      // It is not the server's.
    }
    if (answer?.metadata?.item_errors) this.itemErrors = true;
    if (response.status !== 200 || typeof answer !== "object" || !answer) throw refusal(url, response, answer);
    this.reachedAt = now();
    this.budget.succeeded(this.reachedAt);
    this.#keyFile?.accepted(key);
    return answer as T;
  }
}

const unavailable = (problem: string, retryAfter?: number): Unavailable =>
  new Unavailable("UNAVAILABLE", problem, retryAfter);

function refusal(url: string, response: Response, answer: Refusal | null): ServerError {
  const { status, text } = response;
  const retryAfter = readRetryAfter(response.retryAfter ?? "", Date.now());
  if (typeof answer?.reason === "string") return new ServerError(answer.reason, answer.message ?? "", retryAfter);
  const problem = `${url} answers with status ${status}, not like Switchyard: ${JSON.stringify(text.slice(0, 200))}`;
  // Proxies say this while they have no node.
  if ([404, 408, 429].includes(status) || status >= 500) return unavailable(problem, retryAfter);
  return new ServerError(PROXY_REASONS[status] ?? "HTTP_ERROR", problem);
}

/** Returns a copy, so that callers who have shared a request do not share its error or its stack. */
export function own(error: ServerError, taskId?: string): ServerError {
  const copy = new (error.constructor as typeof ServerError)(error.reason, error.detail, error.retryAfter);
  if (error.cause) copy.cause = error.cause;
  if (taskId) copy.taskId = taskId;
  return copy;
}

/** Returns how many of the first items go into one request. */
export function fitting<T>(items: readonly T[], size: (item: T) => number, most = MAX_ITEMS): number {
  let count = 0;
  for (let total = 0; count < most && count < items.length; count++) {
    total += size(items[count] as T);
    if (count && total > MAX_REQUEST) break;
  }
  return count;
}

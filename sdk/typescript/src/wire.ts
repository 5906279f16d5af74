// The messages of the HTTP API, as far as this package reads them.

/** A payload, result or checkpoint, in one of three forms. */
export interface Value {
  json?: unknown;
  text?: string;
  payload?: string;
}

export interface ErrorParts {
  type: string;
  message: string;
  stack?: string;
  details?: Value;
}

export interface Progress {
  fraction?: number;
  text?: string;
  updatedAt?: string;
}

export interface Ref {
  id: string;
  queue?: string;
  key?: string;
}

export interface Attempt {
  number: number;
  startedAt?: string;
  endedAt?: string;
  workerIdentity: string;
  outcome?: string;
  error: string;
  errorType?: string;
}

interface Common extends Value {
  id: string;
  kind: string;
  key: string;
  headers: Record<string, string>;
  attempt: number;
  maxAttempts: number;
  priority: number;
  addedAt?: string;
  lastError: string;
}

export interface Task extends Common {
  queue: string;
  state: string;
  runAt?: string;
  completedAt?: string;
  errorHeadline?: string;
  fairnessKey?: string;
  contentWithheld?: boolean;
  errorParts?: ErrorParts;
  death?: { error: string; attempts?: number };
  progress?: Progress;
  result?: Value;
  resultState?: string;
  attempts?: Attempt[];
  heldBy?: string;
  run?: Run;
  /** The step at which it waits, or has last failed. */
  step?: string;
  failureHandler?: Ref;
  failedTask?: Ref;
  failureHandled?: boolean;
  childrenInherit?: boolean;
  cost?: Record<string, number>;
}

export interface Run {
  /** Of several waits, the one with the first deadline. */
  waiting?: Step;
  waits?: number;
  bytes?: number;
  unreadMessages?: number;
  warning?: string;
  unrecordedStep?: string;
  standingFailure?: string;
  caughtFailure?: string;
  journalVersion?: number;
  /** The last 10 warnings of workers, such as a stored field that the code no longer reads. */
  workerWarnings?: string[];
}

export interface Leased extends Common {
  leaseToken: string;
  leaseDeadline: string;
  timeout?: string;
  checkpoint?: Value;
  after?: Ref[];
  afterIncomplete?: boolean;
  fairnessKey?: string;
  suspect?: boolean;
  alone?: boolean;
  journal?: Journal;
  /** The tasks of one poll that have the same number count as one request in their limit. */
  batch?: number;
  /** The worker sets it when a handler has already run under this lease, so `journal` is out of date. */
  startsAgain?: boolean;
  /** The worker sets it if the server lacked features for steps at the time of the poll. */
  missingFeatures?: string[];
}

export interface Step {
  name: string;
  type: string;
  state: string;
  value?: Value;
  error?: ErrorParts;
  epoch?: number;
  order?: number;
  digest?: string;
  failures?: number;
  elapsed?: string;
  signal?: string;
  formerName?: string;
  task?: Required<Ref>;
  details?: { startedAt?: string; endedAt?: string; deadline?: string; addressee?: string };
}

export interface Journal {
  steps?: Step[];
  nextPageToken?: string;
  order?: number;
  linger?: string;
  epoch?: number;
}

export interface LogLine {
  text: string;
  level: string;
  time: string;
  step?: string;
  stepAttempt?: number;
}

export interface Polled {
  tasks: Leased[];
  serverTime: string;
  completed?: { results?: Item[] };
  abandon?: boolean;
}

/** The answer to an add or a poll. */
export interface Hinted {
  hint?: { owners?: string[] };
}

/** The result of one item of any batch. */
export interface Item {
  error?: { reason: string; message: string; retryAfter?: string };
  id?: string;
  alreadyAdded?: boolean;
  merged?: boolean;
  warning?: string;
  task?: Task;
  done?: boolean;
  step?: Step;
  attempt?: number;
  order?: number;
  unreadMessages?: number;
}

export interface ServerInfo {
  node?: string;
  features: string[];
  pendingFeatures?: string[];
  now: string;
  limits: { batchItems: number; pollTasks: number; resultBytes: number };
}

/** Returns the JSON of a value, also if it is not marked as such. It throws if there is none. */
export function parse(value: Value | undefined, none: unknown): unknown {
  if (value?.json !== undefined) return value.json;
  try {
    if (value?.text) return JSON.parse(value.text);
    return value?.payload ? JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes(value.payload))) : none;
  } catch {
    throw new SyntaxError("it is not JSON"); // The parser's own message quotes the value.
  }
}

/** Returns the JSON of a value, or else its text or bytes. */
export function decode(value: Value | undefined): unknown {
  if (value?.json !== undefined) return value.json;
  return value?.text ?? (value?.payload ? bytes(value.payload) : undefined);
}

const bytes = (base64: string): Uint8Array => Uint8Array.from(atob(base64), (char) => char.charCodeAt(0));

/** Reads a duration of a response. */
export const ms = (duration: string | undefined): number => (duration ? parseFloat(duration) * 1000 : 0);

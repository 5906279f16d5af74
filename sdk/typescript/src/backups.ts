// How a request gets past a connection that has silently died. HTTP/1.1 has no ping, so that looks like a slow server.
// A request is therefore never given up early: a backup request joins it on a new connection.
import type { Request, Response, Send } from "./platform.js";
import { now } from "./retries.js";

/** The longest silence before a backup request. */
const BACKUP_AFTER = 2000;
/** In characters. A larger request may be silent because it is still on its way. */
export const MAX_BACKUP = 64 << 10;
/** How often a backup request asks for the retry budget. */
const ASK_EVERY = 250;
const GRACE = 50;

export class Backups {
  readonly #send: Send;
  /** When a backup request last found a connection dead. */
  #lostAt = -Infinity;

  constructor(send: Send) {
    this.#send = send;
  }

  /** Returns the answer to the request, or to its backup if that comes earlier. `pay` pays for one; `sent` hears of it. */
  send(url: string, request: Request, pay: () => boolean, sent: () => void): Promise<Response> {
    const start = now();
    const enders: (() => void)[] = [];
    let timer: ReturnType<typeof setTimeout> | undefined;
    let firstAnswers = false;
    let over = false;
    const answer = new Promise<Response>((resolve, reject) => {
      const after = (pause: number, action: () => void): void => {
        if (!over) timer = setTimeout(action, pause);
      };
      const started = (end: () => void): void => void enders.push(end);
      const backUp = (): void => {
        const limit = start + request.limit - now();
        if (firstAnswers || limit <= 0) return;
        // Once one connection has proved dead, the silence of others is no sign of an overload.
        if (this.#lostAt < start && !pay()) return after(ASK_EVERY, backUp);
        sent();
        this.#send(url, { ...request, limit, maxIdle: 0, started }).then(
          (response) => {
            if ([408, 429].includes(response.status) || response.status >= 500) return after(BACKUP_AFTER, backUp);
            // A server that is merely slow answers both now, and only the first answer tells what the call has changed.
            after(GRACE, () => {
              this.#lostAt = now();
              resolve(response);
            });
          },
          () => after(BACKUP_AFTER, backUp),
        );
      };
      this.#send(url, { ...request, started, answering: () => (firstAnswers = true) }).then(resolve, reject);
      // After the event loop was blocked, the answer may be waiting to be read.
      after(Math.min(BACKUP_AFTER, request.limit / 2), () => after(1, backUp));
    });
    return answer.finally(() => {
      over = true;
      clearTimeout(timer);
      for (const end of enders) end();
    });
  }
}

import { messageOf } from "../errors.js";
import { withoutCapture } from "./console.js";
import type { Level } from "./messages.js";
import type { Logger } from "./options.js";

/** A logger may throw, or return a promise that rejects. */
export function writeLog(logger: Logger, level: Level, message: string): void {
  Promise.try(() => withoutCapture(() => logger[level](message))).catch((error: unknown) =>
    console.error("%s\nThe worker's logger has failed: %s", message, messageOf(error)),
  );
}

// The fields of records.
import * as r from "../../rules.js";

/** Returns JSON without its braces. */
export const fieldsOf = (fields: r.Fields): string => JSON.stringify(fields).slice(1, -1);

export const timeoutOf = (options: unknown = {}): unknown => r.render(options, { timeout: r.delay }).timeout;

// What a worker does with errors if its client encodes logs and errors.
import type { Client } from "../client.js";
import { messageOf, typeOf } from "../errors.js";
import { encodeError, MAX_DETAILS, MAX_ENCODED_ERROR, PLACEHOLDER } from "../values/texts.js";
import type * as wire from "../wire.js";
import { partsOf } from "./failure.js";
import type { RunningJob } from "./job.js";

/** The clients whose servers are known to have the feature "encoded_errors". */
const roomy = new WeakSet<Client>();

async function limitOf(client: Client): Promise<number> {
  if (!roomy.has(client)) {
    const info = await client.connection.transport.serverInfo().catch(() => undefined);
    if (info?.features.includes("encoded_errors")) roomy.add(client);
  }
  return roomy.has(client) ? MAX_ENCODED_ERROR : MAX_DETAILS;
}

/** Returns an error as it is stored. It never rejects. */
export async function storedError(job: RunningJob, error: wire.ErrorParts): Promise<wire.ErrorParts> {
  const { client } = job;
  if (!client.values || !client.encodesTexts) return error;
  return encodeError(client.values, error, job.valueInfo("error"), await limitOf(client));
}

/** Returns an error's message as the worker's log may have it. */
export const printable = (client: Client, error: unknown): string =>
  client.encodesTexts ? `${typeOf(error)}: ${PLACEHOLDER}` : messageOf(error);

/** Describes the error that ends a process. There is no time to encode it. */
export function partsOfCrash(client: Client, error: unknown): wire.ErrorParts {
  const parts = partsOf(error);
  return client.encodesTexts ? { type: parts.type, message: "(withheld)" } : parts;
}

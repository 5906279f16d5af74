// Passes values through a client's codecs. The producer imports only the type, which keeps this out of its bundle.
import { InvalidInput, ServerError } from "../errors.js";
import { failureOf, infoOf, type TaskInfo } from "../info.js";
import type { Unique } from "../options.js";
import type { Prepared } from "../task.js";
import * as wire from "../wire.js";
import { bytesFrom, type Codec, codecError, isCodec } from "./codec.js";
import { forEachLimited, Rounds, Sequencer } from "./concurrency.js";
import {
  envelopeIn,
  envelopeJson,
  frameOf,
  fromBase64,
  isAbsent,
  MAX_CODECS,
  startsWithMarker,
  valueInFrame,
} from "./envelope.js";
import { InvalidEnvelope, ValueUnavailable } from "./errors.js";
import { damaged, readHeader, VERSION_2 } from "./header.js";
import { NEVER_OFFLOADED, roleInJournal, type ValueInfo, valueInfo, type ValueRole } from "./info.js";
import { readableError } from "./texts.js";

/** @internal The task that a signal or a message is for. */
export interface Receiver {
  namespace: string;
  queue: string;
  id: string;
  key: string;
  lookUp(): Promise<wire.Task>;
}

/** @internal The values of a view. That of a step goes into its field `value`. */
export interface Stored {
  input?: wire.Value;
  result?: wire.Value;
  step?: wire.Step;
  error?: wire.ErrorParts;
}

/** Returns the option `values` of a client. A value passes through the codecs in this order, so encryption goes first. */
export function valueCodecs(...codecs: Codec[]): ValueCodecs {
  if (!codecs.length || codecs.length > MAX_CODECS || !codecs.every(isCodec)) {
    throw new InvalidInput(
      `valueCodecs takes 1 to ${MAX_CODECS} codecs, as in valueCodecs(encryption(keys), offload(store))`,
    );
  }
  const byName = new Map<string, Codec>();
  for (const codec of codecs) {
    if (byName.has(codec.name)) throw new InvalidInput(`two codecs have the name ${codec.name}`);
    if (["aes-gcm", VERSION_2].includes(codec.name) && byName.has("offload")) {
      throw new InvalidInput("put encryption before offload, or the store would get plain values");
    }
    byName.set(codec.name, codec);
  }
  return new ValueCodecs(byName);
}

/** What `valueCodecs` returns. */
export class ValueCodecs {
  /** The names of the codecs, in their order. */
  readonly names: readonly string[];
  readonly #codecs: Map<string, Codec>;
  readonly #otherVersions = new Map<string, Codec>();
  readonly #sequencer = new Sequencer();
  readonly #rounds = new Rounds();

  /** @internal */
  constructor(codecs: Map<string, Codec>) {
    this.names = [...codecs.keys()];
    this.#codecs = codecs;
    for (const { otherVersion } of codecs.values()) {
      if (otherVersion) this.#otherVersions.set(otherVersion.name, otherVersion);
    }
  }

  /** @internal Returns the JSON to store. */
  async encode(json: string, info: ValueInfo, digests: readonly string[] = []): Promise<string> {
    const applied: string[] = [];
    let data = frameOf(json);
    let tenant = "";
    for (const codec of this.#codecs.values()) {
      if (codec.name === "offload" && NEVER_OFFLOADED.includes(info.role)) continue;
      try {
        const pending = codec.encodeFor ? codec.encodeFor(data, info) : codec.encode(data);
        const output = pending instanceof Uint8Array ? pending : await pending;
        if (output == null && codec.required)
          throw new InvalidInput(`the required codec ${codec.name} has declined a value`);
        if (output == null) continue;
        data = bytesFrom("encode", output);
        applied.push(codec.name);
        if (codec.name === VERSION_2) tenant = readHeader(data).tenant;
      } catch (error) {
        throw codecError(codec, "encode", error);
      }
    }
    return applied.length || startsWithMarker(json) ? envelopeJson(applied, data, tenant, digests) : json;
  }

  /** @internal Returns the payloads to store. The tasks stay plain, since another client may add them too. */
  encodeInputs(tasks: readonly Prepared[], namespace: string, parent?: ValueInfo): Promise<Map<Prepared, string>> {
    const payloads = new Map<Prepared, string>();
    const encoded = forEachLimited(tasks, async (task) => {
      const { id, key, headers } = task;
      const fairnessKey = task.fields.fairnessKey as string | undefined;
      const known = { id: parent ? "" : id, kind: task.task.kind, key, fairnessKey, headers, parent };
      payloads.set(task, await this.encode(task.payload, valueInfo("payload", namespace, task.queue, known)));
    });
    return this.#sequencer.inOrder(
      orderKeys(tasks),
      encoded.then(() => payloads),
    );
  }

  /** @internal Encodes a task, and sends it behind the earlier adds with its key or unique value. */
  async addInOrder<T>(
    task: Prepared,
    namespace: string,
    send: (payloads: Map<Prepared, string>) => Promise<T>,
  ): Promise<T> {
    const payloads = await this.encodeInputs([task], namespace);
    const [key] = orderKeys([task]);
    return key ? this.#rounds.join(key, () => send(payloads)) : send(payloads);
  }

  /** @internal */
  encodeSent(what: "signal" | "message", to: Receiver, name: string, json: string): Promise<string> {
    const digests = what === "signal" ? this.digests(`signal\n${to.id.toLowerCase()}\n${name}\nj${json}`) : [];
    const encoded = this.#describe(what, to).then((info) => this.encode(json, info, digests));
    return this.#sequencer.inOrder([to.id], encoded);
  }

  /** It looks the task up only if a codec needs that. */
  async #describe(role: ValueRole, to: Receiver): Promise<ValueInfo> {
    const { namespace, queue, id, key } = to;
    const needsTask = [...this.#codecs.values()].some((codec) => "encodeFor" in codec && !codec.roleOnly);
    if (!needsTask) return valueInfo(role, namespace, queue, { id, key });
    const task = await to.lookUp();
    if (task.contentWithheld) {
      const problem = `the value codecs need to know the task that gets the ${role}, which takes the right "payloads"`;
      throw new ServerError("ACCESS_DENIED", problem);
    }
    const { kind, fairnessKey, headers } = task;
    return valueInfo(role, namespace, queue, {
      id,
      kind,
      key: task.key,
      fairnessKey,
      headers,
      tenant: envelopeIn(task)?.tenant,
    });
  }

  /** @internal */
  digests(text: string): readonly string[] {
    for (const codec of this.#codecs.values()) {
      try {
        const digests = codec.digests?.(Buffer.from(text));
        if (digests?.length) return digests;
      } catch (error) {
        throw codecError(codec, "digest", error);
      }
    }
    return [];
  }

  /** @internal For a value that may be absent. */
  async decode(value: wire.Value | undefined, role: ValueRole): Promise<wire.Value | undefined> {
    return !value || isAbsent(value) ? value : this.decodePayload(value, role);
  }

  /** @internal A payload is never absent, so even an empty one needs the required codecs. */
  async decodePayload(value: wire.Value, role: ValueRole = "payload"): Promise<wire.Value> {
    const envelope = envelopeIn(value);
    const codecs = this.#listed(envelope?.codecs ?? []);
    if (!envelope) return value;
    let data = fromBase64(envelope.data);
    if (!data) throw new InvalidEnvelope("the data of an envelope is not base64");
    for (const codec of codecs.reverse()) {
      try {
        if (codec.name === VERSION_2) checkHeader(data, role, envelope.tenant);
        const pending = codec.decode(data);
        data = bytesFrom("decode", pending instanceof Uint8Array ? pending : await pending);
      } catch (error) {
        throw codecError(codec, "decode", error);
      }
    }
    return valueInFrame(data);
  }

  /** @internal Sets fields of a view to decoded values. One that cannot be decoded is undefined, with `valueError`. */
  async decodeInto<T extends object>(view: T, { input, result, step, error = step?.error }: Stored): Promise<T> {
    if (error) Object.assign(view, { error: failureOf(await readableError(this, error)) });
    const fields: [field: string, wire.Value | undefined, ValueRole][] = [
      ["input", input, "payload"],
      ["result", result, "result"],
      ["value", step?.value, roleInJournal(step?.type ?? "")],
    ];
    for (const [field, stored, role] of fields) {
      if (!stored) continue;
      try {
        Object.assign(view, { [field]: wire.decode(await this.decode(stored, role)) });
      } catch (valueError) {
        Object.assign(view, { [field]: undefined, valueError });
      }
    }
    return view;
  }

  /** @internal */
  infoOf(task: wire.Task): Promise<TaskInfo> {
    return this.decodeInto(infoOf(task), { input: task, result: task.result, error: task.errorParts });
  }

  #listed(names: string[]): Codec[] {
    const codecs = names.map((name) => {
      const codec = this.#codecs.get(name) ?? this.#otherVersions.get(name);
      if (codec) return codec;
      throw new ValueUnavailable(
        `a value needs the codec ${JSON.stringify(name.slice(0, 64))}, which this client lacks`,
      );
    });
    for (const { name, required, otherVersion } of this.#codecs.values()) {
      if (required && !names.includes(name) && !names.includes(otherVersion?.name ?? name))
        throw new InvalidEnvelope(`a value is not encoded with ${name}, which this client requires`);
    }
    return codecs;
  }
}

/** Compares the header with the place where the value was found. The codec then authenticates it. */
function checkHeader(data: Buffer, role: ValueRole, tenant: string): void {
  const header = readHeader(data);
  if (header.tenant !== tenant) throw damaged();
  if (header.role !== role) throw new InvalidEnvelope(`a value was encrypted as a ${header.role}, not as a ${role}`);
}

/** Adds with one key or unique value must keep their order. */
function orderKeys(tasks: readonly Prepared[]): string[] {
  const keys: string[] = [];
  for (const { queue, key, fields } of tasks) {
    const group = key || (fields.unique as Unique | undefined)?.value;
    if (group) keys.push(`${queue}/${group}`);
  }
  return keys;
}

// Which tasks an erasure takes. A condition that has come out empty by mistake must not select everybody's.
import { InvalidInput } from "../errors.js";
import { STATES, type TaskState } from "../info.js";
import type { TaskFilter } from "../queues.js";
import * as r from "../rules.js";

/** A task must meet all conditions, and there must be one besides `queues`. One that is empty or undefined is an error. */
export interface ErasureSelection extends TaskFilter {
  /** By default all, the ended ones too. */
  states?: readonly TaskState[];
  /** It needs the right `payloads`. */
  headers?: Readonly<Record<string, string>>;
  /** At most 1,000. */
  ids?: readonly string[];
  /** By default all of the namespace. */
  queues?: readonly string[];
}

const text: r.Rule<string> = (value) => {
  r.expect(r.text(value) !== "", "a string that is not empty", value);
  return value as string;
};

function several(rule: r.Rule): r.Rule {
  return (value) => {
    const items = r.list(rule)(value);
    if (!items.length) throw new InvalidInput("it must not be empty");
    return items;
  };
}

const headers: r.Rule = (value) => {
  const entries = Object.entries(r.object(value));
  if (!entries.length) throw new InvalidInput("it must not be empty");
  return Object.fromEntries(entries.map(([name, header]) => [text(name), text(header)]));
};

const SELECTION: r.Rules<ErasureSelection> = {
  fairnessKey: text,
  key: text,
  headers,
  ids: several(r.uuid),
  queues: several(r.queueName),
  states: several(r.choice([...STATES], "TASK_STATE_")),
  kinds: several(text),
  addedAfter: r.moment,
  addedBefore: r.moment,
  errorContains: text,
  payloadContains: text,
  step: text,
  noChildren: r.flag,
};

/** Returns the fields of the request. */
export function renderSelection(selection: ErasureSelection): r.Fields {
  const { ids, queues, noChildren, ...filter } = r.render(selection, SELECTION);
  for (const [name, value] of Object.entries(selection)) {
    if (value == null) throw new InvalidInput(`${name} is ${value}; leave it out if it is not to limit the erasure`);
  }
  if (noChildren) filter.noChildren = true;
  if (!ids && !Object.keys(filter).length) {
    throw new InvalidInput("an erasure needs ids, or a condition such as fairnessKey");
  }
  return { filter, ids, queues };
}

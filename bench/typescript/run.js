// Compares the TypeScript SDK with BullMQ and graphile-worker. bench/README.md has the method.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { median, ROWS } from "./rows.js";
import { SYSTEMS } from "./systems.js";

const TUNED = `${import.meta.dirname}/tuned.json`;
const USAGE = `usage: run.sh [--tune] [--rounds N] [--rows A,B] [--systems A,B] [--out FILE] [--switchyard PROGRAM]
rows: ${Object.keys(ROWS)}
systems: ${SYSTEMS.map(({ name }) => name)}`;

const read = (file) => JSON.parse(readFileSync(file, "utf8"));
const write = (file, value) => writeFileSync(file, JSON.stringify(value, null, 2) + "\n");
const describe = (settings) =>
  Object.entries(settings)
    .map((entry) => entry.join("="))
    .join(" ") || "defaults";

function parse() {
  const text = { type: "string" };
  const options = { tune: { type: "boolean" }, rounds: text, rows: text, systems: text, out: text, switchyard: text };
  const choose = (list, known) => {
    const unknown = list?.split(",").find((name) => !known.includes(name));
    if (unknown !== undefined) throw new Error(`"${unknown}" is unknown`);
    return list?.split(",") ?? known;
  };
  try {
    const { values } = parseArgs({ options });
    const rounds = Number(values.rounds ?? (values.tune ? 1 : 3));
    if (!Number.isInteger(rounds) || rounds < 1) throw new Error("--rounds needs a whole number above 0");
    const names = choose(
      values.systems,
      SYSTEMS.map(({ name }) => name),
    );
    return {
      ...values,
      rounds,
      rows: choose(values.rows, Object.keys(ROWS)),
      systems: SYSTEMS.filter(({ name }) => names.includes(name)),
      program: resolve(values.switchyard ?? `${import.meta.dirname}/../../bin/switchyard`),
    };
  } catch (error) {
    console.error(`${error.message}\n${USAGE}`);
    process.exit(2);
  }
}

/** Returns the cells of the table. Each has a trial for each of its settings. */
function plan({ rows, systems, tune }, tuned) {
  const cells = [];
  for (const row of rows) {
    for (const system of systems) {
      for (const synced of ROWS[row].once || system.name === "switchyard" ? [true] : [true, false]) {
        const name = `${row} ${system.name} ${synced ? "synced" : "unsynced"}`;
        const candidates = system.settings[row] ?? [{}];
        if (candidates.length < (tune ? 2 : 1)) continue;
        const chosen = tune ? candidates : [tuned[name] ?? candidates[0]];
        if (!tune && candidates.length > 1 && !tuned[name]) console.warn(`${name} is not tuned; see --tune`);
        cells.push({ name, row, system, synced, trials: chosen.map((settings) => ({ settings, figures: [] })) });
      }
    }
  }
  return cells;
}

function versionsOf({ systems, program }) {
  const { dependencies } = read(`${import.meta.dirname}/package.json`);
  const pinned = Object.entries(dependencies).filter(([, version]) => !version.startsWith("file:"));
  const servers = systems.map(({ server }) => [server.name, server.version(program)]);
  return Object.fromEntries([...pinned, ["node", process.versions.node], ...servers]);
}

const measured = ({ trials }) => trials.filter(({ figures, errors }) => figures.length && !errors);
const best = (cell) => measured(cell).sort((a, b) => median(b.figures) - median(a.figures))[0];

function report(cell) {
  const each = (trials, get) => Object.fromEntries(trials.map((trial) => [describe(trial.settings), get(trial)]));
  const failed = cell.trials.filter(({ errors }) => errors);
  return {
    ...{ row: cell.row, system: cell.system.name, synced: cell.synced },
    [ROWS[cell.row].unit]: each(measured(cell), ({ figures }) => Number(median(figures).toFixed(2))),
    rounds: each(cell.trials, ({ figures }) => figures),
    errors: failed.length ? each(failed, ({ errors }) => errors) : undefined,
  };
}

function line({ name, row }, { settings }, figure) {
  const number = figure.toLocaleString("en", { minimumFractionDigits: 1, maximumFractionDigits: 1 });
  return `${name.padEnd(38)}${number.padStart(10)} ${ROWS[row].unit.padEnd(8)}${describe(settings)}`;
}

const options = parse();
const tuned = existsSync(TUNED) ? read(TUNED) : {};
const cells = plan(options, tuned);
const versions = versionsOf(options);
const save = () => options.out && write(options.out, { versions, figures: cells.map(report) });
const steps = Array.from({ length: options.rounds }, (_, round) => cells.filter(({ row }) => !round || !ROWS[row].once))
  .flat()
  .flatMap((cell) => cell.trials.map((trial) => [cell, trial]));
const interrupt = new AbortController();
for (const name of ["SIGINT", "SIGTERM"]) process.on(name, () => interrupt.abort());

save();
for (const [i, [cell, trial]] of steps.entries()) {
  let text;
  try {
    const setup = { ...cell, settings: trial.settings, program: options.program, interrupt: interrupt.signal };
    const figure = await ROWS[cell.row].measure(setup);
    trial.figures.push(Number(figure.toFixed(2)));
    text = line(cell, trial, figure);
  } catch (error) {
    (trial.errors ??= []).push(error.message);
    text = `${cell.name} has FAILED with ${describe(trial.settings)}: ${error.message}`;
    process.exitCode = 1;
  }
  if (interrupt.signal.aborted) process.exit(130);
  console.log(`${`${i + 1}/${steps.length}`.padStart(7)} ${process.uptime().toFixed().padStart(4)} s  ${text}`);
  save();
}

console.log(options.tune ? "\nThe best settings, now in tuned.json:" : "\nMedians:");
for (const cell of cells.filter(best)) {
  console.log(line(cell, best(cell), median(best(cell).figures)));
  tuned[cell.name] = best(cell).settings;
}
if (options.tune) write(TUNED, tuned);

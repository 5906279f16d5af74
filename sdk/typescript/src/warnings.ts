// Warnings about code that works, but probably not as it was meant to.
export const MAX_WARNINGS = 1000;
const given = new Set<string>();

/** Gives each warning once. */
export function warn(text: string): void {
  if (given.has(text) || given.size >= MAX_WARNINGS) return;
  given.add(text);
  report(text);
}

export function report(text: string): void {
  ((globalThis.process as Partial<NodeJS.Process> | undefined)?.emitWarning ?? console.warn)(`switchyard: ${text}`);
}

export const advise = (problem: string): void => warn(`${problem}; strict: true or SWITCHYARD_STRICT=1 prevents this`);

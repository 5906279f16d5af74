// Decides what a run does when it has no outcome to give. It does no I/O and reads no clock.

export interface Situation {
  /** A step has ended whose outcome has to be read. */
  behind: boolean;
  /** A call waits for its turn. */
  pending: boolean;
  /** The next outcome belongs to a step that the handler has not called. */
  missing: boolean;
  /** The next outcome has to wait for a late call. */
  held: boolean;
  /** A function or a request is under way. */
  busy: boolean;
  /** What the handler waits for: an open wait, or else one that an earlier run has abandoned. */
  awaits: () => "open" | "abandoned" | undefined;
  /** The handler has abandoned calls that the server has yet to hear of. */
  abandons: boolean;
  /** It has to stay idle for longer. */
  lingers: boolean;
  /** The server knows that the handler has nothing to do. */
  announced: boolean;
}

/** "skip", "linger" and "fail" take effect only if they remain the action for some time. */
export type Action = "nothing" | "read" | "hold" | "skip" | "abandon" | "fail" | "linger" | "announce" | "suspend";

export function nextAction(now: Situation): Action {
  if (now.behind) return "read";
  if (now.pending && now.held) return "hold";
  if (now.pending) return now.missing ? "skip" : "nothing";
  const awaited = !now.busy && now.awaits();
  if (!awaited) return "nothing";
  if (now.missing) return now.held ? "hold" : "skip";
  if (now.abandons) return "abandon";
  if (awaited === "abandoned") return "fail";
  if (now.lingers) return "linger";
  return now.announced ? "suspend" : "announce";
}

import { brand, SwitchyardError } from "../errors.js";

/** A key or a codec is missing, or a store has failed. A worker retries the task. */
export class ValueUnavailable extends SwitchyardError {
  static {
    brand(this, "ValueUnavailable");
  }

  /** @internal The value was being stored, not read. */
  declare writing?: true;
  /** @internal The store works, and does not have the value. */
  declare missing?: true;
}

/** A stored value is damaged, forged, or plain where that is refused. A worker makes the task dead. */
export class InvalidEnvelope extends SwitchyardError {
  static {
    brand(this, "InvalidEnvelope");
  }
}

/** The key of a value is gone for good. A worker makes the task dead. */
export class KeyDestroyed extends InvalidEnvelope {
  static {
    brand(this, "KeyDestroyed");
  }
}

/** @internal */
export const isValueError = (error: unknown): boolean =>
  error instanceof ValueUnavailable || error instanceof InvalidEnvelope;

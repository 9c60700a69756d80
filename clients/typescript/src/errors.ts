import type { ErrorDetails } from "./generated/types.js";

/** A failed request. */
export class NexusError extends Error {
  override readonly name = "NexusError";
  /** The kind from the error reference, such as `not_found`, `conflict` or `unavailable`. */
  readonly kind: string;
  /** Named details, such as the path or the current etag. */
  readonly context: Readonly<Record<string, string>>;
  /** Whether the change may have been applied despite the error. */
  outcomeUnknown = false;

  constructor(kind: string, message: string, context: Record<string, string> = {}, options?: ErrorOptions) {
    super(context.path === undefined ? message : `${context.path}: ${message}`, options);
    this.kind = kind;
    this.context = context;
  }
}

/** Converts the `error` object of a response. */
export function fromDetails({ kind, message, context, outcome }: ErrorDetails): NexusError {
  return Object.assign(new NexusError(kind, message, context), { outcomeUnknown: outcome !== "not_applied" });
}

export function hasKind(error: unknown, kind: string): error is NexusError {
  return error instanceof NexusError && error.kind === kind;
}

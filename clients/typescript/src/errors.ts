// The error classes, and the conversion of a node's problem document into an error.

/** The base class of all errors. docs/reference/http.md and docs/authors/clients.md list the values of `code`. */
export class CoracleError extends Error {
  override name = "CoracleError";
  readonly code: string;
  readonly index: number | undefined;

  constructor(message: string, code: string, index?: number) {
    super(message);
    this.code = code;
    this.index = index;
  }
}

/** The state machine refused the call. */
export class Refused extends CoracleError {
  override name = "Refused";
  readonly reason: string;

  constructor(reason: string, index?: number, code = "refused") {
    super(reason, code, index);
    this.reason = reason;
  }
}

/** The state machine responded with "not yet", and the wait time has expired. */
export class NotYet extends Refused {
  override name = "NotYet";
  readonly topic: string;

  constructor(topic: string, index?: number) {
    super(topic, index, "not-yet");
    this.topic = topic;
    this.message = `not yet: the call waits for an event on ${JSON.stringify(topic)}`;
  }
}

/** The call had no effect and never will. */
export class NotApplied extends CoracleError {
  override name = "NotApplied";
}

/** The method does not exist, or the arguments are invalid. */
export class BadCall extends NotApplied {
  override name = "BadCall";
}

/**
 * The command may have been applied, or may still be, but at most once. If it had an idempotency key, repeat it with
 * that key to learn its outcome.
 */
export class Unknown extends CoracleError {
  override name = "Unknown";
}

/** A watch has missed events. Query the state again, and watch from the index of that query. */
export class Gap extends CoracleError {
  override name = "Gap";
}

/** The reason why a request failed, reported by a node or detected by the client. */
export interface Problem {
  code: string;
  detail: string;
  unknown?: boolean;
  retryable?: boolean;
  reply?: string;
  index?: number;
}

export const CLOSED: Problem = { code: "closed", detail: "the client is closed" };

/** The hint for an unknown outcome of an idempotent request. */
export const RETRY_HINT = "the same call may be repeated";
const IDEMPOTENCY_KEY_HINT = "only a command with an idempotency key may be repeated";

/** Returns whether the command's outcome is final, so that no earlier attempt can still be applied. */
export function isFinalOutcome({ code, index, unknown, retryable }: Problem): boolean {
  return code === "key-reused" || (typeof index === "number" && !unknown && !retryable);
}

export function noResponse(detail: string): Problem {
  return { code: "no-answer", detail, unknown: true, retryable: true };
}

export function unreachable(detail: string): Problem {
  return { code: "unreachable", detail, retryable: true };
}

export function fromBase64(text: string): Uint8Array {
  return Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
}

export function readProblem(text: string, status = 0): Problem {
  try {
    const document = JSON.parse(text);
    if (typeof document.outcome !== "string") throw new TypeError("no outcome");
    return {
      code: document.type.split(":").pop(),
      detail: [document.detail, ...(document.details ?? []), document.hint].filter(Boolean).join("; "),
      unknown: document.outcome !== "applied" && document.outcome !== "not_applied",
      retryable: document.retryable,
      reply: document.reply_base64 ? new TextDecoder().decode(fromBase64(document.reply_base64)) : document.reply,
      index: document.index,
    };
  } catch {
    if (status === 413) {
      return { code: "too-large", detail: "a proxy in front of the node rejected the request as too large" };
    }
    // The body may be a proxy's error page, which does not show whether the request reached a node.
    return noResponse(`the response is not from a Coracle node: ${JSON.stringify(text.slice(0, 80))}`);
  }
}

/** Converts a problem into an error. `inDoubt` means that this or an earlier attempt may have been applied. */
export function errorOf(problem: Problem, inDoubt = false, remedy = IDEMPOTENCY_KEY_HINT): CoracleError {
  const { code, detail, reply = "", index } = problem;
  if (inDoubt) return new Unknown(`the outcome is unknown: ${detail}; ${remedy}`, code);
  if (code === "not-yet") return new NotYet(reply, index);
  if (code === "refused") return new Refused(reply, index);
  if (code === "bad-call" || code === "unknown-method") return new BadCall(detail, code, index);
  if (code === "reset" || code === "compacted") return new Gap(detail, code, index);
  return new NotApplied(detail, code, index);
}

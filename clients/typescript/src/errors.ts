// What a call can end with, and how a node's problem document becomes that.

/** Any error of this package. `code` is one of docs/reference/http.md, or of docs/authors/clients.md. */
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

/** The machine said no. */
export class Refused extends CoracleError {
  override name = "Refused";
  readonly reason: string;

  constructor(reason: string, index?: number, code = "refused") {
    super(reason, code, index);
    this.reason = reason;
  }
}

/** The machine said "not yet", and the time to wait is over. */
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

/** There is no such method, or the arguments do not fit it. */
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

/** Events are missing: query again, and watch from the index of that. */
export class Gap extends CoracleError {
  override name = "Gap";
}

/** Why a request has failed, in a node's words or in ours. */
export interface Problem {
  code: string;
  detail: string;
  unknown?: boolean;
  retryable?: boolean;
  reply?: string;
  index?: number;
}

export const CLOSED: Problem = { code: "closed", detail: "the client is closed" };

/** What to do about an unknown outcome. */
export const REPEAT = "the same call may be repeated";
const TAKE_A_KEY = "only a command with an idempotency key may be repeated";

/** Whether the log has decided about the command, so that no earlier attempt can still be applied. */
export function isVerdict({ code, index, unknown, retryable }: Problem): boolean {
  return code === "key-reused" || (typeof index === "number" && !unknown && !retryable);
}

export function lost(detail: string): Problem {
  return { code: "no-answer", detail, unknown: true, retryable: true };
}

export function unreachable(detail: string): Problem {
  return { code: "unreachable", detail, retryable: true };
}

export function fromBase64(text: string): Uint8Array {
  return Uint8Array.from(atob(text), (it) => it.charCodeAt(0));
}

export function readProblem(text: string, status = 0): Problem {
  try {
    const said = JSON.parse(text);
    if (typeof said.outcome !== "string") throw new TypeError("no outcome");
    return {
      code: said.type.split(":").pop(),
      detail: [said.detail, ...(said.details ?? []), said.hint].filter(Boolean).join("; "),
      unknown: said.outcome !== "applied" && said.outcome !== "not_applied",
      retryable: said.retryable,
      reply: said.reply_base64 ? new TextDecoder().decode(fromBase64(said.reply_base64)) : said.reply,
      index: said.index,
    };
  } catch {
    if (status === 413) return { code: "too-large", detail: "a proxy in front of the node rejected the request as too large" };
    // A proxy's page, say, which does not tell how far the request got.
    return lost(`the response is not from a Coracle node: ${JSON.stringify(text.slice(0, 80))}`);
  }
}

/** `inDoubt`: a command may have been applied, whatever the problem says of the last attempt. */
export function errorOf(problem: Problem, inDoubt = false, remedy = TAKE_A_KEY): CoracleError {
  const { code, detail, reply = "", index } = problem;
  if (inDoubt) return new Unknown(`the outcome is unknown: ${detail}; ${remedy}`, code);
  if (code === "not-yet") return new NotYet(reply, index);
  if (code === "refused") return new Refused(reply, index);
  if (code === "bad-call" || code === "unknown-method") return new BadCall(detail, code, index);
  if (code === "reset" || code === "compacted") return new Gap(detail, code, index);
  return new NotApplied(detail, code, index);
}

/** Why an operation failed. The README says which are safe to retry. */
export type ErrorCode =
  | "invalid"
  | "unreachable"
  | "untrusted"
  | "rejected"
  | "unknown_endpoint"
  | "unsupported"
  | "limit_exceeded"
  | "too_large"
  | "indeterminate"
  | "no_reply"
  | "internal"
  | "application"
  | "protocol"
  | "closed";

/** Every error of this package. */
export class WeidaError extends Error {
  override readonly name: string = "WeidaError";
  readonly code: ErrorCode;
  /** The replier's own code, 64 or more, if `code` is "application". */
  readonly applicationCode: number | undefined;
  /** Whether the server has refused a request for a reason that a retry cannot overcome, such as a missing right. */
  readonly permanent: boolean;

  constructor(code: ErrorCode, message: string, applicationCode?: number, permanent?: boolean) {
    super(message);
    this.code = code;
    this.applicationCode = applicationCode;
    this.permanent = permanent ?? false;
  }
}

/** Stream and connection codes (docs/weida/protocol.md). */
export const Code = {
  none: 0, violation: 2, canceled: 3, negotiation: 4, limit: 5, shutdown: 6, rejected: 7, unknownEndpoint: 8,
  unsupported: 9,
} as const;

/** Input that breaks the protocol. The verdict is its name in the conformance vectors. */
export class Invalid extends Error {
  readonly verdict: string;

  constructor(verdict: string) {
    super(verdict);
    this.verdict = verdict;
  }
}

export function check(ok: boolean, verdict: string): asserts ok {
  if (!ok) throw new Invalid(verdict);
}

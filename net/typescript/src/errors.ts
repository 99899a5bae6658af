// The module's errors.

export const UPGRADE = "upgrade the cluster to 0.7.0 or newer";

/** The cluster refused a request, or nobody answered in time. The message says what to do. */
export class HeliographError extends Error {
  override name = "HeliographError";

  /** `status` is that of HTTP; 0 if there was no answer, or a wrong one. */
  constructor(readonly status: number, detail: string) {
    super(detail);
  }
}

/** A newer receiver took over the inbox. */
export class SupersededError extends HeliographError {}

/** A worker's function throws this for an image with which no attempt can succeed. */
export class RejectedError extends Error {
  override name = "RejectedError";
}

/** A worker's function is written wrongly, so it would fail with every image. That ends the worker, and costs no attempt. */
export class MisuseError extends TypeError {}

/** The answer is not from a gateway: a proxy wrote it, or another server. */
export class NotGatewayError extends HeliographError {}

/** The server's certificate was not accepted. */
export class UntrustedError extends HeliographError {}

/** The gateway belongs to another cluster than the client. Callers of a transport never see it. */
export class ForeignClusterError extends HeliographError {}

/** No connection could be established. */
export class UnconnectedError extends HeliographError {}

/** The server took a request, and did not answer. */
export class SilenceError extends HeliographError {}

/** Rethrows any error that is not this module's. */
export function ours(error: unknown): HeliographError {
  if (error instanceof HeliographError) return error;
  throw error;
}

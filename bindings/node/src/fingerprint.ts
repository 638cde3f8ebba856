// The option `fingerprint` of an idempotent call.

import type { Request } from "./message";

/**
 * An option that was passed. If that was `undefined` or `null`, it has no text, and still differs from one that has.
 * @internal
 */
export interface Fingerprint {
  readonly value: string | undefined;
}

/**
 * Writes what `idempotent::read_fingerprint` reads.
 * @internal
 */
export function describeFingerprint(request: Request, fingerprint: Fingerprint | undefined): Request {
  return request.flag(fingerprint !== undefined).text(fingerprint?.value);
}

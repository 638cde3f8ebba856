package io.leasehold;

/** The key of an {@link IdempotentCall} was used before, with another fingerprint. The work has not run again. */
public final class FingerprintMismatchException extends LeaseholdException {
    private static final long serialVersionUID = 1;

    FingerprintMismatchException(Errors.Basics basics) {
        super(basics);
    }
}

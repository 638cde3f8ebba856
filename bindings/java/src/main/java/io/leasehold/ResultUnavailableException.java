package io.leasehold;

/** The work of an {@link IdempotentCall} is done, but its result was not stored or cannot be decoded. */
public final class ResultUnavailableException extends LeaseholdException {
    private static final long serialVersionUID = 1;

    ResultUnavailableException(Errors.Basics basics) {
        super(basics);
    }
}

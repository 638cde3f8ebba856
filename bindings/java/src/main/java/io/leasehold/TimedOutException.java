package io.leasehold;

/** The lock did not become free in time. */
public final class TimedOutException extends BusyException {
    private static final long serialVersionUID = 1;

    TimedOutException(Errors.Basics basics, Reply details) {
        super(basics, details);
    }
}

package io.leasehold;

/** The store cannot do this, for example share a lock or grant a TTL that long. */
public final class UnsupportedException extends LeaseholdException {
    private static final long serialVersionUID = 1;

    UnsupportedException(Errors.Basics basics) {
        super(basics);
    }
}

package io.leasehold.spring;

/** How a lease holds its names. */
enum Access {
    EXCLUSIVE, READ, PERMIT;

    /** Returns whether code that asks for {@code wanted} may run under a lease that has this access. */
    boolean covers(Access wanted) {
        return this == wanted || this == EXCLUSIVE && wanted == READ;
    }
}

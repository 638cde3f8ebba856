package io.leasehold;

import java.io.Serializable;
import java.time.Duration;
import java.util.Optional;

/** A process that holds a lock or waits for it. A third-party client shows only what its lock stores. */
public final class Holder implements Serializable {
    private static final long serialVersionUID = 1;

    /** The host name. */
    private final String host;
    /** The user name. */
    private final String user;
    /** The process id. */
    private final long pid;
    /** The program's name. */
    private final String program;
    /** The note, or empty text. */
    private final String note;
    /** The fencing token, or 0. */
    private final long token;
    /** The time since the grant, or since the wait began. */
    private final Duration age;
    /** The time until expiry. */
    private final Duration remaining;

    Holder(Reply reply) {
        host = reply.text();
        user = reply.text();
        pid = reply.number();
        program = reply.text();
        note = reply.text();
        token = reply.number();
        age = reply.duration();
        remaining = reply.duration();
    }

    static Optional<Holder> readOptional(Reply reply) {
        return reply.list(Holder::new).stream().findFirst();
    }

    /** {@return the host name} */
    public String host() {
        return host;
    }

    /** {@return the user name} */
    public String user() {
        return user;
    }

    /** {@return the process id} */
    public long pid() {
        return pid;
    }

    /** {@return the program's name} */
    public String program() {
        return program;
    }

    /** {@return the note, or empty text} */
    public String note() {
        return note;
    }

    /** {@return the fencing token, or 0 for a waiter} */
    public long token() {
        return token;
    }

    /** {@return how long it has held the lock, or waited} */
    public Duration age() {
        return age;
    }

    /** {@return the time until its entry expires without a renewal} */
    public Duration remaining() {
        return remaining;
    }

    @Override
    public String toString() {
        return program + " (pid " + pid + " of " + user + " on " + host + ")";
    }
}

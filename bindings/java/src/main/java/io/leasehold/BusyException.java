package io.leasehold;

import java.time.Duration;
import java.util.Optional;

/** The lock is held or in cooldown. */
public class BusyException extends LeaseholdException {
    private static final long serialVersionUID = 1;

    /** The holder, or {@code null}. */
    private final Holder holder;
    /** The rest of the cooldown, or {@code null}. */
    private final Duration cooldown;
    /** The lock's name, or empty text if a mock has thrown this. */
    private final String lockName;

    /**
     * Creates an exception for a mock to throw.
     *
     * @param message the message
     */
    public BusyException(String message) {
        this(new Errors.Basics("LH0011", message, ""));
    }

    BusyException(Errors.Basics basics) {
        super(basics);
        holder = null;
        cooldown = null;
        lockName = "";
    }

    BusyException(Errors.Basics basics, Reply details) {
        super(basics);
        holder = Holder.readOptional(details).orElse(null);
        cooldown = details.duration();
        lockName = details.namespace().removeFrom(details.text());
    }

    /** {@return the busy lock's name, without a namespace} It may be one that work in progress has asked for. */
    public String lockName() {
        return lockName;
    }

    /** {@return the holder, if there is one and it is known} */
    public Optional<Holder> holder() {
        return Optional.ofNullable(holder);
    }

    /** {@return how much longer the lock is in cooldown, if it is} */
    public Optional<Duration> cooldown() {
        return Optional.ofNullable(cooldown);
    }
}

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

    BusyException(Errors.Basics basics, Reply details) {
        super(basics);
        holder = Holder.readOptional(details).orElse(null);
        cooldown = details.duration();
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

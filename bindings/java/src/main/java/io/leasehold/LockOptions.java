package io.leasehold;

import java.time.Duration;

/** The options of a lock. {@code null} stands for the engine's default. */
record LockOptions(
        Duration ttl,
        Duration maxHold,
        Duration atLeast,
        String note,
        boolean fair,
        boolean interruptOnLoss,
        boolean releaseInBackground,
        boolean withoutDb,
        boolean withoutHolder) {
    static final LockOptions DEFAULTS = new LockOptions(null, null, null, null, false, false, false, false, false);

    LockOptions withTtl(Duration value) {
        return new LockOptions(value, maxHold, atLeast, note, fair, interruptOnLoss, releaseInBackground, withoutDb,
                withoutHolder);
    }

    LockOptions withMaxHold(Duration value) {
        return new LockOptions(ttl, value, atLeast, note, fair, interruptOnLoss, releaseInBackground, withoutDb,
                withoutHolder);
    }

    LockOptions withAtLeast(Duration value) {
        return new LockOptions(ttl, maxHold, value, note, fair, interruptOnLoss, releaseInBackground, withoutDb,
                withoutHolder);
    }

    LockOptions withNote(String value) {
        return new LockOptions(ttl, maxHold, atLeast, value, fair, interruptOnLoss, releaseInBackground, withoutDb,
                withoutHolder);
    }

    LockOptions withFair() {
        return new LockOptions(ttl, maxHold, atLeast, note, true, interruptOnLoss, releaseInBackground, withoutDb,
                withoutHolder);
    }

    LockOptions withInterruptOnLoss() {
        return new LockOptions(ttl, maxHold, atLeast, note, fair, true, releaseInBackground, withoutDb,
                withoutHolder);
    }

    LockOptions withReleaseInBackground() {
        return new LockOptions(ttl, maxHold, atLeast, note, fair, interruptOnLoss, true, withoutDb,
                withoutHolder);
    }

    LockOptions outsideTransactions() {
        return new LockOptions(ttl, maxHold, atLeast, note, fair, interruptOnLoss, releaseInBackground, true,
                withoutHolder);
    }

    LockOptions ignoringHolder() {
        return new LockOptions(ttl, maxHold, atLeast, note, fair, interruptOnLoss, releaseInBackground, withoutDb,
                true);
    }

    Request write(Request request) {
        return request.duration(ttl).duration(maxHold).duration(atLeast).text(note).flag(fair)
                .flag(releaseInBackground);
    }
}

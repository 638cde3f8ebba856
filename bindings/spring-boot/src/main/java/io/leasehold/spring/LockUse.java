package io.leasehold.spring;

import java.util.Optional;

/** How a {@link Locked} method or a {@link LeaseholdTemplate} uses its lock. The limit is a semaphore's, or 0. */
record LockUse(String title, Access access, int limit, LockedMethod.Busy busy, boolean failsOpen,
        Optional<DatabaseUse> db, boolean isWithoutDb) {
}

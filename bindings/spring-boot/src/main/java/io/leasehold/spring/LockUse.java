package io.leasehold.spring;

import java.util.Optional;

/** How a {@link Locked} method or a {@link LeaseholdTemplate} uses its lock. */
record LockUse(String title, Access access, LockedMethod.Busy busy, boolean failsOpen, Optional<DatabaseUse> db,
        boolean isWithoutDb) {
}

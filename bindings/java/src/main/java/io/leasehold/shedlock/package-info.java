/** A lock provider for ShedLock. It needs {@code shedlock-core}, which the application supplies. */
package io.leasehold.shedlock;

package io.leasehold.shedlock;

import io.leasehold.Leasehold;
import io.leasehold.ShedLockRun;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.zone.ZoneRules;
import java.util.Optional;
import net.javacrumbs.shedlock.support.LockException;

/** Refuses the setups in which {@code layout=shedlock} would not exclude nodes with ShedLock's JDBC provider. */
final class SharedTable {
    private SharedTable() {
    }

    static void checkNamespace(String namespace) {
        if (!namespace.isEmpty()) {
            throw new IllegalStateException("layout=shedlock cannot be used with the namespace " + namespace
                    + ": ShedLock's JDBC provider adds none, so it would lock other rows and a job could run twice."
                    + " Remove the namespace.");
        }
    }

    /**
     * Without {@code usingDbTime()}, those nodes write the time of their JVM's zone, which is probably this JVM's too.
     * The store cannot detect that west of UTC, where a held row looks like one that expired hours ago.
     */
    static void checkZone(ZoneId zone) {
        if (!isUtc(zone)) {
            throw new IllegalStateException("layout=shedlock needs ShedLock's JDBC provider to write UTC, and this"
                    + " JVM's time zone is " + zone + ". A node without usingDbTime() writes local time, so a job"
                    + " could run twice or be blocked for hours. Configure usingDbTime() on all such nodes, then"
                    + " confirm it with LeaseholdLockProvider.builder(client).jdbcNodesUseDbTime(), or with"
                    + " leasehold.shedlock.jdbc-nodes-use-db-time=true in the Spring Boot starter.");
        }
    }

    /**
     * With {@code timestamptz} columns, {@code usingDbTime()} is off by the offset of the node's JVM. The store knows
     * only the database's zone.
     *
     * @return whether the store has told the columns' types
     */
    static boolean checkColumns(Leasehold client, ZoneId zone) {
        Optional<Boolean> needsUtc = ShedLockRun.tableNeedsUtc(client);
        if (needsUtc.orElse(false)) {
            throw new LockException("ShedLock's table has timestamptz columns and this JVM's time zone is " + zone
                    + ", so a job could run twice. Change lock_until and locked_at to timestamp;"
                    + " `leasehold explain LH0210` shows how.");
        }
        return needsUtc.isPresent();
    }

    /** Returns whether a zone is at UTC all year. */
    static boolean isUtc(ZoneId zone) {
        ZoneRules rules = zone.getRules();
        Instant now = Instant.now();
        return rules.getOffset(now).equals(ZoneOffset.UTC) && rules.nextTransition(now) == null;
    }
}

package io.leasehold.shedlock;

import io.leasehold.Leasehold;
import io.leasehold.ShedLockRun;
import java.lang.System.Logger.Level;
import java.util.Optional;

/** Warns of the URLs with which this provider would not exclude nodes that have ShedLock's Redis provider. */
final class RedisKeys {
    private RedisKeys() {
    }

    static void check(Leasehold client) {
        if (!client.store().matches("(redis|valkey|tair).*")) {
            return;
        }
        Optional<String> prefix = ShedLockRun.keyPrefix(client);
        String start = prefix.orElse("lock:") + (client.namespace().isEmpty() ? "" : client.namespace() + ":");
        if (prefix.isEmpty() || start.startsWith("job-lock") && !start.matches("job-lock:[^:]+:")) {
            ShedLockRun.logger().log(Level.WARNING, "jobs lock the Redis key " + start
                    + "NAME, and ShedLock's Redis provider locks job-lock:default:NAME. While any node has that"
                    + " provider, both run each job: put prefix=job-lock:default: in the store's URL, and use no"
                    + " namespace. If none has it, end this warning with noOldProvider() on the provider's builder, or"
                    + " with leasehold.shedlock.no-old-provider=true in the Spring Boot starter.");
        }
    }
}

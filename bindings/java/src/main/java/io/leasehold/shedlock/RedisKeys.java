package io.leasehold.shedlock;

import io.leasehold.Leasehold;
import io.leasehold.Mistakes;
import io.leasehold.ShedLockRun;
import java.util.Map;
import java.util.Optional;

/** Refuses the URLs with which this provider would not exclude nodes that have ShedLock's Redis provider. */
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
            Mistakes.report("shedlock-keys", Mistakes.Moment.BEFORE, false, null, Map.of("prefix", start));
        }
    }
}

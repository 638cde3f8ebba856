package applications;

import io.leasehold.Lease;
import io.leasehold.LeaseLock;
import io.leasehold.Leasehold;
import io.leasehold.ReentrantLeaseLock;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import tools.jackson.databind.JsonNode;

/** A step that takes a lock with all its options. */
record Take(JsonNode step) {
    boolean hasDb() {
        return step.get("form").asString().equals("db");
    }

    /** Returns {@code null} if the step leaves the wait to Leasehold. */
    Duration waitLimit() {
        return step.get("wait").isNull() ? null : Duration.ofMillis(step.get("wait").asLong());
    }

    LeaseLock lockOf(Leasehold client) {
        List<String> names = step.get("names").valueStream().map(JsonNode::asString).toList();
        LeaseLock lock = switch (step.get("kind").asString()) {
            case "read" -> client.readLock(names.get(0));
            case "write" -> client.writeLock(names.get(0));
            case "semaphore" -> client.semaphore(names.get(0), 1);
            case "all" -> client.lockAll(names);
            default -> client.lock(names.get(0));
        };
        lock = lock.ttl(Duration.ofMillis(step.get("ttl").asLong()));
        return step.get("form").asString().equals("unrelated") ? lock.withoutDb() : lock;
    }

    Object runWithoutDb(Leasehold client, Callable<Object> body) throws Exception {
        LeaseLock lock = lockOf(client);
        Duration wait = waitLimit();
        if (step.get("reentrant").asBoolean()) {
            return runReentrant(lock.reentrant(), body);
        }
        if (!step.get("form").asString().equals("acquire")) {
            return wait == null ? lock.run(lease -> body.call()) : lock.run(wait, lease -> body.call());
        }
        Lease lease = wait == null ? lock.acquire() : lock.acquire(wait);
        try (lease) {
            return body.call();
        }
    }

    private Object runReentrant(ReentrantLeaseLock lock, Callable<Object> body) throws Exception {
        if (waitLimit() == null) {
            lock.lock();
        } else {
            lock.lockWithin(waitLimit());
        }
        try {
            return body.call();
        } finally {
            lock.unlock();
        }
    }
}

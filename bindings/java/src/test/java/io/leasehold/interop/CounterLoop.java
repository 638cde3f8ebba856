package io.leasehold.interop;

import io.leasehold.Lease;
import io.leasehold.LeaseLock;
import io.leasehold.Leasehold;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import org.redisson.Redisson;
import org.redisson.api.RFencedLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** The programs of a {@link CounterWorker} on the JVM. Their arguments are {@code COUNTER URL LOCK TTL_MS}. */
final class CounterLoop {
    private CounterLoop() {
    }

    static final class WithLeasehold {
        public static void main(String[] args) throws Exception {
            try (Leasehold client = Leasehold.connect(args[1])) {
                LeaseLock lock = client.lock(args[2]).ttl(Duration.ofMillis(Long.parseLong(args[3])));
                repeat(() -> {
                    try (Lease lease = lock.acquire()) {
                        increment(args[0], "java", lease.token());
                    }
                });
            }
        }
    }

    static final class WithRedisson {
        public static void main(String[] args) throws Exception {
            Config config = new Config().setLockWatchdogTimeout(Long.parseLong(args[3])).setNettyThreads(2);
            config.useSingleServer().setAddress(args[1]).setConnectionMinimumIdleSize(1);
            RedissonClient client = Redisson.create(config);
            try {
                // The first grant loads the watchdog's classes, which on a busy machine can outlast a short lease.
                RFencedLock warmUp = client.getFencedLock("warm-up:" + ProcessHandle.current().pid());
                warmUp.lock();
                warmUp.forceUnlock();

                RFencedLock lock = client.getFencedLock(args[2]);
                repeat(() -> {
                    increment(args[0], "redisson", lock.lockAndGetToken());
                    lock.unlock();
                });
            } finally {
                client.shutdown();
            }
        }
    }

    private interface Turn {
        void take() throws Exception;
    }

    private static void repeat(Turn turn) throws Exception {
        System.out.println("ready");
        while (!Files.exists(Path.of("stop"))) {
            if (!Files.exists(Path.of("pause"))) {
                turn.take();
            }
            Thread.sleep(10);
        }
    }

    private static void increment(String path, String worker, long token) throws Exception {
        CounterFile counter = new CounterFile(Path.of(path));
        long value = counter.read();
        if (Files.exists(Path.of("stall"))) {
            System.out.println("stalled");
            while (Files.exists(Path.of("stall"))) {
                Thread.sleep(5);
            }
        }
        Thread.sleep(5);
        counter.write(new CounterFile.Entry(worker, value + 1, token));
    }
}

package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.Leasehold;
import io.leasehold.shedlock.LeaseholdLockProvider;
import io.leasehold.support.RedisServer;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.logging.Handler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.redis.spring.RedisLockProvider;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.data.redis.connection.RedisConnectionFactory;

/** New nodes beside old ones that have ShedLock's own Redis provider. */
class ShedLockRedisTest extends WithContext {
    private static final Duration LONG = Duration.ofMinutes(10);

    private static Optional<SimpleLock> lock(LockProvider node, String name, Duration atLeast) {
        return node.lock(new LockConfiguration(Instant.now(), name, LONG, atLeast));
    }

    private static ApplicationContextRunner on(RedisServer redis) {
        return RedisTest.withRedis("host=127.0.0.1", "port=" + redis.port());
    }

    @Test
    void withTheGuidesPrefixTheyExcludeEachOther() throws Exception {
        String[] properties = GuideTest.blocks("docs/migrating/shedlock.md", "properties").get(0).split("\n");
        try (RedisServer redis = new RedisServer(directory); Warnings warnings = new Warnings()) {
            on(redis).withPropertyValues(properties).run(context -> {
                List<LockProvider> nodes = List.of(context.getBean(LockProvider.class),
                        new RedisLockProvider(context.getBean(RedisConnectionFactory.class)));
                for (int turn = 0; turn < 2; turn++) {
                    LockProvider first = nodes.get(turn);
                    LockProvider second = nodes.get(1 - turn);
                    for (Duration atLeast : List.of(Duration.ZERO, LONG)) {
                        String name = "Report.send " + turn + atLeast;
                        SimpleLock held = lock(first, name, atLeast).orElseThrow();
                        assertThat(lock(second, name, atLeast)).isEmpty();
                        held = held.extend(LONG, atLeast).orElseThrow();
                        assertThat(lock(second, name, atLeast)).isEmpty();
                        held.unlock();
                        Optional<SimpleLock> next = lock(second, name, atLeast);
                        assertThat(next.isPresent()).as(name).isEqualTo(atLeast.isZero());
                        next.ifPresent(SimpleLock::unlock);
                    }
                }
            });
            assertThat(warnings.take()).isEmpty();
        }
    }

    @Test
    void eachUrlWithWhichBothRunGivesAWarning() throws Exception {
        List<List<String>> setups = List.of(List.of("", ""), List.of("", "job-lock:default"),
                List.of("prefix=job-lock:", ""), List.of("prefix=job-lock:default", ""),
                List.of("prefix=job-lock:default:", "shop"), List.of("prefix=job-lock:", "default"));
        try (RedisServer redis = new RedisServer(directory); Warnings warnings = new Warnings()) {
            for (List<String> setup : setups) {
                on(redis).withPropertyValues("leasehold.options=" + setup.get(0), "leasehold.namespace=" + setup.get(1))
                        .run(context -> {
                            LockProvider old = new RedisLockProvider(context.getBean(RedisConnectionFactory.class));
                            SimpleLock held = lock(old, "report", Duration.ZERO).orElseThrow();
                            Optional<SimpleLock> too =
                                    lock(context.getBean(LockProvider.class), "report", Duration.ZERO);
                            assertThat(warnings.take().contains("both run")).as("%s", setup).isEqualTo(too.isPresent());
                            too.ifPresent(SimpleLock::unlock);
                            held.unlock();
                        });
            }
            try (Leasehold confirmed = Leasehold.connect(redis.url() + "?prefix=lock:")) {
                new LeaseholdLockProvider(confirmed);
                assertThat(warnings.take()).isEmpty();
            }
        }
    }

    @Test
    void aPropertySaysThatThereIsNoOldProvider() throws Exception {
        try (RedisServer redis = new RedisServer(directory); Warnings warnings = new Warnings()) {
            assertThat(failureOf(on(redis))).isEmpty();
            String property = "leasehold.shedlock.no-old-provider=true";
            assertThat(warnings.take()).contains(property);
            StoreTest.assertShares(on(redis).withPropertyValues(property), redis.url());
            assertThat(warnings.take()).isEmpty();
        }
    }

    /** What the provider logs. */
    private static final class Warnings extends Handler implements AutoCloseable {
        private final Logger logger = Logger.getLogger("io.leasehold.shedlock");
        private final StringBuilder text = new StringBuilder();

        Warnings() {
            logger.addHandler(this);
        }

        synchronized String take() {
            String taken = text.toString();
            text.setLength(0);
            return taken;
        }

        @Override
        public synchronized void publish(LogRecord record) {
            text.append(record.getMessage());
        }

        @Override
        public void flush() {
        }

        @Override
        public void close() {
            logger.removeHandler(this);
        }
    }
}

package io.leasehold.shedlock;

import static io.leasehold.shedlock.Configurations.HOUR;
import static io.leasehold.shedlock.Configurations.forAnHour;
import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.Leasehold;
import io.leasehold.support.Await;
import io.leasehold.support.Environment;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.Parameter;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.MethodSource;

/** A rolling move: an old node has ShedLock's JDBC provider, and a new one has ours with {@code layout=shedlock}. */
@ParameterizedClass
@MethodSource("io.leasehold.shedlock.JdbcDatabase#stores")
@Tag("full")
class JdbcContentionTest {
    private static final int RUNS = 25;

    @Parameter
    private String store;
    private final String name = Environment.newName();
    private JdbcDatabase database;
    private Leasehold client;
    private LockProvider oldNode;
    private LockProvider newNode;

    @BeforeEach
    void connect() {
        database = new JdbcDatabase(store);
        client = Leasehold.connect(database.url());
        oldNode = database.withDbTime();
        newNode = LeaseholdLockProvider.builder(client).jdbcNodesUseDbTime().build();
    }

    @AfterEach
    void disconnect() {
        client.close();
        database.close();
    }

    @Test
    void eachHonoursTheLockAndTheTimesOfTheOther() throws Exception {
        assertExcludes(oldNode, newNode, name + ":old");
        assertExcludes(newNode, oldNode, name + ":new");
    }

    @Test
    void noIncrementIsLostUnderContention() throws Exception {
        AtomicInteger counter = new AtomicInteger();
        List<Future<Void>> nodes = List.of(oldNode, newNode, newNode).stream()
                .map(node -> Await.<Void>inThread(() -> increment(node, counter))).toList();
        for (Future<Void> node : nodes) {
            Await.result(node);
        }
        assertThat(counter).hasValue(nodes.size() * RUNS);
    }

    private Void increment(LockProvider node, AtomicInteger counter) throws Exception {
        for (int run = 0; run < RUNS; run++) {
            SimpleLock lock = awaitLock(node, name);
            int seen = counter.get();
            Thread.sleep(5);
            counter.set(seen + 1);
            lock.unlock();
            Thread.sleep(5);
        }
        return null;
    }

    private static void assertExcludes(LockProvider first, LockProvider second, String name) throws Exception {
        SimpleLock lock = first.lock(forAnHour(name)).orElseThrow();
        assertThat(second.lock(forAnHour(name))).isEmpty();
        lock.unlock();
        awaitLock(second, name).unlock();

        awaitLock(first, name).extend(Duration.ofMillis(50), Duration.ZERO).orElseThrow();
        awaitLock(second, name).unlock();

        first.lock(Configurations.of(name + ":least", HOUR, HOUR)).orElseThrow().unlock();
        assertThat(second.lock(forAnHour(name + ":least"))).isEmpty();
    }

    /** Also covers a release that the column has rounded up to the next millisecond. */
    private static SimpleLock awaitLock(LockProvider node, String name) throws Exception {
        AtomicReference<Optional<SimpleLock>> lock = new AtomicReference<>();
        Await.until(() -> {
            lock.set(node.lock(forAnHour(name)));
            return lock.get().isPresent();
        });
        return lock.get().orElseThrow();
    }
}

package io.leasehold.interop;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.interop.CounterFile.Entry;
import io.leasehold.support.Child;
import io.leasehold.support.Environment;
import io.leasehold.support.RedisServer;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The binding and Go's redsync increment one counter under one lock. */
@Tag("full")
class RedsyncTest {
    private static final int HANDOFFS = 40;
    /** Longer than the 0.7 s after which Leasehold polls another client's lock again. */
    private static final Duration STALL = Duration.ofSeconds(1);

    private static Path program;

    @TempDir
    Path directory;

    /** The program is in the benchmark's module, which pins redsync. */
    @BeforeAll
    static void build(@TempDir Path output) throws Exception {
        program = output.resolve("counter");
        // Go finds its caches and settings through these. It treats an empty variable as unset.
        Map<String, String> variables = new HashMap<>();
        for (String name : List.of("HOME", "XDG_CONFIG_HOME")) {
            variables.put(name, System.getenv().getOrDefault(name, ""));
        }
        String source = Environment.root().resolve("testing/bench/peers/go/counter").toString();
        List<String> command = List.of("go", "build", "-C", source, "-buildvcs=false", "-o", program.toString());
        try (Child go = new Child(output, variables, command)) {
            go.succeed();
        }
    }

    @Test
    void sharesALockOnOneServer() throws Exception {
        try (RedisServer redis = new RedisServer(directory)) {
            contend(redis.url(), List.of(address(redis)));
        }
    }

    @Test
    void sharesALockOnRedlock() throws Exception {
        try (RedisServer first = new RedisServer(directory);
                RedisServer second = new RedisServer(directory);
                RedisServer third = new RedisServer(directory)) {
            List<String> addresses = Stream.of(first, second, third).map(RedsyncTest::address).toList();
            contend("redlock+redis://" + String.join(",", addresses) + "?restart_delay=0s", addresses);
        }
    }

    private void contend(String url, List<String> addresses) throws Exception {
        CounterFile counter = CounterFile.create(directory.resolve("counter"));
        String file = counter.path().toString();
        List<String> java = Child.jvmCommand(List.of(), CounterLoop.WithLeasehold.class, file, url, "demo", "30000");
        List<String> go = new ArrayList<>(List.of(program.toString(), file, "lock:demo"));
        go.addAll(addresses);
        List<CounterWorker> workers = List.of(
                new CounterWorker("java", directory, Map.of(), java),
                new CounterWorker("redsync", directory, Map.of(), go));

        try (CounterGroup group = new CounterGroup(counter, workers)) {
            group.start();
            // Neither side is paused here, so each must win its turns.
            group.await(() -> handoffs(counter.log()) >= HANDOFFS);
            for (CounterWorker holder : workers) {
                group.stall(holder, STALL);
                holder.endStall();
            }
            group.stop();

            counter.assertNoRepeatOrGap();
            assertThat(group.counts()).allSatisfy(
                    (worker, entries) -> assertThat(entries).as(worker).isGreaterThanOrEqualTo(HANDOFFS / 2));
            System.out.printf("%s: %d handoffs, entries %s%n", url, handoffs(counter.log()), group.counts());
        }
    }

    /** Counts how often the lock changed sides. */
    private static long handoffs(List<Entry> log) {
        return IntStream.range(1, log.size()).filter(i -> !log.get(i).worker().equals(log.get(i - 1).worker())).count();
    }

    private static String address(RedisServer server) {
        return "127.0.0.1:" + server.port();
    }
}

package io.leasehold.interop;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.interop.CounterFile.Entry;
import io.leasehold.support.Child;
import io.leasehold.support.Environment;
import io.leasehold.support.RedisServer;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Java, Python, the CLI and Redisson's {@code RFencedLock} increment one counter under one lock, and are killed. */
@Tag("full")
class SharedCounterTest {
    private static final String LOCK = "order:17";
    private static final String TTL_MS = "2000";
    /** On a busy machine, the run goes on until the rounds and kills are done. */
    private static final Duration RUN_TIME = Duration.ofSeconds(30);
    private static final int MINIMUM_ENTRIES = 50;
    private static final int ROUND_ENTRIES = 10;
    /** Decides the order and the delays of the kills. {@code -Dcounter.seed} sets another. */
    private static final long SEED = Long.getLong("counter.seed", 1);

    @TempDir
    Path directory;

    private record Kill(CounterWorker worker, boolean isHolding, Duration delay) {
    }

    @Test
    void fourClientsCountWithoutRepeatOrGap() throws Exception {
        CounterFile counter = CounterFile.create(directory.resolve("counter"));
        try (RedisServer redis = new RedisServer(directory);
                CounterGroup group = new CounterGroup(counter, workers(counter, redis))) {
            group.start();
            long start = System.nanoTime();

            // The minimum comes before the kills, so that it does not depend on how fast a JVM restarts.
            for (int round = 0; round < MINIMUM_ENTRIES / ROUND_ENTRIES; round++) {
                group.runRound(ROUND_ENTRIES);
            }
            Duration untilMinimum = since(start);
            counter.assertNoRepeatOrGap();

            List<Kill> kills = planKills(group.workers());
            for (Kill kill : kills) {
                killAndRestart(group, kill);
            }
            while (since(start).compareTo(RUN_TIME) < 0) {
                group.runRound(ROUND_ENTRIES);
            }
            System.out.printf("seed %d: %d kills in %d ms, %d entries each after %d ms, in total %s%n", SEED,
                    kills.size(), since(start).toMillis(), MINIMUM_ENTRIES, untilMinimum.toMillis(), group.counts());
            group.stop();

            counter.assertNoRepeatOrGap();
            assertTokensRise(counter.log());
            assertThat(group.counts()).hasSize(4).allSatisfy(
                    (worker, entries) -> assertThat(entries).as(worker).isGreaterThanOrEqualTo(MINIMUM_ENTRIES));
        }
    }

    /** Each worker is killed once between its read and its write, and once wherever it happens to be. */
    private static List<Kill> planKills(List<CounterWorker> workers) {
        Random random = new Random(SEED);
        List<Kill> kills = new ArrayList<>();
        for (CounterWorker worker : workers) {
            kills.add(new Kill(worker, true, Duration.ofMillis(random.nextInt(100, 500))));
            kills.add(new Kill(worker, false, Duration.ofMillis(random.nextInt(200))));
        }
        Collections.shuffle(kills, random);
        return kills;
    }

    /** Returns when all workers, including the new process, have held the lock again. */
    private static void killAndRestart(CounterGroup group, Kill kill) throws Exception {
        if (kill.isHolding()) {
            group.stall(kill.worker(), kill.delay());
        } else {
            Thread.sleep(kill.delay().toMillis());
        }
        kill.worker().kill();
        kill.worker().start();
        group.runRound(2);
    }

    private static void assertTokensRise(List<Entry> log) {
        for (int i = 1; i < log.size(); i++) {
            assertThat(log.get(i).token()).as("%s after %s", log.get(i), log.get(i - 1))
                    .isGreaterThan(log.get(i - 1).token());
        }
    }

    private static Duration since(long start) {
        return Duration.ofNanos(System.nanoTime() - start);
    }

    private List<CounterWorker> workers(CounterFile counter, RedisServer redis) throws IOException {
        String file = counter.path().toString();
        String url = redis.url() + "?layout=redisson-fenced";
        Path sources = Environment.root().resolve("bindings/java/src/test");
        String python = sources.resolve("python/counter_loop.py").toString();
        String shell = sources.resolve("sh/counter_loop.sh").toString();
        return List.of(
                new CounterWorker("java", directory, Map.of(),
                        Child.jvmCommand(List.of(), CounterLoop.WithLeasehold.class, file, url, LOCK, TTL_MS)),
                new CounterWorker("redisson", directory, Map.of(),
                        Child.jvmCommand(List.of(), CounterLoop.WithRedisson.class, file, redis.url(), LOCK, TTL_MS)),
                new CounterWorker("python", directory, Map.of("PYTHONPATH", assemblePythonPackage().toString()),
                        List.of("python3", python, file, url, LOCK, TTL_MS)),
                new CounterWorker("cli", directory, Map.of(),
                        List.of("sh", shell, Environment.executable().toString(), file, url, LOCK, TTL_MS)));
    }

    /** Copies the package's sources and Cargo's library into one directory, and returns its parent. */
    private Path assemblePythonPackage() throws IOException {
        Path sources = Environment.root().resolve("bindings/python/python");
        Path site = directory.resolve("site");
        try (Stream<Path> files = Files.walk(sources.resolve("leasehold"))) {
            for (Path source : files.filter(file -> file.toString().endsWith(".py")).toList()) {
                Path copy = site.resolve(sources.relativize(source));
                Files.createDirectories(copy.getParent());
                Files.copy(source, copy);
            }
        }
        Path library = Environment.executable().resolveSibling("libleasehold_python.so");
        Files.copy(library, site.resolve("leasehold/_native.abi3.so"));
        return site;
    }
}

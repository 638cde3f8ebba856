import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.lang.management.CompilationMXBean;
import java.lang.management.ManagementFactory;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import java.util.regex.Pattern;
import java.util.stream.LongStream;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * Benchmarks the asynchronous API of Redisson's lock, with a new name for each lock. The only argument is the
 * server's URL. See src/protocol.rs for the protocol.
 */
final class RedissonPeer {
    private static final int WARM_UP_TASKS = 256;
    /** The CPU time per lock keeps falling for about 60,000 locks. */
    private static final int MIN_WARM_UP_LOCKS = 100_000;
    private static final int MAX_WARM_UP_SECONDS = 40;
    /** The warm-up then ends when the JIT compiler works less than this in a second. */
    private static final int QUIET_MILLIS = 50;

    private final RedissonClient client;
    private final AtomicLong orders = new AtomicLong();

    private RedissonPeer(String url) {
        Config config = new Config();
        config.useSingleServer().setAddress(url);
        client = Redisson.create(config);
    }

    public static void main(String[] args) throws IOException {
        RedissonPeer peer = new RedissonPeer(args[0]);
        try (BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))) {
            peer.warmUp();
            System.out.println("ready");
            for (String line = input.readLine(); line != null && !line.isEmpty(); line = input.readLine()) {
                System.out.println(peer.runRound(field(line, "tasks"), field(line, "millis")));
            }
        } finally {
            peer.client.shutdown();
        }
    }

    private static long field(String json, String name) {
        var matches = Pattern.compile('"' + name + "\":(\\d+)").matcher(json).results();
        return Long.parseLong(matches.findFirst().orElseThrow().group(1));
    }

    private void warmUp() {
        CompilationMXBean compiler = ManagementFactory.getCompilationMXBean();
        int seconds = 0;
        long compiling;
        do {
            long before = compiler.getTotalCompilationTime();
            runRound(WARM_UP_TASKS, 900);
            runRound(1, 100);
            compiling = compiler.getTotalCompilationTime() - before;
            seconds++;
        } while ((orders.get() < MIN_WARM_UP_LOCKS || compiling >= QUIET_MILLIS) && seconds < MAX_WARM_UP_SECONDS);
        System.err.printf("Redisson warmed up with %d locks in %d s%n", orders.get(), seconds);
    }

    private String runRound(long taskCount, long millis) {
        long begun = System.nanoTime();
        List<Task> tasks = new ArrayList<>();
        for (long id = 1; id <= taskCount; id++) {
            tasks.add(new Task(id, begun + millis * 1_000_000));
        }
        tasks.forEach(Task::next);
        tasks.forEach(task -> task.done.join());
        long spent = System.nanoTime() - begun;
        long[] all = tasks.stream().flatMapToLong(task -> task.latencies.build()).sorted().toArray();
        return "{\"pairs\":" + all.length
                + ",\"spent_us\":" + spent / 1000
                + ",\"p50_us\":" + all[all.length / 2] / 1000
                + ",\"p99_us\":" + all[all.length * 99 / 100] / 1000 + "}";
    }

    /** Acquires and releases one lock after another, on Redisson's threads. */
    private final class Task {
        final LongStream.Builder latencies = LongStream.builder();
        final CompletableFuture<Void> done = new CompletableFuture<>();
        /** Identifies the holder, in place of a thread id. */
        private final long id;
        private final long until;

        Task(long id, long until) {
            this.id = id;
            this.until = until;
        }

        void next() {
            long since = System.nanoTime();
            if (since - until >= 0) {
                done.complete(null);
                return;
            }
            RLock lock = client.getLock("order:" + orders.incrementAndGet());
            lock.lockAsync(id).thenCompose(locked -> lock.unlockAsync(id)).thenRun(() -> {
                latencies.add(System.nanoTime() - since);
                next();
            }).exceptionally(error -> {
                done.completeExceptionally(error);
                return null;
            });
        }
    }
}

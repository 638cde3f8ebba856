import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.management.CompilationMXBean;
import java.lang.management.ManagementFactory;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.Lock;
import java.util.function.Function;
import java.util.function.LongFunction;
import java.util.regex.Pattern;
import java.util.stream.LongStream;

/** Warms up a Java subject and runs its rounds. See src/protocol.rs for the protocol. */
final class Peer {
    /** The warm-up begins no further round after this many seconds. */
    static final int MAX_WARM_UP_SECONDS = Integer.getInteger("warm.up");
    /** The JIT compiler is quiet when it works less than this in a second. */
    private static final int QUIET_MILLIS = 50;
    /** A restarted process must not repeat a name. */
    private static final String PREFIX = "order:" + ProcessHandle.current().pid() + ":";
    private static final AtomicLong ORDERS = new AtomicLong();
    static final ExecutorService THREADS = Executors.newCachedThreadPool();

    /** One caller of a library. */
    interface Caller {
        /** Takes one lock after another until {@code end}. The result has the nanoseconds that each took. */
        CompletableFuture<LongStream> lockUntil(long id, long end);
    }

    /** A blocking library. */
    interface Blocking {
        void acquireAndRelease(String name) throws Exception;
    }

    /** A library that runs jobs. */
    interface Firing {
        /** Runs a job whose work takes no time, and returns whether it ran. The key is new each time. */
        boolean fire(String job, String key) throws Exception;
    }

    private Peer() {
    }

    static String newName() {
        return PREFIX + ORDERS.incrementAndGet();
    }

    /** Gives each caller a thread. */
    static Caller onThreads(Blocking library) {
        return onThreadsById(id -> library);
    }

    private static Caller onThreadsById(LongFunction<Blocking> libraries) {
        return (id, end) -> CompletableFuture.supplyAsync(() -> {
            Blocking library = libraries.apply(id);
            LongStream.Builder latencies = LongStream.builder();
            do {
                long since = System.nanoTime();
                try {
                    library.acquireAndRelease(newName());
                } catch (Exception error) {
                    throw new IllegalStateException(error);
                }
                latencies.add(System.nanoTime() - since);
            } while (System.nanoTime() - end < 0);
            return latencies.build();
        }, THREADS);
    }

    /** Serves rounds of a {@link Lock}. Redisson's CPU time per lock keeps falling for about 60,000 locks. */
    static void serve(Function<String, Lock> locks) {
        serve(onThreads(name -> {
            Lock lock = locks.apply(name);
            lock.lock();
            lock.unlock();
        }), 64, 150_000);
    }

    /** Serves rounds in which each caller fires a job of its own, in the one of two ways that a round asks for. */
    static void serveFirings(Firing jobs, Firing provider, int warmUpFirings) {
        List<Caller> ways = List.of(firingOnThreads(jobs, "job:"), firingOnThreads(provider, "task:"));
        serveRounds(() -> warmUp(ways, 64, warmUpFirings),
                request -> ways.get(request.contains("\"providers\":true") ? 1 : 0));
    }

    private static Caller firingOnThreads(Firing library, String prefix) {
        return onThreadsById(id -> key -> {
            if (!library.fire(prefix + id, key)) {
                throw new IllegalStateException("a firing was skipped");
            }
        });
    }

    /** Warms up, runs a round for each line of input, and ends the process. */
    static void serve(Caller caller, int warmUpCallers, int warmUpLocks) {
        serveRounds(() -> warmUp(List.of(caller), warmUpCallers, warmUpLocks), request -> caller);
    }

    private static void serveRounds(Runnable warmUp, Function<String, Caller> callerOfRequest) {
        try (BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))) {
            warmUp.run();
            System.out.println("ready");
            for (String line = input.readLine(); line != null && !line.isEmpty(); line = input.readLine()) {
                System.out.println(runRound(callerOfRequest.apply(line), field(line, "tasks"), field(line, "millis")));
            }
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static int field(String json, String name) {
        return Integer.parseInt(match(json, '"' + name + "\":(\\d+)"));
    }

    /** Returns the first group of the pattern's first match. */
    static String match(String json, String pattern) {
        return Pattern.compile(pattern).matcher(json).results().findFirst().orElseThrow().group(1);
    }

    private static void warmUp(List<Caller> ways, int callers, int locks) {
        CompilationMXBean compiler = ManagementFactory.getCompilationMXBean();
        long begun = System.nanoTime();
        int turn = 0;
        long seconds;
        long compiling;
        do {
            Caller caller = ways.get(turn++ % ways.size());
            long before = compiler.getTotalCompilationTime();
            runRound(caller, callers, 850);
            runRound(caller, 1, 150);
            compiling = compiler.getTotalCompilationTime() - before;
            seconds = (System.nanoTime() - begun) / 1_000_000_000;
        } while ((ORDERS.get() < locks || compiling >= QUIET_MILLIS) && seconds < MAX_WARM_UP_SECONDS);
        System.err.printf("a JVM warmed up with %d locks in %d s%n", ORDERS.get(), seconds);
    }

    private static String runRound(Caller caller, int callers, long millis) {
        long begun = System.nanoTime();
        List<CompletableFuture<LongStream>> running = new ArrayList<>();
        for (long id = 1; id <= callers; id++) {
            running.add(caller.lockUntil(id, begun + millis * 1_000_000));
        }
        running.forEach(CompletableFuture::join);
        long spent = System.nanoTime() - begun;
        long[] all = running.stream().flatMapToLong(CompletableFuture::join).toArray();
        Arrays.sort(all);
        return "{\"pairs\":" + all.length
                + ",\"spent_us\":" + spent / 1000
                + ",\"p50_us\":" + all[all.length / 2] / 1000
                + ",\"p99_us\":" + all[all.length * 99 / 100] / 1000 + "}";
    }
}

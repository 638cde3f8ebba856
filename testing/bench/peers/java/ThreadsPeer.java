import io.leasehold.Leasehold;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.Lock;
import java.util.function.Function;
import java.util.regex.Pattern;
import java.util.stream.LongStream;
import org.redisson.Redisson;
import org.redisson.config.Config;

/**
 * Benchmarks a {@link Lock} of Leasehold or Redisson on blocking threads, with a new name for each lock. The arguments
 * are the library and the server's URL. See src/protocol.rs for the protocol.
 */
final class ThreadsPeer {
    private static final int WARM_UP_THREADS = 64;
    /** Redisson's CPU time per lock keeps falling for about 60,000 locks. */
    private static final int WARM_UP_LOCKS = 150_000;

    private final Function<String, Lock> locks;
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final AtomicLong orders = new AtomicLong();

    private ThreadsPeer(String library, String url) {
        if (library.equals("redisson")) {
            Config config = new Config();
            config.useSingleServer().setAddress(url);
            locks = Redisson.create(config)::getLock;
        } else {
            Leasehold client = Leasehold.connect(library.equals("leasehold") ? url : url + "?layout=redisson");
            locks = name -> client.lock(name).reentrant();
        }
    }

    public static void main(String[] args) throws Exception {
        ThreadsPeer peer = new ThreadsPeer(args[0], args[1]);
        while (peer.orders.get() < WARM_UP_LOCKS) {
            peer.runRound(WARM_UP_THREADS, 700);
            peer.runRound(1, 300);
        }
        System.out.println("ready");
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null && !line.isEmpty(); line = input.readLine()) {
            System.out.println(peer.runRound(number(line, "tasks"), number(line, "millis")));
        }
        System.exit(0);
    }

    private static int number(String json, String key) {
        return Integer.parseInt(
                Pattern.compile(key + "\":(\\d+)").matcher(json).results().findFirst().orElseThrow().group(1));
    }

    private String runRound(int threadCount, long millis) throws Exception {
        long begun = System.nanoTime();
        Callable<LongStream> task = () -> lockUntil(begun + millis * 1_000_000);
        LongStream.Builder latencies = LongStream.builder();
        var finished = threads.invokeAll(Collections.nCopies(threadCount, task));
        long spent = System.nanoTime() - begun;
        for (Future<LongStream> result : finished) {
            result.get().forEach(latencies);
        }
        long[] micros = latencies.build().map(nanos -> nanos / 1000).sorted().toArray();
        return "{\"pairs\":%d,\"spent_us\":%d,\"p50_us\":%d,\"p99_us\":%d}"
                .formatted(micros.length, spent / 1000, micros[micros.length / 2], micros[micros.length * 99 / 100]);
    }

    private LongStream lockUntil(long end) {
        LongStream.Builder latencies = LongStream.builder();
        do {
            long since = System.nanoTime();
            Lock lock = locks.apply("order:" + orders.incrementAndGet());
            lock.lock();
            lock.unlock();
            latencies.add(System.nanoTime() - since);
        } while (System.nanoTime() - end < 0);
        return latencies.build();
    }
}

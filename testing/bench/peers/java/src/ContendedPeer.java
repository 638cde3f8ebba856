import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.IntSummaryStatistics;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReferenceArray;
import java.util.concurrent.locks.Lock;
import java.util.function.Function;
import java.util.stream.LongStream;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.redisson.Redisson;
import org.redisson.api.RFencedLock;
import org.redisson.api.RedissonClient;

/**
 * Benchmarks contenders for one lock, as src/round.rs does. Each has a thread, a client and connections of its own, but
 * they share a JVM. The arguments are {@code redisson}, {@code redisson-fenced}, {@code redisson-fair} or
 * {@code curator}, and a store URL.
 */
final class ContendedPeer {
    private static final int WARM_UP_SECONDS = Math.min(10, Peer.MAX_WARM_UP_SECONDS);
    /** The warm-up uses several locks, so that it runs the code for waiting more often. */
    private static final int WARM_UP_NAMES = 4;

    /** One client of a library. */
    interface Client {
        /** Waits for the lock, and returns what releases it. */
        Held acquire(String name) throws Exception;
    }

    interface Held {
        void release() throws Exception;
    }

    private final long end;
    private final int holdMillis;
    /** The last holder of each lock. */
    private final AtomicReferenceArray<Client> holders;
    private final AtomicInteger changes = new AtomicInteger();
    /** The microseconds of each acquire. */
    private final Queue<Long> waits = new ConcurrentLinkedQueue<>();

    private ContendedPeer(int names, int millis, int holdMillis) {
        this.end = System.nanoTime() + millis * 1_000_000L;
        this.holdMillis = holdMillis;
        this.holders = new AtomicReferenceArray<>(names);
    }

    public static void main(String[] args) {
        serve(() -> connect(args[0], args[1]));
    }

    /** Answers each line of input, and ends the process. */
    static void serve(Callable<Client> connect) {
        try (BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))) {
            System.out.println("ready");
            List<Client> clients = new ArrayList<>();
            for (String line = input.readLine(); line != null && !line.isEmpty(); line = input.readLine()) {
                if (line.contains("\"keep\":true")) {
                    if (clients.isEmpty()) {
                        clients.add(connect.call());
                    }
                    clients.getFirst().acquire(Peer.match(line, "\"name\":\"([^\"]+)"));
                    System.out.println("{}");
                    continue;
                }
                if (clients.isEmpty()) {
                    while (clients.size() < Peer.field(line, "tasks")) {
                        clients.add(connect.call());
                    }
                    runRound(clients, WARM_UP_NAMES, WARM_UP_SECONDS * 1000, 0);
                }
                System.out.println(runRound(clients, 1, Peer.field(line, "millis"), Peer.field(line, "hold_ms")));
            }
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    private static Client connect(String library, String url) throws InterruptedException {
        if (library.equals("curator")) {
            CuratorFramework curator = CuratorPeer.connect(url);
            return name -> {
                InterProcessMutex mutex = new InterProcessMutex(curator, "/curator/" + name);
                mutex.acquire();
                return mutex::release;
            };
        }
        RedissonClient redisson = Redisson.create(RedissonPeer.configure(url));
        if (library.equals("redisson-fenced")) {
            return name -> {
                RFencedLock lock = redisson.getFencedLock("fenced:" + name);
                lock.lockAndGetToken();
                return lock::unlock;
            };
        }
        if (library.equals("redisson-fair")) {
            return clientOf(name -> redisson.getFairLock("fair:" + name));
        }
        return clientOf(name -> redisson.getLock("redisson:" + name));
    }

    static Client clientOf(Function<String, Lock> locks) {
        return name -> {
            Lock lock = locks.apply(name);
            lock.lock();
            return lock::unlock;
        };
    }

    private static String runRound(List<Client> clients, int names, int millis, int holdMillis) throws Exception {
        ContendedPeer round = new ContendedPeer(names, millis, holdMillis);
        List<Future<long[]>> running = new ArrayList<>();
        for (Client client : clients) {
            int lock = running.size() % names;
            running.add(Peer.THREADS.submit(() -> round.contend(client, lock)));
        }
        List<long[]> latencies = new ArrayList<>();
        for (Future<long[]> contender : running) {
            latencies.add(contender.get());
        }
        IntSummaryStatistics counts = latencies.stream().mapToInt(own -> own.length).summaryStatistics();
        long[] all = latencies.stream().flatMapToLong(Arrays::stream).sorted().toArray();
        return "{\"pairs\":" + all.length
                + ",\"least\":" + counts.getMin()
                + ",\"most\":" + counts.getMax()
                + ",\"changes\":" + round.changes.get()
                + ",\"spent_us\":" + millis * 1000L
                + ",\"waits_us\":" + round.waits
                + ",\"p50_us\":" + percentileMicros(all, 50)
                + ",\"p99_us\":" + percentileMicros(all, 99) + "}";
    }

    private static long percentileMicros(long[] sorted, int share) {
        return sorted.length == 0 ? 0 : sorted[sorted.length * share / 100] / 1000;
    }

    /** Takes the lock until the round ends. Returns the nanoseconds of each turn that ended in time. */
    private long[] contend(Client client, int lock) throws Exception {
        LongStream.Builder latencies = LongStream.builder();
        while (true) {
            long since = System.nanoTime();
            Held held = client.acquire("wanted-" + lock);
            waits.add((System.nanoTime() - since) / 1000);
            boolean changed = holders.getAndSet(lock, client) != client;
            Thread.sleep(holdMillis);
            held.release();
            long now = System.nanoTime();
            if (now - end > 0) {
                return latencies.build().toArray();
            }
            if (changed) {
                changes.incrementAndGet();
            }
            latencies.add(now - since);
        }
    }
}

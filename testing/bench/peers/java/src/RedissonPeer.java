import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.stream.LongStream;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * Benchmarks Redisson's lock. The arguments are {@code async}, {@code fenced} or {@code threads}, and one of
 * {@code redis://SERVER}, {@code redis://PRIMARY,REPLICA} and {@code redis+cluster://NODE,...}.
 */
final class RedissonPeer {
    private final Function<String, RLock> locks;
    private final LongStream.Builder latencies = LongStream.builder();
    private final CompletableFuture<LongStream> done = new CompletableFuture<>();
    /** Identifies the holder, in place of a thread id. */
    private final long id;
    private final long end;

    private RedissonPeer(Function<String, RLock> locks, long id, long end) {
        this.locks = locks;
        this.id = id;
        this.end = end;
    }

    public static void main(String[] args) {
        RedissonClient client = Redisson.create(configure(args[1]));
        if (args[0].equals("threads")) {
            Peer.serve(client::getLock);
        } else {
            Function<String, RLock> locks = args[0].equals("fenced") ? client::getFencedLock : client::getLock;
            Peer.serve((id, end) -> new RedissonPeer(locks, id, end).next(), 256, 100_000);
        }
    }

    static Config configure(String url) {
        String[] hosts = url.split("://")[1].split(",");
        String[] nodes = Arrays.stream(hosts).map(host -> "redis://" + host).toArray(String[]::new);
        Config config = new Config();
        if (url.startsWith("redis+cluster:")) {
            config.useClusterServers().addNodeAddress(nodes);
        } else if (nodes.length > 1) {
            // With useSingleServer(), Redisson would not wait for the replica.
            config.useMasterSlaveServers().setMasterAddress(nodes[0]).addSlaveAddress(nodes[1]);
        } else {
            config.useSingleServer().setAddress(nodes[0]);
        }
        return config;
    }

    /** Acquires and releases one lock after another, on Redisson's threads. */
    private CompletableFuture<LongStream> next() {
        long since = System.nanoTime();
        RLock lock = locks.apply(Peer.newName());
        lock.lockAsync(id).thenCompose(locked -> lock.unlockAsync(id)).thenRun(() -> {
            long now = System.nanoTime();
            latencies.add(now - since);
            if (now - end < 0) {
                next();
            } else {
                done.complete(latencies.build());
            }
        }).exceptionally(error -> {
            done.completeExceptionally(error);
            return null;
        });
        return done;
    }
}

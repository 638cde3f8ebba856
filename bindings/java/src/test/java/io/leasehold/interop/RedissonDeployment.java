package io.leasehold.interop;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.Leasehold;
import io.leasehold.support.Await;
import io.leasehold.support.Ports;
import io.leasehold.support.RedisServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.redisson.config.ShardedSubscriptionMode;

/** One Redis server or a cluster, with a Redisson client and a Leasehold client for each layout. */
record RedissonDeployment(
        String label, List<RedisServer> servers, RedissonClient redisson, Leasehold plain, Leasehold fenced) {
    /** Redisson renews after a third of this. */
    private static final long WATCHDOG_MILLIS = 6000;
    private static final List<String> SLOT_RANGES = List.of("0 5000", "5001 11000", "11001 16383");

    static RedissonDeployment single(RedisServer server) {
        Config config = config();
        config.useSingleServer().setAddress(server.url()).setConnectionMinimumIdleSize(1);
        return connect("one server", List.of(server), config, server.url());
    }

    static RedissonDeployment cluster(List<RedisServer> nodes, ShardedSubscriptionMode mode) {
        Config config = config();
        String seed = nodes.get(0).url();
        config.useClusterServers().addNodeAddress(seed).setShardedSubscriptionMode(mode)
                .setMasterConnectionMinimumIdleSize(1).setSlaveConnectionMinimumIdleSize(1);
        return connect("cluster, shard channels " + mode, nodes, config, seed.replace("redis:", "redis+cluster:"));
    }

    /** Starts a cluster of three primaries. Adds each to {@code nodes}, so that the caller stops it after a failure. */
    static void startCluster(Path directory, List<RedisServer> nodes) throws Exception {
        for (String slots : SLOT_RANGES) {
            String busPort = String.valueOf(Ports.reserve());
            RedisServer node = new RedisServer(directory, "--cluster-enabled", "yes", "--cluster-port", busPort);
            nodes.add(node);
            assertThat(send(node, "CLUSTER ADDSLOTSRANGE " + slots)).startsWith("+OK");
            for (RedisServer other : nodes.subList(0, nodes.size() - 1)) {
                assertThat(send(other, "CLUSTER MEET 127.0.0.1 " + node.port() + " " + busPort)).startsWith("+OK");
            }
        }
        for (RedisServer node : nodes) {
            Await.until(() -> send(node, "CLUSTER INFO").contains("cluster_state:ok"));
        }
    }

    private static Config config() {
        return new Config().setLockWatchdogTimeout(WATCHDOG_MILLIS).setThreads(2).setNettyThreads(2);
    }

    private static RedissonDeployment connect(String label, List<RedisServer> servers, Config config, String url) {
        String prefix = url + "?timeout=30s&layout=";
        return new RedissonDeployment(label, servers, Redisson.create(config),
                Leasehold.connect(prefix + "redisson"), Leasehold.connect(prefix + "redisson-fenced"));
    }

    /** Sends an inline command, and returns the lines of the raw reply. */
    private static List<String> send(RedisServer server, String command) throws IOException {
        try (Socket socket = new Socket(InetAddress.getLoopbackAddress(), server.port())) {
            socket.getOutputStream().write((command + "\r\nQUIT\r\n").getBytes(UTF_8));
            return new String(socket.getInputStream().readAllBytes(), UTF_8).lines().toList();
        }
    }

    /** Sends a command that returns a number. Servers that lack its key reply with an error instead. */
    long number(String command) throws IOException {
        for (RedisServer server : servers) {
            String reply = send(server, command).get(0);
            if (reply.startsWith(":")) {
                return Long.parseLong(reply.substring(1));
            }
        }
        throw new AssertionError("no server replied with a number to " + command);
    }

    /** The subscribed channels whose names contain this lock name, each with its kind. */
    List<String> channels(String name) throws IOException {
        List<String> channels = new ArrayList<>();
        for (RedisServer server : servers) {
            for (String kind : List.of("CHANNELS", "SHARDCHANNELS")) {
                send(server, "PUBSUB " + kind).stream()
                        .filter(line -> line.contains(name))
                        .forEach(channel -> channels.add(kind + " " + channel));
            }
        }
        return channels;
    }

    void disconnect() {
        plain.close();
        fenced.close();
        redisson.shutdown();
    }

    @Override
    public String toString() {
        return label;
    }
}

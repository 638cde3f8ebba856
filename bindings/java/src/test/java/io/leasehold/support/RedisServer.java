package io.leasehold.support;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** A Redis server of one test, on loopback. */
public final class RedisServer implements AutoCloseable {
    private final int port = Ports.reserve();
    private final Child child;

    /** Starts a server in a new directory below {@code parent}, with more arguments. */
    public RedisServer(Path parent, String... arguments) throws Exception {
        List<String> command = new ArrayList<>(
                List.of("redis-server", "--bind", "127.0.0.1", "--port", String.valueOf(port), "--save", ""));
        command.addAll(List.of(arguments));
        child = new Child(Files.createTempDirectory(parent, "redis"), Map.of(), command);
        child.awaitOutput("Ready to accept connections");
        assertThat(child.process().isAlive()).isTrue();
    }

    public int port() {
        return port;
    }

    public String url() {
        return "redis://127.0.0.1:" + port;
    }

    /** Sends commands on one connection. Each must succeed with a reply of one line. */
    public void send(String... commands) throws IOException {
        try (Socket socket = new Socket(InetAddress.getLoopbackAddress(), port)) {
            BufferedReader replies = new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8));
            for (String command : commands) {
                socket.getOutputStream().write((command + "\r\n").getBytes(UTF_8));
                assertThat(replies.readLine()).doesNotStartWith("-");
            }
        }
    }

    /** Sends a signal, such as {@code STOP} or {@code CONT}. */
    public void signal(String name) throws Exception {
        String command = "kill -" + name + " " + child.process().pid();
        assertThat(new ProcessBuilder("sh", "-c", command).start().waitFor()).isZero();
    }

    /** Kills the server. */
    public void kill() {
        child.close();
    }

    @Override
    public void close() {
        kill();
    }
}

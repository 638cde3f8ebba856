package io.leasehold.support;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/** Loopback ports that no other test gets, neither before their server starts nor after it is killed. */
public final class Ports {
    /** The garbage collector would close a socket that nothing refers to. */
    private static final List<Socket> PLACEHOLDERS = new CopyOnWriteArrayList<>();

    private Ports() {
    }

    /** Reserves a port until the JVM exits. It refuses connections until a server with SO_REUSEADDR listens on it. */
    public static int reserve() throws IOException {
        Socket placeholder = new Socket();
        PLACEHOLDERS.add(placeholder);
        placeholder.setReuseAddress(true);
        placeholder.bind(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0));
        return placeholder.getLocalPort();
    }
}

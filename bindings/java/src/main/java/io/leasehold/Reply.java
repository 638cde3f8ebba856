package io.leasehold;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.function.Function;

/** Reads the result of a native function. {@code message.rs} describes the format. */
final class Reply {
    private static final byte FAILED = 1;
    private static final byte PENDING = 2;

    private final ByteBuffer bytes;
    private final byte status;
    private final ClientSettings client;

    Reply(byte[] reply) {
        this(reply, ClientSettings.NONE);
    }

    Reply(byte[] reply, ClientSettings client) {
        this.client = client;
        bytes = ByteBuffer.wrap(reply);
        status = bytes.get();
    }

    boolean isPending() {
        return status == PENDING;
    }

    boolean isFailure() {
        return status == FAILED;
    }

    Reply orThrow() {
        if (isFailure()) {
            throw Errors.read(this);
        }
        return this;
    }

    long number() {
        return bytes.getLong();
    }

    /** Returns the next number, and leaves it to be read. */
    long peekNumber() {
        return bytes.getLong(bytes.position());
    }

    boolean flag() {
        return number() != 0;
    }

    /** Reads a duration, or {@code null} if there is none. */
    Duration duration() {
        long nanos = number();
        return nanos < 0 ? null : Duration.ofNanos(nanos);
    }

    String text() {
        byte[] text = new byte[Math.toIntExact(number())];
        bytes.get(text);
        return new String(text, StandardCharsets.UTF_8);
    }

    /** Returns the namespace of the client that has made the call. */
    Namespace namespace() {
        return client.namespace();
    }

    boolean isStrict() {
        return client.isStrict();
    }

    <T> List<T> list(Function<Reply, T> read) {
        List<T> items = new ArrayList<>();
        for (long left = number(); left > 0; left--) {
            items.add(read.apply(this));
        }
        return Collections.unmodifiableList(items);
    }
}

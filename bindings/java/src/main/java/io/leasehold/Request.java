package io.leasehold;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.Objects;

/** Writes the arguments of a native function. {@code message.rs} describes the format. */
final class Request {
    private static final long ABSENT = -1;
    /** The engine's longest duration. A longer one, such as {@code ChronoUnit.FOREVER}, means the same. */
    private static final Duration MAX_DURATION = Duration.ofDays(100 * 365);
    private static final byte[] EMPTY = {};

    private byte[] bytes = EMPTY;
    private int length;

    /** Checks a duration that a caller gave. */
    static Duration checked(Duration duration) {
        if (Objects.requireNonNull(duration, "duration").isNegative()) {
            throw new IllegalArgumentException("a duration must not be negative: " + duration);
        }
        return duration.compareTo(MAX_DURATION) > 0 ? MAX_DURATION : duration;
    }

    Request number(long number) {
        append(Long.BYTES).putLong(number);
        return this;
    }

    Request flag(boolean flag) {
        return number(flag ? 1 : 0);
    }

    /** Writes a duration, which may be {@code null}. */
    Request duration(Duration duration) {
        return number(duration == null ? ABSENT : checked(duration).toNanos());
    }

    /** Writes text, which may be {@code null}. */
    Request text(String text) {
        if (text == null) {
            return number(ABSENT);
        }
        requireUnicode(text);
        byte[] encoded = text.getBytes(StandardCharsets.UTF_8);
        number(encoded.length).append(encoded.length).put(encoded);
        return this;
    }

    byte[] bytes() {
        return bytes;
    }

    /** Rejects half of a surrogate pair. It would be encoded as a question mark, so two names could be one lock. */
    private static void requireUnicode(String text) {
        int index = 0;
        while (index < text.length()) {
            int codePoint = text.codePointAt(index);
            if (codePoint >= Character.MIN_SURROGATE && codePoint <= Character.MAX_SURROGATE) {
                throw new IllegalArgumentException("text has an unpaired surrogate at index " + index);
            }
            index += Character.charCount(codePoint);
        }
    }

    private ByteBuffer append(int more) {
        if (bytes.length - length < more) {
            bytes = Arrays.copyOf(bytes, Math.addExact(length + 128, more));
        }
        length += more;
        return ByteBuffer.wrap(bytes, length - more, more);
    }
}

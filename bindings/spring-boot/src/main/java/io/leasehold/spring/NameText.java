package io.leasehold.spring;

import java.nio.file.Path;
import java.util.Optional;
import org.springframework.util.ClassUtils;

/** Turns a value into a part of a lock's name, and refuses one that would name another lock than was meant. */
final class NameText {
    private static final ClassValue<Boolean> HAS_TEXT = new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
            return ClassUtils.getMethod(type, "toString").getDeclaringClass() != Object.class;
        }
    };

    private NameText() {
    }

    static String of(Object value) {
        if (value == null) {
            throw new IllegalArgumentException(
                    "a part of the lock's name or of the key is null. Refuse a request that lacks it.");
        }
        String type = value.getClass().getTypeName();
        if (value.getClass().isArray() || value instanceof Iterable && !(value instanceof Path)) {
            throw new IllegalArgumentException("a " + type + " cannot be part of a lock's name, because that would not"
                    + " lock its elements. Use the attribute each of @Locked, or Leasehold.lockAll.");
        }
        if (value instanceof Optional) {
            throw new IllegalArgumentException("an Optional cannot be part of a lock's name. Call get() or orElse().");
        }
        if (!HAS_TEXT.get(value.getClass())) {
            throw new IllegalArgumentException("a " + type + " cannot be part of a lock's name: it has no toString(),"
                    + " so each instance would get a lock of its own. Use its id.");
        }
        return value.toString();
    }
}

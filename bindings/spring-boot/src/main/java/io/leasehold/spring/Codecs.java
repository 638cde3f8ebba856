package io.leasehold.spring;

import io.leasehold.JsonCodec;
import java.lang.reflect.Type;
import java.util.function.Function;
import java.util.function.Supplier;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.util.ClassUtils;
import org.springframework.util.function.SingletonSupplier;

/** Converts the results of {@link Idempotent} methods with the application's Jackson, of either major version. */
final class Codecs {
    private static final boolean HAS_JACKSON_3 = isPresent("tools.jackson.databind.json.JsonMapper");
    private static final boolean HAS_JACKSON_2 = isPresent("com.fasterxml.jackson.databind.ObjectMapper");

    private final Supplier<Function<Type, JsonCodec<Object>>> codecs;

    Codecs(BeanFactory beans) {
        codecs = SingletonSupplier.of(() -> {
            boolean uses2 = !HAS_JACKSON_3 || HAS_JACKSON_2 && Jackson2.hasBean(beans) && !Jackson3.hasBean(beans);
            return uses2 ? Jackson2.codecs(beans) : Jackson3.codecs(beans);
        });
    }

    /** Returns whether a result needs no codec. */
    static boolean isText(Type result) {
        return result == String.class || result == void.class || result == Void.class;
    }

    static void check(Type result) {
        if (!isText(result) && !HAS_JACKSON_3 && !HAS_JACKSON_2) {
            throw new IllegalArgumentException("a " + result.getTypeName() + " cannot be stored without Jackson."
                    + " Add spring-boot-starter-json, or return a String.");
        }
    }

    JsonCodec<Object> of(Type result) {
        return codecs.get().apply(result);
    }

    private static boolean isPresent(String name) {
        return ClassUtils.isPresent(name, Codecs.class.getClassLoader());
    }
}

package io.leasehold;

import java.math.BigDecimal;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Notices a result that its codec changes, so that the first caller does not go on with a damaged copy. */
final class RoundTrip {
    private static final Pattern TOKEN = Pattern.compile("\"(?:[^\"\\\\]++|\\\\.)*+\"|[^\\s\",:\\[\\]{}]++");
    /** A codec chooses the class of these, such as an {@code ArrayList} for any list. */
    private static final List<Class<?>> CONVERTED = List.of(Collection.class, Map.class, Number.class);
    private static final Set<String> ENTITIES = Set.of(
            "jakarta.persistence.Entity", "javax.persistence.Entity",
            "org.springframework.data.mongodb.core.mapping.Document",
            "org.springframework.data.relational.core.mapping.Table");

    private RoundTrip() {
    }

    /** Returns how the decoded value differs from the original, if it does. */
    static <T> Optional<String> change(JsonCodec<T> codec, T value, String json, T decoded) {
        if (value == null || value == decoded) {
            return Optional.empty();
        }
        if (decoded == null || !isSameKind(value, decoded)) {
            return Optional.of("comes back as " + (decoded == null ? "null" : "a " + decoded.getClass().getName()));
        }
        if (hasEntity(value)) {
            return Optional.of("comes back without the ignored fields of its entity, which saving it would erase");
        }
        if (!hasSameJson(codec, decoded, json)) {
            return Optional.of("comes back with other JSON, as after a read-only property");
        }
        return Optional.empty();
    }

    private static boolean isSameKind(Object value, Object decoded) {
        return value.getClass() == decoded.getClass()
                || CONVERTED.stream().anyMatch(kind -> kind.isInstance(value) && kind.isInstance(decoded));
    }

    /** An ignored field leaves no trace in the JSON. */
    private static boolean hasEntity(Object value) {
        if (value instanceof Optional<?> optional) {
            return hasEntity(optional.orElse(null));
        }
        if (value instanceof Map<?, ?> map) {
            return hasEntity(map.values());
        }
        if (value instanceof Collection<?> elements) {
            return elements.stream().anyMatch(RoundTrip::hasEntity);
        }
        return value != null && Arrays.stream(value.getClass().getAnnotations())
                .anyMatch(annotation -> ENTITIES.contains(annotation.annotationType().getName()));
    }

    private static <T> boolean hasSameJson(JsonCodec<T> codec, T decoded, String json) {
        try {
            String again = codec.toJson(decoded);
            return json.equals(again) || tokens(json).toList().equals(tokens(again).toList());
        } catch (Exception incomplete) {
            return false;
        }
    }

    /** Ignores the order, which a set does not keep, and how a number is written. */
    private static Stream<String> tokens(String json) {
        return TOKEN.matcher(json).results().map(MatchResult::group).map(token ->
                token.matches("-?\\d.*") ? new BigDecimal(token).stripTrailingZeros().toString() : token).sorted();
    }
}

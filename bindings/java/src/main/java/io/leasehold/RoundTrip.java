package io.leasehold;

import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.time.temporal.Temporal;
import java.util.Arrays;
import java.util.Calendar;
import java.util.Collection;
import java.util.Date;
import java.util.IdentityHashMap;
import java.util.Iterator;
import java.util.LinkedList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Compares a result with its decoded copy, so that no repeat gets a copy that has lost its class or its data. */
final class RoundTrip {
    private static final Pattern TOKEN = Pattern.compile("\"(?:[^\"\\\\]++|\\\\.)*+\"|[^\\s\",:\\[\\]{}]++");
    /** A codec chooses the class of these, such as an {@code ArrayList} for any list. */
    private static final List<Class<?>> CONVERTED = List.of(Collection.class, Map.class, Number.class);
    /** The nodes of a JSON library have no data but their JSON. */
    private static final Pattern JSON_NODE = Pattern.compile(
            "(com\\.fasterxml\\.jackson|tools\\.jackson|com\\.google\\.gson|org\\.json)\\..*");
    /** The {@code equals} of an entity usually compares only its id. */
    private static final Set<String> ENTITIES = Set.of(
            "jakarta.persistence.Entity", "javax.persistence.Entity",
            "org.springframework.data.mongodb.core.mapping.Document",
            "org.springframework.data.relational.core.mapping.Table");

    /** The objects that are being compared or were found to be kept, with their copies. This ends a cycle. */
    private final Map<Object, Object> visited = new IdentityHashMap<>();

    private RoundTrip() {
    }

    /** Returns how the decoded value differs from the original, if it does. The text quotes no data. */
    static <T> Optional<String> change(JsonCodec<T> codec, T value, String json, T decoded)
            throws IllegalAccessException {
        if (value == null || value == decoded) {
            return Optional.empty();
        }
        if (decoded == null || !isSameKind(value, decoded)) {
            return Optional.of("it comes back as " + (decoded == null ? "null" : "a " + decoded.getClass().getName()));
        }
        if (!hasSameJson(codec, decoded, json)) {
            return Optional.of("it comes back with other JSON, as after a read-only property");
        }
        if (!new RoundTrip().isKept(value, decoded)) {
            return Optional.of("its JSON drops or masks a field, or an object in it comes back with another class");
        }
        return Optional.empty();
    }

    private static boolean isSameKind(Object value, Object decoded) {
        return value.getClass() == decoded.getClass() || isJsonNode(value) && isJsonNode(decoded)
                || CONVERTED.stream().anyMatch(kind -> kind.isInstance(value) && kind.isInstance(decoded));
    }

    private boolean isKept(Object value, Object copy) throws IllegalAccessException {
        if (value == null || value == copy) {
            return true;
        }
        Collection<?> elements = elementsOf(value);
        if (copy == null) {
            return elements != null && elements.isEmpty();
        }
        // In a map, bytes come back as their Base64.
        if (isJsonNode(value) || value instanceof byte[] && copy instanceof String) {
            return true;
        }
        if (elements != null) {
            return areKept(elements, copy);
        }
        if (value instanceof Enum || isOfJdk(value.getClass())) {
            return isScalarKept(value, copy);
        }
        if (value.getClass() != copy.getClass()) {
            return false;
        }
        if (visited.put(value, copy) == copy || hasValueEquality(value.getClass()) && value.equals(copy)) {
            return true;
        }
        boolean isKept = areFieldsKept(value, copy);
        if (!isKept) {
            visited.remove(value);
        }
        return isKept;
    }

    /** Ignores the order, which a set does not keep. The usual case is that the first candidate matches. */
    private boolean areKept(Collection<?> elements, Object copy) throws IllegalAccessException {
        Collection<?> copies = elementsOf(copy);
        if (copies == null) {
            // An `Optional` of unknown type comes back as its content.
            copies = List.of(copy);
        }
        List<Object> unmatched = new LinkedList<>(copies);
        for (Object element : elements) {
            if (element != null && !removeCopy(element, unmatched) && !isKept(element, null)) {
                return false;
            }
        }
        return true;
    }

    private boolean removeCopy(Object element, List<Object> candidates) throws IllegalAccessException {
        for (Iterator<Object> each = candidates.iterator(); each.hasNext();) {
            if (isKept(element, each.next())) {
                each.remove();
                return true;
            }
        }
        return false;
    }

    /** A transient field is no data, nor is one that a compiler has added, as for Kotlin's {@code lazy}. */
    private boolean areFieldsKept(Object value, Object copy) throws IllegalAccessException {
        for (Class<?> type = value.getClass(); !isOfJdk(type); type = type.getSuperclass()) {
            for (Field field : type.getDeclaredFields()) {
                boolean isData = (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0
                        && !field.getName().contains("$");
                if (isData && field.trySetAccessible() && !isKept(field.get(value), field.get(copy))) {
                    return false;
                }
            }
        }
        return true;
    }

    /** A codec chooses the zone and the precision of a time. In a map, an id or an enum comes back as its text. */
    private static boolean isScalarKept(Object value, Object copy) {
        if (value instanceof Temporal || value instanceof Date || value instanceof Calendar) {
            return true;
        }
        if (value instanceof Number && copy instanceof Number) {
            return normalize(value.toString()).equals(normalize(copy.toString()));
        }
        if (value.getClass() != copy.getClass() && !(value instanceof CharSequence)) {
            return copy instanceof String || copy instanceof Number;
        }
        return value.equals(copy) || value.toString().equals(copy.toString());
    }

    /** Returns what a container has, or {@code null} for any other value. The JSON shows the keys of a map. */
    private static Collection<?> elementsOf(Object value) {
        if (value instanceof Optional<?> optional) {
            return optional.stream().toList();
        }
        if (value instanceof Map<?, ?> map) {
            return map.values();
        }
        if (value.getClass().isArray()) {
            return IntStream.range(0, Array.getLength(value)).mapToObj(index -> Array.get(value, index)).toList();
        }
        return value instanceof Collection<?> collection ? collection : null;
    }

    /** A record's {@code equals} is only as good as that of its components. */
    private static boolean hasValueEquality(Class<?> type) {
        return !type.isRecord() && Arrays.stream(type.getAnnotations())
                .noneMatch(annotation -> ENTITIES.contains(annotation.annotationType().getName()));
    }

    private static boolean isOfJdk(Class<?> type) {
        return type.getClassLoader() == null || type.getClassLoader() == ClassLoader.getPlatformClassLoader();
    }

    private static boolean isJsonNode(Object value) {
        return JSON_NODE.matcher(value.getClass().getName()).matches();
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
        return TOKEN.matcher(json).results().map(MatchResult::group).map(RoundTrip::normalize).sorted();
    }

    private static String normalize(String token) {
        return token.matches("-?\\d.*") ? new BigDecimal(token).stripTrailingZeros().toString() : token;
    }
}

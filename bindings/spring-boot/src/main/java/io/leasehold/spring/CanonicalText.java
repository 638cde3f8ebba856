package io.leasehold.spring;

import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.RecordComponent;
import java.math.BigDecimal;
import java.nio.file.Path;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.time.chrono.ChronoZonedDateTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.Date;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;
import org.springframework.util.ClassUtils;
import org.springframework.util.ObjectUtils;
import org.springframework.util.ReflectionUtils;

/** Writes the parts of one fingerprint in a form that is the same for equal values. Stored fingerprints rely on it. */
final class CanonicalText {
    /** It differs from the text "null", which a request may have. */
    private static final String ABSENT_PART = "\0null\0";

    /** The objects whose fields are being written, so that a reference back to one ends. */
    private final List<Object> enclosing = new ArrayList<>();
    private String unstableType;

    /** Returns nothing for a part that its own text describes. */
    Optional<String> ofPart(Object part) {
        return part == null ? Optional.of(ABSENT_PART) : normalized(part, isContainer(part));
    }

    /** Returns the type of an object for which there was only its identity to write, or {@code null}. */
    String unstableType() {
        return unstableType;
    }

    static boolean isContainer(Object value) {
        return ObjectUtils.isArray(value) || value instanceof Optional
                || value instanceof Iterable && !(value instanceof Path);
    }

    /** Returns nothing for a value that its own text describes. {@code isStrict} refuses elements without a text. */
    private Optional<String> normalized(Object value, boolean isStrict) {
        if (value instanceof BigDecimal number) {
            BigDecimal plain = number.stripTrailingZeros();
            // A request can have an exponent whose digits would fill the memory.
            return Optional.of(Math.abs((long) plain.scale()) > 1000 ? plain.toString() : plain.toPlainString());
        }
        if (value instanceof Record && hasGeneratedText(value.getClass())) {
            return Optional.of(value.getClass().getSimpleName() + list(Stream.of(value.getClass().getRecordComponents())
                    .map(component -> component.getName() + "=" + element(read(component, value), false))));
        }
        if (value instanceof Map<?, ?> map) {
            return Optional.of(list(map.entrySet().stream()
                    .map(entry -> element(entry.getKey(), false) + "=" + element(entry.getValue(), false)).sorted()));
        }
        if (value instanceof byte[] bytes) {
            return Optional.of(HexFormat.of().formatHex(bytes));
        }
        if (isContainer(value)) {
            Stream<String> elements = elements(value).map(element -> element(element, isStrict));
            return Optional.of(list(value instanceof Set ? elements.sorted() : elements));
        }
        return instant(value).map(Instant::toString);
    }

    private static Optional<Instant> instant(Object value) {
        if (value instanceof Instant time) {
            return Optional.of(time);
        }
        if (value instanceof OffsetDateTime time) {
            return Optional.of(time.toInstant());
        }
        if (value instanceof ChronoZonedDateTime<?> time) {
            return Optional.of(time.toInstant());
        }
        // The subclasses in java.sql have no zone in their text.
        return value != null && value.getClass() == Date.class
                ? Optional.of(((Date) value).toInstant()) : Optional.empty();
    }

    private static Stream<?> elements(Object container) {
        if (container instanceof Optional<?> optional) {
            return optional.stream();
        }
        return container instanceof Iterable<?> iterable ? StreamSupport.stream(iterable.spliterator(), false)
                : Arrays.stream(ObjectUtils.toObjectArray(container));
    }

    /** The length keeps a comma in one element from looking like two. */
    private String element(Object value, boolean isStrict) {
        if (value == null) {
            return "null";
        }
        String text = normalized(value, isStrict).orElseGet(() -> isStrict ? NameText.of(value) : textOf(value));
        return text.length() + ":" + text;
    }

    /** The text that a class inherits from {@code Object} is the same for equal values only with its own hash code. */
    private String textOf(Object value) {
        Class<?> type = value.getClass();
        if (!inherits(type, "toString") || !inherits(type, "hashCode")) {
            return value.toString();
        }
        for (int depth = 0; depth < enclosing.size(); depth++) {
            if (enclosing.get(depth) == value) {
                return "^" + depth;
            }
        }
        List<Field> fields = fieldsOf(type);
        if (unstableType != null || type.isHidden() || type == Object.class
                || !fields.stream().allMatch(Field::trySetAccessible)) {
            unstableType = Objects.requireNonNullElse(unstableType, type.getName());
            return value.toString();
        }
        enclosing.add(value);
        try {
            return type.getSimpleName() + list(fields.stream()
                    .map(field -> field.getName() + "=" + element(ReflectionUtils.getField(field, value), false)));
        } catch (RuntimeException | StackOverflowError unreadable) {
            // A detached entity, for example, may have a lazy collection.
            unstableType = type.getName();
            return value.toString();
        } finally {
            enclosing.remove(enclosing.size() - 1);
        }
    }

    private static boolean inherits(Class<?> type, String method) {
        return ClassUtils.getMethod(type, method, new Class<?>[0]).getDeclaringClass() == Object.class;
    }

    private static List<Field> fieldsOf(Class<?> type) {
        List<Field> fields = new ArrayList<>();
        ReflectionUtils.doWithFields(type, fields::add, field -> !field.isSynthetic()
                && !Modifier.isStatic(field.getModifiers()) && !Modifier.isTransient(field.getModifiers()));
        fields.sort(Comparator.comparing(Field::getName));
        return fields;
    }

    private static String list(Stream<String> elements) {
        return elements.collect(Collectors.joining(",", "[", "]"));
    }

    /** A record's own {@code toString} may leave out components on purpose. Only the compiler's is final. */
    private static boolean hasGeneratedText(Class<?> type) {
        return Modifier.isFinal(ClassUtils.getMethod(type, "toString").getModifiers());
    }

    private static Object read(RecordComponent component, Object record) {
        Method accessor = component.getAccessor();
        return accessor.trySetAccessible() ? ReflectionUtils.invokeMethod(accessor, record) : record.toString();
    }
}

package applications;

import com.fasterxml.jackson.annotation.JsonIgnore;
import io.leasehold.LeaseholdException;
import java.io.IOException;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.sql.SQLException;
import java.time.DayOfWeek;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import org.springframework.core.ResolvableType;

/** Makes what a work returns or throws, and describes that as its caller sees it. */
final class Values {
    static final String PLANNED = "planned failure";

    static final class PlannedFailure extends RuntimeException {
        private static final long serialVersionUID = 1L;

        PlannedFailure() {
            super(PLANNED);
        }
    }

    public interface Answer {
    }

    public record Receipt(String id, BigDecimal total, Instant at, DayOfWeek day, List<Long> lines) implements Answer {
        static Receipt of(String id) {
            return new Receipt(id, new BigDecimal("1.50"), Instant.ofEpochSecond(1, 1), DayOfWeek.MONDAY, List.of(5L));
        }
    }

    public record Card(String id, @JsonIgnore String number) {
    }

    /** A result, and the type that its method declares. */
    record Result(Type type, Object value) {
    }

    private Values() {
    }

    /** Returns the result for the axis {@code result}. */
    static Result result(Request request, String id) {
        Receipt receipt = Receipt.of(id);
        return switch (request.option("result")) {
            case "record" -> new Result(Receipt.class, receipt);
            case "Optional" -> new Result(generic(Optional.class, Receipt.class), Optional.of(receipt));
            case "List" -> new Result(generic(List.class, Receipt.class), List.of(receipt));
            case "Map with a Long" ->
                new Result(generic(Map.class, String.class, Object.class), Map.of("id", id, "cents", 5L));
            case "Object" -> new Result(Object.class, receipt);
            case "ignored field" -> new Result(Card.class, new Card(id, "4242"));
            case "interface" -> new Result(Answer.class, receipt);
            case "large text" -> new Result(String.class, id + " " + "a".repeat(70_000));
            default -> new Result(String.class, id);
        };
    }

    /** Throws the failure for the axis {@code exception}. */
    static void fail(Request request) throws Exception {
        switch (request.option("exception")) {
            case "checked" -> throw new IOException(PLANNED);
            case "SQLException" -> throw new SQLException(PLANNED);
            case "Error" -> throw new AssertionError(PLANNED);
            default -> throw new PlannedFailure();
        }
    }

    /** Returns what a method must declare for {@link #fail}. */
    static List<Type> checkedExceptions(Request request) {
        return switch (request.option("exception")) {
            case "checked" -> List.of(IOException.class);
            case "SQLException" -> List.of(SQLException.class);
            default -> List.of();
        };
    }

    static String describe(Object value) {
        if (value instanceof String text) {
            return text.length() > 100 ? text.substring(0, 100) + " of " + text.length() : text;
        }
        if (value instanceof Map<?, ?> map) {
            Map<Object, String> sorted = new TreeMap<>();
            map.forEach((key, each) -> sorted.put(key, describe(each)));
            return "Map" + sorted;
        }
        if (value instanceof List<?> list) {
            return "List" + list.stream().map(Values::describe).toList();
        }
        return value == null ? null : value.getClass().getSimpleName() + "(" + value + ")";
    }

    static String describeFailure(Throwable failure) {
        if (failure == null) {
            return "";
        }
        String code = failure instanceof LeaseholdException ours ? ours.code() : "";
        return failure.getClass().getSimpleName() + " " + code + ": " + failure.getMessage() + " "
                + describeFailure(failure.getCause());
    }

    private static Type generic(Class<?> type, Class<?>... arguments) {
        return ResolvableType.forClassWithGenerics(type, arguments).getType();
    }
}

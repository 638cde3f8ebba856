package io.leasehold;

/**
 * Takes a failure that work has returned, instead of throwing it, past the code that would commit it or mark it as
 * done. Kotlin and Vavr are not dependencies, so their types are known only by name.
 */
final class FailedResult extends RuntimeException {
    static final String REASON = "its work has returned a failure";

    private static final long serialVersionUID = 1;

    private final transient Object value;

    private FailedResult(Object value) {
        super(REASON, null, true, false);
        this.value = value;
    }

    /** Returns whether a value is a {@code Result.failure} of Kotlin or a {@code Try.Failure} of Vavr. */
    static boolean isFailure(Object value) {
        if (value == null) {
            return false;
        }
        return switch (value.getClass().getName()) {
            // A method that is declared to return a Result returns its content, and a lambda returns it in a box.
            case "kotlin.Result$Failure", "io.vavr.control.Try$Failure" -> true;
            case "kotlin.Result" -> isFailure(unbox(value));
            default -> false;
        };
    }

    static void throwIfFailure(Object value) {
        if (isFailure(value)) {
            throw new FailedResult(value);
        }
    }

    /** Returns what the work has returned, which its caller gets. */
    @SuppressWarnings("unchecked")
    <T> T value() {
        return (T) value;
    }

    private static Object unbox(Object result) {
        try {
            return result.getClass().getMethod("unbox-impl").invoke(result);
        } catch (ReflectiveOperationException unknown) {
            throw new IllegalStateException("cannot tell whether a kotlin.Result is a failure", unknown);
        }
    }
}

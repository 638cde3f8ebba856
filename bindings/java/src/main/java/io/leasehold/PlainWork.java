package io.leasehold;

/**
 * Knows whether this thread is in the work of a job or an idempotent call without {@code db}. An error there would make
 * the next caller repeat that work, so {@code strict} leaves a warning as it is.
 */
final class PlainWork {
    private static final ThreadLocal<Boolean> IS_INNERMOST = new ThreadLocal<>();

    private PlainWork() {
    }

    /** Notes that such work begins. The result notes its end. */
    static Runnable begin() {
        return set(true);
    }

    /** Notes that code begins which may fail without a repeat, like work with {@code db}. The result ends that. */
    static Runnable suspend() {
        return set(null);
    }

    static boolean isInnermost() {
        return IS_INNERMOST.get() != null;
    }

    private static Runnable set(Boolean value) {
        Boolean enclosing = IS_INNERMOST.get();
        IS_INNERMOST.set(value);
        return () -> IS_INNERMOST.set(enclosing);
    }
}

package io.leasehold;

import java.security.ProtectionDomain;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;

/**
 * Reports a mistake in the application. The engine's {@code mistakes/catalogue.rs} has the names, texts and details,
 * and the engine decides between a warning and an error. This is public only for the starter, and may change.
 */
public final class Mistakes {
    private static final List<ProtectionDomain> OWN_JARS =
            Stream.concat(Stream.of(Mistakes.class), Spring.find("io.leasehold.spring.Locked").stream())
                    .map(Class::getProtectionDomain).toList();

    private Mistakes() {
    }

    /** When a mistake is noticed, which decides whether it can be an error. */
    public enum Moment {
        /** An error still prevents the work or its commit. */
        BEFORE,
        /** Work is running, so an error is possible only if that work has {@code db}. It then cannot commit. */
        DURING,
        /** It is too late for an error. */
        AFTER
    }

    /**
     * Returns the text to log, unless the place has had this warning.
     *
     * @param mistake the mistake's name
     * @param moment when it was noticed
     * @param isStrict the setting of the client; work with {@code db} knows its own
     * @param place what identifies the place in the application, or {@code null} to warn every time
     * @param details the details of the text, by name
     * @return the text, if there is any to log
     * @throws ConfigException for a refusal, and instead of a warning under {@code strict}
     */
    public static Optional<String> report(
            String mistake, Moment moment, boolean isStrict, String place, Map<String, String> details) {
        // The starter checks its annotations before there is a client.
        NativeLibrary.load();
        Request request = new Request().text(mistake).text(place == null ? null : Request.wellFormed(place));
        request.number(details.size());
        details.forEach((name, value) -> request.text(name).text(Request.wellFormed(value)));
        request.text(moment.name().toLowerCase(Locale.ROOT)).flag(isStrict).flag(PlainWork.isInnermost());
        List<Transaction> around = WorkScope.runningWork();
        request.number(around.size());
        around.forEach(transaction -> request.number(transaction.handle()));
        String text = Native.invoke(Native::report, Native.NO_HANDLE, request).text();
        return text.isEmpty() ? Optional.empty() : Optional.of(text);
    }

    /** {@return what <code>LEASEHOLD_STRICT</code> says} */
    public static boolean isStrictByDefault() {
        NativeLibrary.load();
        return Native.invoke(Native::strictByDefault, Native.NO_HANDLE).flag();
    }

    /**
     * Returns whether a client has {@code strict}.
     *
     * @param user the client, or one of its leases, locks, jobs or idempotent calls
     * @return whether it does
     */
    public static boolean isStrict(Object user) {
        if (user instanceof Leasehold client) {
            return client.isStrict();
        }
        if (user instanceof Lease lease) {
            return lease.isStrict();
        }
        if (user instanceof LeaseLock lock) {
            return lock.client().isStrict();
        }
        return (user instanceof Job job ? job.spec().client() : ((IdempotentCall) user).client()).isStrict();
    }

    /** {@return the application's line of code that this thread is running} */
    public static String callerPlace() {
        return StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE).walk(frames -> frames
                .filter(frame -> isApplication(frame.getDeclaringClass())).findFirst().map(Object::toString)
                .orElse("an unknown place"));
    }

    /** Logs a mistake, or throws if it is a refusal or the client has {@code strict}. */
    static void before(String mistake, boolean isStrict, String place, Map<String, String> details) {
        report(mistake, Moment.BEFORE, isStrict, place, details).ifPresent(Logs::warn);
    }

    /** Logs a mistake every time, also under {@code strict}. */
    static void after(String mistake, Map<String, String> details) {
        report(mistake, Moment.AFTER, false, null, details).ifPresent(Logs::warn);
    }

    /** Reports a mistake at the application's current line, which becomes the detail "at". */
    static void atCaller(String mistake, Moment moment, boolean isStrict, Map<String, String> details) {
        String place = callerPlace();
        Map<String, String> located = new HashMap<>(details);
        located.put("at", place);
        report(mistake, moment, isStrict, place, located).ifPresent(Logs::warn);
    }

    private static boolean isApplication(Class<?> type) {
        return !OWN_JARS.contains(type.getProtectionDomain()) && !type.getName().contains("$$SpringCGLIB")
                && !type.getName().matches("(java|jdk|org\\.springframework)\\..*");
    }
}

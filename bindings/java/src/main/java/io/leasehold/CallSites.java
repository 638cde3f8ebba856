package io.leasehold;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.UnaryOperator;

/** Warns once for each line of the application's code. */
final class CallSites {
    private static final Set<String> WARNED = ConcurrentHashMap.newKeySet();

    private CallSites() {
    }

    /** {@code message} gets the line that this thread is running. */
    static void warnOnce(String subject, UnaryOperator<String> message) {
        String place = StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE).walk(frames -> frames
                .filter(frame -> isApplication(frame.getDeclaringClass())).findFirst().map(Object::toString)
                .orElse("an unknown place"));
        if (WARNED.add(subject + " at " + place)) {
            Logs.warn(message.apply(place));
        }
    }

    private static boolean isApplication(Class<?> type) {
        return type.getProtectionDomain() != CallSites.class.getProtectionDomain()
                && !type.getName().matches("(java|jdk|org\\.springframework)\\..*");
    }
}

package io.leasehold;

import java.util.HashMap;
import java.util.Map;
import java.util.Optional;

/**
 * Warns of a mistake in the application. The engine's {@code mistakes/catalogue.rs} has the names, texts and details.
 * This is public only for the starter, and may change.
 */
public final class Mistakes {
    private Mistakes() {
    }

    /**
     * Returns the text to log, unless the place has had this warning.
     *
     * @param mistake the mistake's name
     * @param place what identifies the place in the application, or {@code null} to warn every time
     * @param details the details of the text, by name
     * @return the text, if there is any to log
     */
    public static Optional<String> warning(String mistake, String place, Map<String, String> details) {
        // The starter checks its annotations before there is a client.
        NativeLibrary.load();
        Request request = new Request().text(mistake).text(place == null ? null : Request.wellFormed(place));
        request.number(details.size());
        details.forEach((name, value) -> request.text(name).text(Request.wellFormed(value)));
        String text = Native.invoke(Native::warning, Native.NO_HANDLE, request).text();
        return text.isEmpty() ? Optional.empty() : Optional.of(text);
    }

    static void warn(String mistake, String place, Map<String, String> details) {
        warning(mistake, place, details).ifPresent(Logs::warn);
    }

    /** Warns once for the line of the application that this thread is running, which becomes the detail "at". */
    static void warnAtCaller(String mistake, Map<String, String> details) {
        String place = StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE).walk(frames -> frames
                .filter(frame -> isApplication(frame.getDeclaringClass())).findFirst().map(Object::toString)
                .orElse("an unknown place"));
        Map<String, String> located = new HashMap<>(details);
        located.put("at", place);
        warn(mistake, place, located);
    }

    private static boolean isApplication(Class<?> type) {
        return type.getProtectionDomain() != Mistakes.class.getProtectionDomain()
                && !type.getName().matches("(java|jdk|org\\.springframework)\\..*");
    }
}

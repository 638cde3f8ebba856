package io.leasehold;

import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** Tells the engine which function uses an idempotent key, and logs the mistakes that it finds in the key. */
final class KeyWarnings {
    private static final String OWN_CLASSES = "java\\..*|io\\.leasehold\\."
            + "(KeyWarnings|IdempotentCall|DatabaseCall|SpringWork|spring\\.LeaseholdTemplate)";

    /** By the name of the work's class, since the class itself would keep its loader alive. */
    private final Map<String, String> functions = new ConcurrentHashMap<>();
    private final long client;

    KeyWarnings(long client) {
        this.client = client;
    }

    /** Returns the method that has passed this work. The stack is read once for each lambda. */
    String functionOf(Object work) {
        return functions.computeIfAbsent(work.getClass().getName(), type -> StackWalker.getInstance().walk(frames ->
                frames.dropWhile(frame -> frame.getClassName().matches(OWN_CLASSES))
                        .findFirst().map(KeyWarnings::describe).orElse(type)));
    }

    void check(String key, String function, boolean isStrict) {
        // The function's name is both its identity and its label. Java has no one text for an object.
        Request request = new Request().text(Request.wellFormed(key)).text(function).text(function);
        request.text("null").text(null);
        Reply findings = Native.invoke(Native::checkKey, client, request);
        for (long left = findings.number(); left > 0; left--) {
            Mistakes.before(findings.text(), isStrict, findings.text(), readDetails(findings));
        }
    }

    private static Map<String, String> readDetails(Reply reply) {
        Map<String, String> details = new HashMap<>();
        for (long left = reply.number(); left > 0; left--) {
            details.put(reply.text(), reply.text());
        }
        return details;
    }

    private static String describe(StackWalker.StackFrame frame) {
        return frame.getClassName() + "." + frame.getMethodName().replaceAll("^lambda\\$(.*)\\$\\w+$", "$1");
    }
}

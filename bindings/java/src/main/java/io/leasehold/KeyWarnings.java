package io.leasehold;

import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;

/** Warns, once for each function, of an idempotent key that different requests seem to share. */
final class KeyWarnings {
    private static final int REMEMBERED_KEYS = 256;
    private static final Pattern ABSENT_PART = Pattern.compile("(?<!\\p{Alnum})null(?!\\p{Alnum})|:$");
    private static final String OWN_CLASSES = "java\\..*|io\\.leasehold\\."
            + "(KeyWarnings|IdempotentCall|DatabaseCall|SpringWork|spring\\.LeaseholdTemplate)";

    /** By the name of the work's class, since the class itself would keep its loader alive. */
    private final Map<String, String> functions = new ConcurrentHashMap<>();
    private final Map<String, String> recentUsers = new LinkedHashMap<>();
    private final Set<String> warned = ConcurrentHashMap.newKeySet();

    /** Returns the method that has passed this work. The stack is read once for each lambda. */
    String functionOf(Object work) {
        return functions.computeIfAbsent(work.getClass().getName(), type -> StackWalker.getInstance().walk(frames ->
                frames.dropWhile(frame -> frame.getClassName().matches(OWN_CLASSES))
                        .findFirst().map(KeyWarnings::describe).orElse(type)));
    }

    void check(String key, String function) {
        if (ABSENT_PART.matcher(key).find() && warned.add(function)) {
            Logs.warn(function + " uses an idempotent key with a part that is null or empty, so different requests"
                    + " get the first one's result: refuse a request that lacks this part");
        }
        String other = remember(key, function);
        if (other != null && !other.equals(function) && warned.add(other + " " + function)) {
            Logs.warn(function + " uses the same idempotent key as " + other + ", so only the first of them runs:"
                    + " if they do different work, begin each key with its own word, such as charge: and refund:");
        }
    }

    private synchronized String remember(String key, String function) {
        String other = recentUsers.putIfAbsent(key, function);
        if (recentUsers.size() > REMEMBERED_KEYS) {
            recentUsers.remove(recentUsers.keySet().iterator().next());
        }
        return other;
    }

    private static String describe(StackWalker.StackFrame frame) {
        return frame.getClassName() + "." + frame.getMethodName().replaceAll("^lambda\\$(.*)\\$\\w+$", "$1");
    }
}

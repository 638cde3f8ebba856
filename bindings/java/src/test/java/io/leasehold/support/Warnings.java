package io.leasehold.support;

import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;

/** What the logger {@code io.leasehold} has logged. Tests run at the same time, so each looks for a name of its own. */
public final class Warnings {
    private static final Logger LOGGER = Logger.getLogger("io.leasehold");
    private static final Queue<String> MESSAGES = new ConcurrentLinkedQueue<>();

    private final String name;

    static {
        LOGGER.setFilter(record -> MESSAGES.add(new SimpleFormatter().formatMessage(record)));
    }

    /** Create it before the messages are logged. */
    public Warnings(String name) {
        this.name = name;
    }

    public List<String> all() {
        return MESSAGES.stream().filter(message -> message.contains(name)).toList();
    }

    public boolean contain(String text) {
        return all().stream().anyMatch(message -> message.contains(text));
    }
}

package io.leasehold;

import java.lang.System.Logger;
import java.text.MessageFormat;
import java.util.ResourceBundle;

/**
 * A logger that also writes warnings and errors to {@code System.err} while the JVM exits. The shutdown hook of
 * {@code java.util.logging} removes every handler, including a bridge to another framework, while other hooks still
 * hold locks.
 */
final class ExitSafeLogger implements Logger {
    private final Logger logger;

    ExitSafeLogger(String name) {
        logger = System.getLogger(name);
    }

    @Override
    public String getName() {
        return logger.getName();
    }

    @Override
    public boolean isLoggable(Level level) {
        return logger.isLoggable(level) || goesToStderr(level);
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String message, Throwable thrown) {
        logger.log(level, bundle, message, thrown);
        if (goesToStderr(level)) {
            print(level, message);
            if (thrown != null) {
                thrown.printStackTrace();
            }
        }
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String format, Object... arguments) {
        logger.log(level, bundle, format, arguments);
        if (goesToStderr(level)) {
            // Without arguments the text is no pattern, and may have a lock name with braces.
            print(level, arguments == null || arguments.length == 0 ? format : MessageFormat.format(format, arguments));
        }
    }

    private static boolean goesToStderr(Level level) {
        return level.getSeverity() >= Level.WARNING.getSeverity() && Stops.isJvmExiting();
    }

    private void print(Level level, String message) {
        System.err.println(level.getName() + " " + getName() + ": " + message);
    }
}

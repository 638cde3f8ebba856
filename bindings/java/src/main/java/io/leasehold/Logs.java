package io.leasehold;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.util.Map;

/** Passes the engine's log events to the logger {@code io.leasehold}. */
final class Logs {
    static final Logger LOGGER = System.getLogger("io.leasehold");

    /** The engine's numbers for the levels. */
    private static final long DEBUG = 10;
    private static final long INFO = 20;
    private static final long WARNING = 30;
    private static final Map<Long, Level> LEVELS = Map.of(DEBUG, Level.DEBUG, INFO, Level.INFO, WARNING, Level.WARNING);

    private Logs() {
    }

    static void start() {
        Threads.daemon("leasehold-log", Logs::run).start();
    }

    /** Tells the engine which events the logger wants now. */
    static void updateLevel() {
        long level = LOGGER.isLoggable(Level.DEBUG) ? DEBUG : LOGGER.isLoggable(Level.INFO) ? INFO : WARNING;
        Native.invoke(Native::setLogLevel, Native.NO_HANDLE, new Request().number(level));
    }

    private static void run() {
        while (true) {
            Reply records = Native.invoke(Native::nextLogRecords, Native.NO_HANDLE);
            for (long left = records.number(); left > 0; left--) {
                Level level = LEVELS.getOrDefault(records.number(), Level.ERROR);
                String message = records.text();
                Dispatcher.contain(() -> LOGGER.log(level, message));
            }
        }
    }
}

package io.leasehold.spring;

import java.sql.SQLException;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.support.SQLExceptionSubclassTranslator;

/** Runs Leasehold's own statements, and throws their failures as Spring does. */
final class Statements {
    private static final ThreadLocal<Boolean> ARE_RUNNING = new ThreadLocal<>();

    private Statements() {
    }

    @FunctionalInterface
    interface Query<T> {
        T run() throws SQLException;
    }

    @FunctionalInterface
    interface Action {
        void run() throws SQLException;
    }

    /** Returns whether a statement of this thread is Leasehold's own. */
    static boolean areRunning() {
        return ARE_RUNNING.get() != null;
    }

    static <T> T get(String title, Query<T> query) {
        boolean isOutermost = !areRunning();
        ARE_RUNNING.set(true);
        try {
            return query.run();
        } catch (SQLException failure) {
            DataAccessException known = new SQLExceptionSubclassTranslator().translate(title, null, failure);
            throw known == null ? new UncategorizedSQLException(title, null, failure) : known;
        } finally {
            if (isOutermost) {
                ARE_RUNNING.remove();
            }
        }
    }

    static void run(String title, Action action) {
        get(title, () -> {
            action.run();
            return null;
        });
    }
}

package io.leasehold.spring;

import java.sql.SQLException;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.support.SQLExceptionSubclassTranslator;

/** Runs Leasehold's own statements, and throws their failures as Spring does. */
final class Statements {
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

    static <T> T get(String title, Query<T> query) {
        try {
            return query.run();
        } catch (SQLException failure) {
            DataAccessException known = new SQLExceptionSubclassTranslator().translate(title, null, failure);
            throw known == null ? new UncategorizedSQLException(title, null, failure) : known;
        }
    }

    static void run(String title, Action action) {
        get(title, () -> {
            action.run();
            return null;
        });
    }
}

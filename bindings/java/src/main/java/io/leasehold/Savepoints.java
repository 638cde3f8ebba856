package io.leasehold;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.HashMap;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Sends the engine's statements about savepoints. Druid's {@code wall} filter refuses them as SQL, and allows them
 * through JDBC's methods. Those are the second choice, because older drivers do not send a release.
 */
final class Savepoints {
    private static final Pattern STATEMENT = Pattern.compile("(|RELEASE |ROLLBACK TO )SAVEPOINT (\\w+)");
    private static final String REFUSAL = "sql injection violation";

    private final Connection connection;
    private final Map<String, Savepoint> byName = new HashMap<>();

    Savepoints(Connection connection) {
        this.connection = connection;
    }

    static boolean isAbout(String sql) {
        return STATEMENT.matcher(sql).matches();
    }

    void execute(String sql) throws SQLException {
        try {
            Connections.execute(connection, sql);
        } catch (SQLException failure) {
            Matcher statement = STATEMENT.matcher(sql);
            if (!String.valueOf(failure.getMessage()).startsWith(REFUSAL) || !statement.matches()) {
                throw failure;
            }
            String name = statement.group(2);
            switch (statement.group(1)) {
                case "" -> byName.put(name, connection.setSavepoint(name));
                case "RELEASE " -> connection.releaseSavepoint(byName.get(name));
                default -> connection.rollback(byName.get(name));
            }
        }
    }
}

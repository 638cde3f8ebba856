package io.leasehold;

import java.lang.System.Logger.Level;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Locale;
import java.util.Optional;

/** What the binding needs from a JDBC connection, whichever driver it has. */
final class Connections {
    private static final String ACTIVE_TRANSACTION = "25001";

    private Connections() {
    }

    static Optional<Fence.Dialect> dialectOf(String product) {
        return Optional.ofNullable(switch (product.toLowerCase(Locale.ROOT)) {
            case "postgresql" -> Fence.Dialect.POSTGRES;
            case "mysql", "mariadb" -> Fence.Dialect.MYSQL;
            case "sqlite" -> Fence.Dialect.SQLITE;
            default -> null;
        });
    }

    static Fence.Dialect dialect(Connection connection) throws SQLException {
        String product = connection.getMetaData().getDatabaseProductName();
        return dialectOf(product).orElseThrow(() -> ConfigException.ofDatabase(
                "db does not support " + product, "use PostgreSQL, MySQL, MariaDB or SQLite"));
    }

    /** Returns one of the engine's statements, by its name. */
    static String sql(Fence.Dialect dialect, String name) {
        NativeLibrary.load();
        return Native.invoke(Native::databaseSql, Native.NO_HANDLE, new Request().text(dialect.name()).text(name))
                .text();
    }

    /** Reads a cell, which may be {@code null}. MySQL's drivers disagree on the character set of a binary one. */
    static String text(ResultSet results, int column) throws SQLException {
        return results.getObject(column) instanceof byte[] bytes
                ? new String(bytes, StandardCharsets.UTF_8) : results.getString(column);
    }

    /** JDBC cannot tell this directly, so it tries a setting that is refused in a transaction. */
    static boolean isInTransaction(Connection connection) throws SQLException {
        if (connection.getAutoCommit()) {
            return false;
        }
        try {
            return switch (dialect(connection)) {
                case POSTGRES -> {
                    connection.setReadOnly(connection.isReadOnly());
                    yield false;
                }
                case MYSQL -> {
                    execute(connection, "SET TRANSACTION READ WRITE");
                    yield false;
                }
                // Its driver begins one as soon as autocommit is off.
                case SQLITE -> true;
            };
        } catch (SQLException refusal) {
            if (ACTIVE_TRANSACTION.equals(refusal.getSQLState())) {
                return true;
            }
            throw refusal;
        }
    }

    /** Returns whether a transaction goes on reading the data of its first read, and writes over newer data. */
    static boolean hasSnapshot(Connection connection) throws SQLException {
        Optional<Fence.Dialect> dialect = dialectOf(connection.getMetaData().getDatabaseProductName());
        if (!dialect.equals(Optional.of(Fence.Dialect.MYSQL)) || connection.isReadOnly()
                || connection.getTransactionIsolation() != Connection.TRANSACTION_REPEATABLE_READ) {
            return false;
        }
        try {
            return isInTransaction(connection);
        } catch (SQLException unknown) {
            return true;
        }
    }

    static void execute(Connection connection, String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(sql);
        }
    }

    /** Ends the session, so that a pool cannot pass on its transaction or its settings. */
    static void discard(Connection connection) {
        try {
            connection.abort(Runnable::run);
        } catch (SQLException | RuntimeException error) {
            Logs.LOGGER.log(Level.WARNING, "cannot discard a database connection", error);
        }
    }
}

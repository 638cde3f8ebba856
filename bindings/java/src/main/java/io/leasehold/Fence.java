package io.leasehold;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Locale;

/** Checks fencing tokens over JDBC, in the database that a lock protects. The lock itself may be in any store. */
public final class Fence {
    private static final long MAX_TOKEN = (1L << 53) - 1;

    private Fence() {
    }

    /** A kind of database. Later releases may add others. */
    public enum Dialect {
        /** PostgreSQL. */
        POSTGRES,
        /** MySQL and MariaDB. */
        MYSQL,
        /** SQLite. */
        SQLITE
    }

    /** What {@code fence.rs} writes. {@code read} is empty if the count of changed rows tells the result. */
    private record Sql(String table, String record, String read, String staleCode) {
        static Sql of(Dialect dialect) {
            NativeLibrary.load();
            Reply reply = Native.invoke(Native::fenceStatements, Native.NO_HANDLE, new Request().text(dialect.name()));
            return new Sql(reply.text(), reply.text().replaceAll("\\$\\d", "?"), reply.text(), reply.text());
        }
    }

    /**
     * Returns the statement that creates the table which {@link #fence} needs.
     *
     * @param dialect the kind of database
     * @return the statement
     */
    public static String table(Dialect dialect) {
        return Sql.of(Arguments.required(dialect, "dialect")).table();
    }

    /**
     * Records a token in the connection's transaction. Call it first in the transaction that makes the protected
     * writes. It holds off other holders until that ends.
     *
     * @param connection a connection to PostgreSQL, MySQL, MariaDB or SQLite
     * @param resource what is protected, usually the lock's name
     * @param token the lease's token
     * @throws StaleTokenException if a higher token has been recorded
     * @throws IllegalStateException if the connection is in autocommit mode, so nothing would be protected
     * @throws SQLException if the database fails, or lacks the {@linkplain #table table}
     */
    public static void fence(Connection connection, String resource, long token) throws SQLException {
        Arguments.required(resource, "resource");
        if (token < 1 || token > MAX_TOKEN) {
            throw new IllegalArgumentException(token + " is not a fencing token");
        }
        Sql sql = Sql.of(dialect(Arguments.required(connection, "connection")));
        if (connection.getAutoCommit()) {
            throw new IllegalStateException("a fence protects nothing in autocommit mode: open a transaction first");
        }
        if (!record(connection, sql, resource, token)) {
            throw new StaleTokenException(new Errors.Basics(sql.staleCode(),
                    "the token " + token + " is stale: a newer holder has already written to " + resource,
                    "roll back, and acquire the lock again"));
        }
    }

    /** Returns whether the token is the highest. */
    private static boolean record(Connection connection, Sql sql, String resource, long token) throws SQLException {
        try (PreparedStatement record = connection.prepareStatement(sql.record())) {
            record.setString(1, resource);
            record.setLong(2, token);
            if (sql.read().isEmpty()) {
                return record.executeUpdate() == 1;
            }
            record.setLong(3, token);
            record.executeUpdate();
        }
        try (PreparedStatement read = connection.prepareStatement(sql.read())) {
            read.setString(1, resource);
            try (ResultSet highest = read.executeQuery()) {
                return highest.next() && highest.getLong(1) == token;
            }
        }
    }

    private static Dialect dialect(Connection connection) throws SQLException {
        String product = connection.getMetaData().getDatabaseProductName();
        return switch (product.toLowerCase(Locale.ROOT)) {
            case "postgresql" -> Dialect.POSTGRES;
            case "mysql", "mariadb" -> Dialect.MYSQL;
            case "sqlite" -> Dialect.SQLITE;
            default -> throw new IllegalArgumentException(
                    "a fence needs PostgreSQL, MySQL, MariaDB or SQLite, not " + product);
        };
    }
}

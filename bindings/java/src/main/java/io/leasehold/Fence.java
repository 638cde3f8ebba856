package io.leasehold;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Map;
import java.util.Optional;
import java.util.ServiceLoader;
import javax.sql.DataSource;

/** Checks fencing tokens over JDBC, in the database that a lock protects. The lock itself may be in any store. */
public final class Fence {
    private static final long MAX_TOKEN = (1L << 53) - 1;
    private static final Optional<FenceObserver> OBSERVER =
            ServiceLoader.load(FenceObserver.class, FenceObserver.class.getClassLoader()).findFirst();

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
     * Like {@link #fence(Connection, String, long)}, for every name of a lease.
     *
     * @param connection a connection to PostgreSQL, MySQL, MariaDB or SQLite
     * @param lease the lease
     * @throws SQLException if the database fails, or lacks the {@linkplain #table table}
     */
    public static void fence(Connection connection, Lease lease) throws SQLException {
        fence(connection, Arguments.required(lease, "lease").fences(), Optional.of(lease));
    }

    /**
     * Commits a transaction if the lease is still held, and otherwise rolls it back. It fences again first. If the
     * release then finds a loss, it throws {@link LeaseLostAfterCommitException}.
     *
     * @param connection the connection that has the transaction
     * @param lease the lease
     * @throws LeaseLostException if the lease is lost
     * @throws StaleTokenException if a higher token has been recorded
     * @throws SQLException if the database fails
     */
    public static void commit(Connection connection, Lease lease) throws SQLException {
        try {
            record(connection, Arguments.required(lease, "lease").fences(), Optional.of(lease), Optional.empty());
            lease.check();
        } catch (LeaseLostException | StaleTokenException refusal) {
            try {
                connection.rollback();
            } catch (SQLException error) {
                refusal.addSuppressed(error);
            }
            throw refusal;
        }
        connection.commit();
        lease.noteCommit();
    }

    /**
     * Records a token in the connection's transaction. Call it first in the transaction that makes the protected
     * writes. It holds off other holders until that ends, and logs a warning if it waits for a TTL itself.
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
        fence(connection, Map.of(resource, token), LiveLeases.find(resource, token));
    }

    private static void fence(Connection connection, Map<String, Long> tokens, Optional<Lease> lease)
            throws SQLException {
        Arguments.required(connection, "connection");
        record(connection, tokens, lease, OBSERVER.flatMap(observer -> observer.beforeFence(lease, connection)));
    }

    private static void record(Connection connection, Map<String, Long> tokens, Optional<Lease> lease,
            Optional<DataSource> source) throws SQLException {
        Dialect dialect = dialect(Arguments.required(connection, "connection"));
        Sql sql = Sql.of(dialect);
        if (connection.getAutoCommit()) {
            throw new IllegalStateException("a fence protects nothing in autocommit mode: open a transaction first");
        }
        FenceWatch watch = new FenceWatch(String.join(", ", tokens.keySet()), lease, dialect, source);
        try {
            for (Map.Entry<String, Long> each : tokens.entrySet()) {
                if (!record(connection, sql, each.getKey(), each.getValue())) {
                    throw new StaleTokenException(new Errors.Basics(sql.staleCode(), "the token " + each.getValue()
                            + " is stale: a newer holder has already written to " + each.getKey(),
                            "roll back, and acquire the lock again"));
                }
            }
        } finally {
            watch.stop();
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
        return Connections.dialectOf(product).orElseThrow(() ->
                new IllegalArgumentException("a fence needs PostgreSQL, MySQL, MariaDB or SQLite, not " + product));
    }
}

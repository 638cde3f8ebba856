package io.leasehold;

import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import java.util.function.Function;
import javax.sql.DataSource;

/** A transaction on a borrowed connection, which the binding begins and ends. Closing it returns the connection. */
final class OwnTransaction implements AutoCloseable {
    private final DataSource source;
    private final Connection connection;
    private final ConnectionClaim claim;
    private Transaction transaction;
    private boolean wasAutoCommit;
    private boolean isOpen;
    /** These are {@code null} for a sweep, a lookup or a {@code forget}. */
    private Lease lease;
    private WorkScope scope;
    /** It is {@code null} unless the work has begun, and Spring's code uses its connection. */
    private SpringJdbc spring;
    private Outcome outcome = Outcome.ROLLED_BACK;

    enum Outcome { COMMITTED, ROLLED_BACK, UNKNOWN }

    /** Creates the engine's side. */
    @FunctionalInterface
    interface Factory {
        Transaction create(Connection connection, Transaction.Boundaries boundaries) throws SQLException;
    }

    private OwnTransaction(DataSource source, Connection connection) {
        this.source = source;
        this.connection = connection;
        claim = new ConnectionClaim(connection);
    }

    /** Throws if work with a transaction of its own would run beside an open one of Spring. */
    static void refuseBesideSpring(String name) {
        if (Spring.isTransactionOpen()) {
            refuseUnjoined(name);
        }
    }

    static void refuseUnjoined(String name) {
        Mistakes.atCaller("unjoined-transaction", Mistakes.Moment.BEFORE, false, Map.of("name", name,
                "framework", "Spring", "tools", "a JdbcTemplate or JPA",
                "advice", "set db = true in an annotation or use a LeaseholdTemplate, instead of in(dataSource); to"
                        + " commit it separately, call it with the propagation NOT_SUPPORTED"));
    }

    /** Borrows a connection for work under a lease. */
    static OwnTransaction borrow(DataSource source, Transaction.Subject subject) throws SQLException {
        Connection connection = ConnectionWait.borrow(source, subject.lease().name(), subject::connectionWait);
        OwnTransaction own = on(source, connection, (lent, boundaries) -> Transaction.of(subject, lent, boundaries));
        own.lease = subject.lease();
        own.scope = new WorkScope(source, connection, null);
        return own;
    }

    /** Runs a phase that has no work, and returns the connection. */
    static Transaction.Step runAlone(DataSource source, Connection connection, Factory factory, Transaction.Phase phase)
            throws SQLException {
        try (OwnTransaction own = on(source, connection, factory)) {
            // Each statement commits by itself, unless the phase asks for a transaction.
            connection.setAutoCommit(true);
            return own.transaction.run(phase);
        }
    }

    private static OwnTransaction on(DataSource source, Connection connection, Factory factory) throws SQLException {
        OwnTransaction own = new OwnTransaction(source, connection);
        try {
            if (Connections.isInTransaction(connection)) {
                throw ConfigException.ofDatabase("the DataSource returned a connection with an open transaction",
                        "pass the pool itself, with autocommit on for SQLite; to join a transaction of Spring, set"
                                + " db = true in the annotation");
            }
            own.wasAutoCommit = connection.getAutoCommit();
            own.transaction = factory.create(connection, new Transaction.Boundaries(false, own::cross));
            return own;
        } catch (Throwable failure) {
            own.close();
            throw failure;
        }
    }

    WorkScope scope() {
        return scope;
    }

    Transaction.Step open() throws SQLException {
        scope.claim(lease);
        return transaction.run(Transaction.Phase.OPEN);
    }

    /**
     * Does the work and commits it, or rolls it back. {@code result} gives {@code null} for a lock or a job.
     *
     * @throws FailedResult if the work has returned a failure
     */
    <H, T, E extends Exception> T commit(H holder, DatabaseWork<H, T, E> work,
            Function<T, ResultFormat.Encoded> result) throws E, SQLException, InterruptedException {
        T value;
        ResultFormat.Encoded encoded;
        Runnable leave = scope.enter(transaction);
        try {
            try {
                value = perform(holder, work);
                encoded = result.apply(value);
            } finally {
                leave.run();
            }
            scope.check();
        } catch (Throwable failure) {
            transaction.abort(failure);
            throw failure;
        }
        outcome = Outcome.UNKNOWN;
        transaction.close(encoded);
        outcome = Outcome.COMMITTED;
        return value;
    }

    /** It throws nothing, because the work may be committed. */
    @Override
    public void close() {
        try {
            returnConnection();
        } finally {
            if (scope != null) {
                scope.end();
            }
            if (spring != null) {
                spring.complete(outcome);
            }
        }
    }

    private <H, T, E extends Exception> T perform(H holder, DatabaseWork<H, T, E> work)
            throws E, SQLException, InterruptedException {
        WorkConnection lent = new WorkConnection(scope);
        if (Spring.HAS_JDBC) {
            spring = SpringJdbc.bind(lease.name(), source, lent.view());
        }
        try {
            T value = work.run(holder, lent.view());
            FailedResult.throwIfFailure(value);
            if (spring != null) {
                spring.prepareCommit();
            }
            lent.check();
            return value;
        } finally {
            if (spring != null) {
                spring.unbind();
            }
        }
    }

    private void returnConnection() {
        boolean isClean = (transaction == null || transaction.end()) && !isOpen;
        try (connection) {
            try {
                // Turning autocommit on would commit what a failed rollback has left.
                if (!isClean) {
                    Connections.discard(connection);
                } else if (transaction != null) {
                    restoreAutoCommit();
                }
            } finally {
                // The pool may lend the connection again as soon as it is closed.
                claim.end();
            }
        } catch (SQLException | RuntimeException error) {
            Logs.LOGGER.log(isClean ? Level.WARNING : Level.DEBUG, "cannot return a database connection", error);
        }
    }

    private void restoreAutoCommit() throws SQLException {
        try {
            connection.setAutoCommit(wasAutoCommit);
        } catch (SQLException | RuntimeException error) {
            Connections.discard(connection);
            throw error;
        }
    }

    private void cross(Transaction.Step step) throws SQLException {
        if (step.kind().equals("begin")) {
            begin(step.text());
        } else if (isOpen) {
            if (step.kind().equals("commit")) {
                connection.commit();
            } else {
                connection.rollback();
            }
            isOpen = false;
        }
    }

    private void begin(String sql) throws SQLException {
        connection.setAutoCommit(false);
        if (Connections.dialect(connection) == Fence.Dialect.SQLITE) {
            // Its driver has begun a transaction that takes no lock, and expects that one is always open.
            Connections.execute(connection, "COMMIT");
            try {
                Connections.execute(connection, sql);
            } catch (SQLException busy) {
                Connections.execute(connection, "BEGIN");
                throw busy;
            }
        }
        isOpen = true;
    }
}

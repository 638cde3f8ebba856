package io.leasehold;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.function.Consumer;

/** Runs the statements of the engine's transaction on a connection. The engine has all SQL and makes all decisions. */
final class Transaction {
    private static final String PLACEHOLDER = "?";

    private final long handle;
    private final Connection connection;
    private final Boundaries boundaries;
    private final Savepoints savepoints;
    private final List<Exception> failures = new ArrayList<>();

    enum Phase {
        LOOK, OPEN, OPEN_FRESH, CLOSE, ABORT, VERIFY, CONFIRM, DIAGNOSE, COMMITTED, ROLLED_BACK, SWEEP, FORGET,
        PROBE_DONE, PROBE_FENCE
    }

    /** Begins, commits or rolls back, as a step of that kind asks. */
    @FunctionalInterface
    interface Crossing {
        void cross(Step step) throws SQLException;
    }

    /** Whether other code begins and ends the transaction, and what marks the start and the end of the work in it. */
    record Boundaries(boolean isJoined, Crossing crossing) {
        /** For a framework that rolls its transaction back if the work fails. */
        static final Boundaries JOINED = new Boundaries(true, step -> { });

        /** For work whose failure leaves the enclosing transaction usable. */
        static Boundaries savepoints(Connection connection) {
            Savepoints savepoints = new Savepoints(connection);
            return new Boundaries(true, step -> savepoints.execute(step.text()));
        }
    }

    /** What the engine wants next, or how a phase has ended. */
    record Step(String kind, String text, List<String> parameters, long number, String extra) {
        Step(Reply reply) {
            this(reply.text(), reply.text(), reply.list(Reply::text), reply.number(), reply.text());
        }

        /** Returns whether the work was committed earlier. */
        boolean isDone() {
            return kind.equals("done");
        }
    }

    /** The work that a transaction is for. {@code again} is a later call that shares the lease of an earlier one. */
    record Subject(Lease lease, Duration maxIdle, Duration waitFor, CallOptions again) {
        Subject(Lease lease, Duration maxIdle, Duration waitFor) {
            this(lease, maxIdle, waitFor, null);
        }

        Duration connectionWait() {
            return Native.invoke(Native::connectionWait, lease.handle(), new Request().duration(waitFor)).duration();
        }
    }

    private Transaction(Reply created, Connection connection, Boundaries boundaries) {
        handle = created.number();
        this.connection = connection;
        this.boundaries = boundaries;
        savepoints = new Savepoints(connection);
    }

    static Transaction of(Subject subject, Connection connection, Boundaries boundaries) throws SQLException {
        CallOptions again = subject.again();
        Request request = describe(connection).flag(boundaries.isJoined()).duration(subject.maxIdle())
                .duration(subject.waitFor()).flag(again != null);
        CallOptions.Fingerprint.write(again == null ? null : again.fingerprint(), request)
                .text(again == null ? null : again.canonical());
        Reply created = Native.invoke(Native::newTransaction, subject.lease().handle(), request);
        Transaction transaction = new Transaction(created, connection, boundaries);
        List<Transaction> around = WorkScope.runningWork();
        if (!around.isEmpty()) {
            Request handles = new Request().number(around.size());
            around.forEach(outer -> handles.number(outer.handle));
            Native.invoke(Native::nestTransaction, transaction.handle, handles);
        }
        return transaction;
    }

    static Transaction ofSweep(Connection connection, Boundaries boundaries) throws SQLException {
        Reply created = Native.invoke(Native::newSweep, Native.NO_HANDLE, describe(connection));
        return new Transaction(created, connection, boundaries);
    }

    static Transaction ofLookup(long lookup, Connection connection, Boundaries boundaries) throws SQLException {
        Reply created = Native.invoke(Native::newLookupTransaction, lookup, describe(connection));
        return new Transaction(created, connection, boundaries);
    }

    static Transaction ofForget(IdempotentCall call, Connection connection, Boundaries boundaries) throws SQLException {
        Request request = call.request().text(Connections.dialect(connection).name()).text(PLACEHOLDER);
        Reply created = call.client().invoke(Native::newForget, request.flag(boundaries.isJoined()));
        return new Transaction(created, connection, boundaries);
    }

    long handle() {
        return handle;
    }

    /** Begins work in a transaction that is open. {@code isFresh} says that the application has not used it yet. */
    Step open(boolean isFresh) throws SQLException {
        return run(isFresh ? Phase.OPEN_FRESH : Phase.OPEN);
    }

    /** Lets the engine log why the connection is closed, if its idle limit is the cause. */
    void diagnoseIfClosed() throws SQLException {
        if (connection.isClosed()) {
            run(Phase.DIAGNOSE, request -> request.text(null).number(0).text(""));
        }
    }

    /** Makes a loss of this lease stop the commit. The caller still releases it. */
    void keep(Lease lease) {
        Native.invoke(Native::keepLease, handle, new Request().number(lease.handle()));
    }

    /** Returns whether a lock that the work takes now may be newer than what the transaction reads. */
    boolean hasSnapshot() {
        return Native.invoke(Native::hasSnapshot, handle).flag();
    }

    /** Runs a phase to its last step. After an exception, the engine has asked for the rollback. */
    Step run(Phase phase) throws SQLException {
        return run(phase, request -> { });
    }

    /** Ends work that has succeeded. {@code result} is {@code null} for a lock or a job. */
    void close(ResultFormat.Encoded result) throws SQLException {
        run(Phase.CLOSE, result == null ? request -> request.text(null) : result::write);
    }

    /** Ends work that has thrown. Whatever the engine has to say about that is added to the exception. */
    void abort(Throwable failure) {
        try {
            String note = run(Phase.ABORT).text();
            if (!note.isEmpty()) {
                failure.addSuppressed(new SQLException(note));
            }
        } catch (SQLException | RuntimeException error) {
            failure.addSuppressed(error);
        }
    }

    /** Frees the engine's side, and returns whether the connection is fit for other work. */
    boolean end() {
        boolean isClean = Native.invoke(Native::endTransaction, handle).flag();
        Logs.flush();
        return isClean;
    }

    private static Request describe(Connection connection) throws SQLException {
        return new Request().text(Connections.dialect(connection).name()).text(PLACEHOLDER);
    }

    private Step run(Phase phase, Consumer<Request> arguments) throws SQLException {
        Request start = new Request().text(phase.name().toLowerCase(Locale.ROOT));
        arguments.accept(start);
        int earlierFailures = failures.size();
        Step step;
        try {
            step = new Step(Native.invoke(Native::startPhase, handle, start));
            for (Reply next = follow(step); next != null; next = follow(step)) {
                step = new Step(next);
            }
        } catch (LeaseholdException error) {
            // Later failures come from the rollback.
            if (failures.size() > earlierFailures) {
                error.initCause(failures.get(earlierFailures));
            }
            throw error;
        }
        if (!step.kind().equals("raise")) {
            return step;
        }
        Exception failure = failures.get((int) step.number());
        if (failure instanceof SQLException checked) {
            throw checked;
        }
        throw (RuntimeException) failure;
    }

    /** Does what a step asks for, and returns the next one. Returns {@code null} for the last step of a phase. */
    private Reply follow(Step step) {
        return switch (step.kind()) {
            case "query", "change", "begin", "commit", "rollback" ->
                    Native.invoke(Native::resumePhase, handle, answer(step));
            case "wait" -> new Call(Native::awaitPhase, handle).awaitUninterruptibly();
            default -> null;
        };
    }

    private Request answer(Step step) {
        try {
            if (step.kind().equals("query") || step.kind().equals("change")) {
                return execute(step);
            }
            boundaries.crossing().cross(step);
            return new Request().text("changed").number(0);
        } catch (SQLException | RuntimeException failure) {
            failures.add(failure);
            SQLException details = failure instanceof SQLException checked ? checked : new SQLException(failure);
            return new Request().text("failed").text(details.getSQLState()).number(Math.max(details.getErrorCode(), 0))
                    .text(Request.wellFormed(String.valueOf(details.getMessage())));
        }
    }

    private Request execute(Step step) throws SQLException {
        if (step.kind().equals("change") && Savepoints.isAbout(step.text())) {
            savepoints.execute(step.text());
            return new Request().text("changed").number(0);
        }
        // MySQL cannot prepare every statement.
        if (step.parameters().isEmpty()) {
            try (Statement plain = connection.createStatement()) {
                return outcome(step, plain, plain.execute(step.text()));
            }
        }
        try (PreparedStatement prepared = connection.prepareStatement(step.text())) {
            for (int index = 0; index < step.parameters().size(); index++) {
                prepared.setString(index + 1, step.parameters().get(index));
            }
            return outcome(step, prepared, prepared.execute());
        }
    }

    private static Request outcome(Step step, Statement statement, boolean hasRows) throws SQLException {
        if (step.kind().equals("change")) {
            return new Request().text("changed").number(Math.max(statement.getUpdateCount(), 0));
        }
        List<List<String>> rows = hasRows ? read(statement) : List.of();
        Request request = new Request().text("rows").number(rows.size());
        for (List<String> row : rows) {
            request.number(row.size());
            row.forEach(request::text);
        }
        return request;
    }

    private static List<List<String>> read(Statement statement) throws SQLException {
        List<List<String>> rows = new ArrayList<>();
        try (ResultSet results = statement.getResultSet()) {
            int columns = results.getMetaData().getColumnCount();
            while (results.next()) {
                List<String> row = new ArrayList<>();
                for (int column = 1; column <= columns; column++) {
                    row.add(Connections.text(results, column));
                }
                rows.add(row);
            }
        }
        return rows;
    }
}

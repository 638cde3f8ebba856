package io.leasehold;

import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import javax.sql.DataSource;

/**
 * The work of a lock, a job or an idempotent call, in transactions that Spring begins and ends. This is public only for
 * the starter, and may change.
 */
public final class SpringWork {
    private final Transaction.Subject subject;
    /** These two are {@code null} for a lock or a job. */
    private final IdempotentCall call;
    private final ResultFormat<Object> format;

    /**
     * How an idempotent call has begun.
     *
     * @param work the work, or {@code null} if the store has the result
     * @param result that result
     */
    public record Begun(SpringWork work, Object result) {
    }

    /** Reads the row of a call or a job without its lease. */
    @FunctionalInterface
    public interface Look {
        /**
         * Runs the queries. It neither begins nor ends a transaction.
         *
         * @param connection a connection to the work's database
         * @throws SQLException if the database fails
         */
        void on(Connection connection) throws SQLException;
    }

    /** The way from a call or a job to its database, before its transaction has begun. */
    public interface Route {
        /** {@return whether the call must read its row under its lease, as it does in a transaction that is open} */
        boolean isJoined();

        /**
         * Lends a connection, and takes it back. If it lends none, the row counts as missing.
         *
         * @param look what needs the connection
         */
        void lend(Look look);
    }

    private SpringWork(Transaction.Subject subject, IdempotentCall call, ResultFormat<Object> format) {
        this.subject = subject;
        this.call = call;
        this.format = format;
    }

    /**
     * Describes the work of a lock or a job.
     *
     * @param lease its lease
     * @param maxIdle the limit between statements, or {@code null}
     * @param wait a lock's wait, or {@code null}
     * @return the work
     */
    public static SpringWork under(Lease lease, Duration maxIdle, Duration wait) {
        return new SpringWork(new Transaction.Subject(lease, maxIdle, wait), null, null);
    }

    /**
     * Returns the grants that a lock's lease is made of. Each needs work of its own, which fences its names.
     *
     * @param lease the lease
     * @return only the lease itself, unless a transaction keeps some of its names
     */
    public static List<Lease> partsOf(Lease lease) {
        return lease.parts();
    }

    /**
     * Returns whether a result stands for a failure, as Kotlin's {@code Result} and Vavr's {@code Try} can.
     *
     * @param value what the work has returned
     * @return whether the work must be rolled back
     */
    public static boolean isFailure(Object value) {
        return FailedResult.isFailure(value);
    }

    /**
     * Begins an idempotent call whose row decides whether it is done. Unless it is replayed, {@link #endCall} must
     * follow.
     *
     * @param call the call
     * @param codec converts its result, or {@code null} for text
     * @param maxIdle the limit between statements, or {@code null}
     * @param route leads to its database
     * @return the work or the result
     * @throws InterruptedException if the thread is interrupted while it waits
     * @throws SQLException if the database fails
     */
    public static Begun beginIn(IdempotentCall call, JsonCodec<Object> codec, Duration maxIdle, Route route)
            throws InterruptedException, SQLException {
        ResultFormat<Object> format = codec == null ? ResultFormat.text() : ResultFormat.json(codec);
        call.checkKey(call);
        Lookup.Start start = Lookup.begin(call, new Lookup.ThroughSpring(route));
        if (start.lease() == null) {
            return new Begun(null, format.decode(call, start.json(), start.text()));
        }
        return new Begun(new SpringWork(new Transaction.Subject(start.lease(), maxIdle, null), call, format), null);
    }

    /**
     * Begins an idempotent call that shares a lease, or whose marker decides whether it is done. Unless it is replayed
     * or shares a lease, {@link #endCall} must follow.
     *
     * @param call the call
     * @param codec converts its result, or {@code null} for text
     * @param maxIdle the limit between statements, or {@code null}
     * @param held the lease of an earlier call with this key in the same transaction, or {@code null}
     * @return the work or the result
     * @throws InterruptedException if the thread is interrupted while it waits
     */
    public static Begun begin(IdempotentCall call, JsonCodec<Object> codec, Duration maxIdle, Lease held)
            throws InterruptedException {
        ResultFormat<Object> format = codec == null ? ResultFormat.text() : ResultFormat.json(codec);
        call.checkKey(call);
        if (held != null) {
            Transaction.Subject again = new Transaction.Subject(held, maxIdle, null, call.options());
            return new Begun(new SpringWork(again, call, format), null);
        }
        Reply reply = call.begin().await();
        if (!reply.flag()) {
            return new Begun(null, format.decode(call, reply.text(), reply.text()));
        }
        Lease lease = Lease.receive(reply);
        lease.deferRelease();
        return new Begun(new SpringWork(new Transaction.Subject(lease, maxIdle, null), call, format), null);
    }

    /**
     * Returns whether the text of the option {@code remember} stands for no limit.
     *
     * @param text the text
     * @return whether it does
     */
    public static boolean isForever(String text) {
        NativeLibrary.load();
        return Native.invoke(Native::isForever, Native.NO_HANDLE, new Request().text(text)).flag();
    }

    /**
     * Adds what only the starter knows to a call.
     *
     * @param call the call
     * @param function the annotated method, for warnings
     * @param canonical the fingerprint in a form that is the same for equal values, or {@code null}
     * @return a copy
     */
    public static IdempotentCall describe(IdempotentCall call, String function, String canonical) {
        return call.describedAs(function, canonical);
    }

    /**
     * Returns the key of a call, with its client's namespace.
     *
     * @param call the call
     * @return the key
     */
    public static String fullKey(IdempotentCall call) {
        return call.client().namespace().addTo(call.key());
    }

    /**
     * Notes that a transaction has committed, so that a later loss is a {@link LeaseLostAfterCommitException}.
     *
     * @param lease the lease that the transaction ran under
     */
    public static void noteCommit(Lease lease) {
        lease.noteCommit();
    }

    /**
     * Notes that all work of a lease has committed with {@code db}, so that its release throws nothing.
     *
     * @param lease the lease
     */
    public static void noteSettled(Lease lease) {
        lease.noteSettled();
    }

    /**
     * Creates the exception for a use of {@code db} that cannot work.
     *
     * @param message what is wrong
     * @param hint the fix
     * @return the exception
     */
    public static ConfigException refusal(String message, String hint) {
        return ConfigException.ofDatabase(message, hint);
    }

    /**
     * Checks that one of the tables of {@code db} can be read.
     *
     * @param source the application's database
     * @param isForCalls whether to check {@code leasehold_done}, and not {@code leasehold_fence}
     * @throws SQLException if the database fails
     * @throws ConfigException if the table or a grant is missing
     */
    public static void probe(DataSource source, boolean isForCalls) throws SQLException {
        Transaction.Phase phase = isForCalls ? Transaction.Phase.PROBE_DONE : Transaction.Phase.PROBE_FENCE;
        OwnTransaction.runAlone(source, source.getConnection(), Transaction::ofSweep, phase);
    }

    /** {@return the lease} */
    public Lease lease() {
        return subject.lease();
    }

    /** Ends an idempotent call. The engine marks it as done if its work is committed. */
    public void endCall() {
        IdempotentCall.endWithoutResult(lease());
    }

    /**
     * Prepares the work for a transaction. {@link Part#complete} must follow.
     *
     * @param connection the connection that has the transaction
     * @return the work's part in it
     * @throws SQLException if the connection fails
     */
    public Part join(Connection connection) throws SQLException {
        return new Part(connection, Transaction.of(subject, connection, Transaction.Boundaries.JOINED), null);
    }

    /**
     * Like {@link #join}, and makes the locks that the work takes last until the transaction ends.
     *
     * @param transaction the transaction
     * @return the work's part in it
     * @throws SQLException if the connection fails
     */
    public Part joinIn(SpringScope transaction) throws SQLException {
        WorkScope scope = transaction.scope();
        scope.claim(lease());
        Connection connection = scope.connection();
        Transaction joined = Transaction.of(scope.admit(subject), connection, Transaction.Boundaries.JOINED);
        return new Part(connection, joined, scope);
    }

    /** The work's part in one transaction. After any exception, the caller must have that rolled back. */
    public final class Part {
        private final Connection connection;
        private final Transaction transaction;
        /** It is {@code null} if the locks that the work takes end with their blocks. */
        private final WorkScope scope;
        private Runnable leave = () -> { };
        private Transaction.Step opened;
        private boolean isFinished;

        private Part(Connection connection, Transaction transaction, WorkScope scope) {
            this.connection = connection;
            this.transaction = transaction;
            this.scope = scope;
        }

        /**
         * Claims the work's row, or fences. If the work must be done, {@link #close} or {@link #abort} must follow.
         *
         * @return whether the work must be done now; if not, {@link #replay} has its result
         * @throws SQLException if the database fails
         */
        public boolean open() throws SQLException {
            return open(false);
        }

        /**
         * Like {@link #open()}. In a fresh transaction, a fence does not start MySQL's snapshot.
         *
         * @param isFresh whether the application has sent no statement in the transaction
         * @return whether the work must be done now; if not, {@link #replay} has its result
         * @throws SQLException if the database fails
         */
        public boolean open(boolean isFresh) throws SQLException {
            opened = transaction.open(isFresh);
            isFinished = opened.isDone();
            if (!isFinished && scope != null) {
                leave = scope.enter(transaction);
            }
            return !isFinished;
        }

        /** {@return the result of work that was committed earlier} */
        public Object replay() {
            return call == null ? null : format.decode(call, opened.text(), opened.extra());
        }

        /** {@return the result of a job that was committed earlier} */
        public JobResult<Object> skip() {
            return new JobResult.Skipped<>(opened.text());
        }

        /**
         * Ends work that has succeeded.
         *
         * @param value what it returned
         * @return what its caller gets
         * @throws SQLException if the database fails
         */
        public Object close(Object value) throws SQLException {
            ResultFormat.Encoded result;
            try {
                result = call == null ? null : format.encode(lease(), value, Mistakes.Moment.DURING);
            } catch (RuntimeException | Error refusal) {
                abort(refusal);
                throw refusal;
            }
            leave.run();
            transaction.close(result);
            isFinished = true;
            return value;
        }

        /**
         * Ends work that has thrown.
         *
         * @param failure its exception
         */
        public void abort(Throwable failure) {
            leave.run();
            transaction.abort(failure);
        }

        /**
         * Makes sure that the transaction still has the work and can commit it. Call it just before the commit.
         *
         * @throws SQLException if the database fails
         */
        public void verify() throws SQLException {
            if (isFinished) {
                transaction.run(Transaction.Phase.VERIFY);
            }
        }

        /** Reads the work's record back, just before the transaction ends. */
        public void confirm() {
            conclude(Transaction.Phase.CONFIRM);
        }

        /**
         * Tells the engine how the transaction has ended.
         *
         * @param isCommitted whether it is known to have committed
         * @return whether the work has taken effect
         */
        public boolean complete(boolean isCommitted) {
            conclude(isCommitted ? Transaction.Phase.COMMITTED : Transaction.Phase.ROLLED_BACK);
            if (!transaction.end()) {
                Connections.discard(connection);
            }
            return isCommitted && isFinished;
        }

        private void conclude(Transaction.Phase phase) {
            try {
                if (isFinished && phase == Transaction.Phase.ROLLED_BACK) {
                    transaction.diagnoseIfClosed();
                }
                if (isFinished) {
                    transaction.run(phase);
                }
            } catch (SQLException | RuntimeException error) {
                Logs.LOGGER.log(Level.WARNING, "cannot finish the transaction of " + lease().name(), error);
            }
        }
    }
}

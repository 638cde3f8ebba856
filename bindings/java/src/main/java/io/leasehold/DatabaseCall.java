package io.leasehold;

import java.sql.SQLException;
import java.time.Duration;
import javax.sql.DataSource;

/**
 * An {@link IdempotentCall} whose work commits exactly once, because its result is stored in the same transaction. It
 * is immutable. Effects outside the database can still repeat.
 */
public final class DatabaseCall {
    private final IdempotentCall call;
    private final DataSource source;
    private final Duration maxIdle;

    DatabaseCall(IdempotentCall call, DataSource source, Duration maxIdle) {
        this.call = call;
        this.source = source;
        this.maxIdle = maxIdle;
    }

    /**
     * Sets how long the transaction may idle between statements before the database ends it, so that a frozen holder
     * does not block its successor. The default is the TTL, and at least a minute.
     *
     * @param limit the longest pause of healthy work
     * @return a copy with this option
     */
    public DatabaseCall maxIdle(Duration limit) {
        return new DatabaseCall(call, source, Arguments.duration(limit, "maxIdle"));
    }

    /**
     * Like {@link IdempotentCall#run(IdempotentCall.Work)}, in a transaction. Nothing is thrown after its commit.
     *
     * @param <E> the type of the work's checked exception
     * @param work the work, which may return {@code null}
     * @return the first caller's result
     * @throws E what the work threw
     * @throws SQLException if the database failed; a repeated call finds out whether a failed commit took effect
     * @throws InterruptedException if the thread is interrupted before the work, or the work throws it
     * @throws BusyException if another caller is still working, or its transaction is still open, when the wait ends
     * @throws ConfigException before the work, if the {@linkplain DoneTable table} or a grant is missing
     */
    public <E extends Exception> String run(DatabaseWork<Lease, String, E> work)
            throws E, SQLException, InterruptedException {
        return run(ResultFormat.text(), work);
    }

    /**
     * Like {@link #run(DatabaseWork)}, for a result of any type.
     *
     * @param <T> the type of the result
     * @param <E> the type of the work's checked exception
     * @param codec converts the result, as in {@link IdempotentCall#run(JsonCodec, IdempotentCall.Work)}
     * @param work the work
     * @return the first caller's result
     * @throws E what the work threw
     * @throws SQLException if the database failed
     * @throws InterruptedException if the thread is interrupted before the work, or the work throws it
     */
    public <T, E extends Exception> T run(JsonCodec<T> codec, DatabaseWork<Lease, ? extends T, E> work)
            throws E, SQLException, InterruptedException {
        return run(ResultFormat.json(codec), work);
    }

    /**
     * Removes the result from this database and from the store, so that the next caller does the work again. Unlike
     * {@link IdempotentCall#forget}, it needs no marker. It joins a transaction of this thread that has work with
     * the same data source.
     *
     * @return whether the key was done
     * @throws SQLException if the database failed
     */
    public boolean forget() throws SQLException {
        WorkScope scope = WorkScope.innermost();
        if (scope != null && scope.isOf(source)) {
            scope.noteStatement();
            Transaction joined = Transaction.ofForget(call, scope.connection(), Transaction.Boundaries.JOINED);
            try {
                return joined.run(Transaction.Phase.FORGET).number() != 0;
            } finally {
                joined.end();
            }
        }
        OwnTransaction.Factory factory = (lent, boundaries) -> Transaction.ofForget(call, lent, boundaries);
        return OwnTransaction.runAlone(source, source.getConnection(), factory, Transaction.Phase.FORGET).number() != 0;
    }

    private <T, E extends Exception> T run(ResultFormat<T> format, DatabaseWork<Lease, ? extends T, E> work)
            throws E, SQLException, InterruptedException {
        call.checkKey(work);
        OwnTransaction.refuseBesideSpring(call.key());
        Lookup.Start start = Lookup.begin(call, new Lookup.FromSource(source, call.key()));
        Lease lease = start.lease();
        if (lease == null) {
            return format.decode(call, start.json(), start.text());
        }
        try (OwnTransaction own = OwnTransaction.borrow(source, new Transaction.Subject(lease, maxIdle, null))) {
            Transaction.Step opened = own.open();
            if (opened.isDone()) {
                return format.decode(call, opened.text(), opened.extra());
            }
            return own.<Lease, T, E>commit(lease,
                    (held, connection) -> Runner.finished(work.run(held, connection), held),
                    value -> format.encode(lease, value, Mistakes.Moment.DURING));
        } catch (FailedResult failed) {
            return failed.value();
        } finally {
            IdempotentCall.endWithoutResult(lease);
        }
    }
}

package io.leasehold;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Deque;

/** The work of a lock with {@code db} in the transaction of enclosing work. A failure undoes only its changes. */
final class JoinedLock {
    private final WorkScope scope;
    private final LeaseLock lock;
    private final Duration maxIdle;
    private final Duration wait;
    /** One for each part of the lease, with the latest first, because their savepoints are nested. */
    private final Deque<Transaction> open = new ArrayDeque<>();

    JoinedLock(WorkScope scope, LeaseLock lock, Duration maxIdle, Duration wait) {
        this.scope = scope;
        this.lock = lock;
        this.maxIdle = maxIdle;
        this.wait = wait;
    }

    <T, E extends Exception> T run(Lease lease, DatabaseWork<Lease, T, E> work)
            throws E, SQLException, InterruptedException {
        try {
            for (Lease part : lease.parts()) {
                fence(part);
            }
            scope.keep(lock, lease);
            scope.takeOver(lease);
            WorkConnection lent = new WorkConnection(scope);
            T value;
            try (SpringScope.LoadedData loaded = scope.refreshFor(lease)) {
                value = work.run(lease, lent.view());
                FailedResult.throwIfFailure(value);
                if (loaded != null) {
                    loaded.check();
                }
            }
            lent.check();
            while (!open.isEmpty()) {
                close(open.pop());
            }
            return value;
        } catch (Throwable failure) {
            for (Transaction transaction : open) {
                transaction.abort(failure);
                end(transaction);
            }
            throw failure;
        }
    }

    private void fence(Lease part) throws SQLException {
        scope.claim(part);
        Connection connection = scope.connection();
        Transaction.Subject subject = scope.admit(new Transaction.Subject(part, maxIdle, wait));
        Transaction transaction = Transaction.of(subject, connection, Transaction.Boundaries.savepoints(connection));
        try {
            transaction.open(scope.isFresh());
        } catch (Throwable failure) {
            end(transaction);
            throw failure;
        }
        open.push(transaction);
    }

    private void close(Transaction transaction) throws SQLException {
        try {
            transaction.close(null);
            // A lock has no marker that must wait for the commit. This gives the enclosing work its limits back.
            transaction.run(Transaction.Phase.COMMITTED);
        } finally {
            end(transaction);
        }
    }

    /** If the changes could not be undone, the enclosing work must not commit them, even if it catches the error. */
    private void end(Transaction transaction) {
        if (!transaction.end()) {
            scope.spoil();
        }
    }
}

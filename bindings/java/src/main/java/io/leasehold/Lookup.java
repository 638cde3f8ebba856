package io.leasehold;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;

/** A read of an idempotent call's row without its lease. The engine asks for it, because a marker is only a hint. */
final class Lookup {
    /** The kinds of reply in {@code idempotent.rs}. Any other is a replay. */
    private static final long RUN = 1;
    private static final long LOOKUP = 2;

    private final long handle;
    private final Duration connectionWait;

    /** Runs the phase {@code look} on a connection, and gives that back. */
    @FunctionalInterface
    interface Reader {
        void read(Lookup lookup) throws SQLException;
    }

    /** How a call has begun: with its lease, or else with an earlier result as JSON and as text. */
    record Start(Lease lease, String json, String text) {
    }

    private Lookup(Reply reply) {
        handle = reply.number();
        connectionWait = reply.duration();
    }

    /** Begins a call with {@code db}. {@code isJoined} says that its work would run in a transaction that is open. */
    static Start begin(IdempotentCall call, boolean isJoined, Reader reader) throws SQLException, InterruptedException {
        Reply reply = call.beginIn(isJoined).await();
        long kind = reply.number();
        while (kind == LOOKUP) {
            Lookup lookup = new Lookup(reply);
            try {
                reader.read(lookup);
                Reply started = Native.invoke(Native::continueLookup, lookup.handle);
                reply = new Call(started, call.client().settings()).await();
            } finally {
                Native.invoke(Native::endLookup, lookup.handle);
            }
            kind = reply.number();
        }
        if (kind != RUN) {
            return new Start(null, reply.text(), reply.text());
        }
        Lease lease = Lease.receive(reply);
        lease.deferRelease();
        return new Start(lease, null, null);
    }

    Duration connectionWait() {
        return connectionWait;
    }

    Transaction transaction(Connection connection, Transaction.Boundaries boundaries) throws SQLException {
        return Transaction.ofLookup(handle, connection, boundaries);
    }
}

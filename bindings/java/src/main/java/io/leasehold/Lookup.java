package io.leasehold;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import javax.sql.DataSource;

/** A read of the row of a call or a job without its lease. The engine asks for it, because a marker is only a hint. */
final class Lookup {
    /** The kinds of reply in {@code idempotent.rs}. Any other is a replay. */
    private static final long RUN = 1;
    private static final long LOOKUP = 2;

    private final long handle;
    private final Duration connectionWait;

    /** The way to the database of a call or a job. */
    interface Reader {
        /** Returns whether the work would run in a transaction that is open. */
        boolean isJoined();

        /** Runs the phase {@code look} on a connection, and gives that back. */
        void read(Lookup lookup) throws SQLException;
    }

    /** Reads on a connection of its own. */
    record FromSource(DataSource source, String name) implements Reader {
        @Override
        public boolean isJoined() {
            return false;
        }

        @Override
        public void read(Lookup lookup) throws SQLException {
            Connection connection = ConnectionWait.borrow(source, name, () -> lookup.connectionWait);
            OwnTransaction.runAlone(source, connection, lookup::transaction, Transaction.Phase.LOOK);
        }
    }

    /** Reads on a connection that the starter lends. */
    record ThroughSpring(SpringWork.Route route) implements Reader {
        @Override
        public boolean isJoined() {
            return route.isJoined();
        }

        @Override
        public void read(Lookup lookup) {
            route.lend(connection -> {
                Transaction look = lookup.transaction(connection, Transaction.Boundaries.JOINED);
                try {
                    look.run(Transaction.Phase.LOOK);
                } finally {
                    if (!look.end()) {
                        Connections.discard(connection);
                    }
                }
            });
        }
    }

    /** How a call has begun: with its lease, or else with an earlier result as JSON and as text. */
    record Start(Lease lease, String json, String text) {
    }

    /** Reads a reply that {@link #isAskedBy} has found. {@link #end} must follow. */
    Lookup(Reply reply) {
        reply.number();
        handle = reply.number();
        connectionWait = reply.duration();
    }

    static boolean isAskedBy(Reply reply) {
        return reply.peekNumber() == LOOKUP;
    }

    /** Begins a call with {@code db}. */
    static Start begin(IdempotentCall call, Reader reader) throws SQLException, InterruptedException {
        Reply reply = settle(call.beginIn(reader.isJoined()).await(), call.client().settings(), reader);
        if (reply.number() != RUN) {
            return new Start(null, reply.text(), reply.text());
        }
        Lease lease = Lease.receive(reply);
        lease.deferRelease();
        return new Start(lease, null, null);
    }

    /** Answers each lookup, and returns the first reply that is none. */
    static Reply settle(Reply first, ClientSettings client, Reader reader) throws SQLException, InterruptedException {
        Reply reply = first;
        while (isAskedBy(reply)) {
            Lookup lookup = new Lookup(reply);
            try {
                reader.read(lookup);
                reply = lookup.goOn(client).await();
            } finally {
                lookup.end();
            }
        }
        return reply;
    }

    /** Starts a call whose result is that of the interrupted one, or another lookup. */
    Call goOn(ClientSettings client) {
        return new Call(Native.invoke(Native::continueLookup, handle), client);
    }

    void end() {
        Native.invoke(Native::endLookup, handle);
    }

    private Transaction transaction(Connection connection, Transaction.Boundaries boundaries) throws SQLException {
        return Transaction.ofLookup(handle, connection, boundaries);
    }
}

package io.leasehold;

import java.util.Map;

/** Watches a lease or term that the application must end itself, and warns if it no longer can. */
final class Grant extends Monitor.Watch {
    private static final long NO_THREAD = -1;

    private final ClientState client;
    private final Kind kind;
    private final String name;
    private final long handle;
    /** The thread that waited for it. A reference would keep that thread's class loader alive. */
    private final long acquirer;
    private volatile boolean isAbandoned;
    private volatile boolean hasDeadline;

    private enum Kind {
        LEASE(Native::check, Native::letExpire),
        TERM(Native::checkTerm, Native::letTermExpire);

        private final Native.Function check;
        private final Native.Function letExpire;

        Kind(Native.Function check, Native.Function letExpire) {
            this.check = check;
            this.letExpire = letExpire;
        }
    }

    private Grant(ClientState client, Object holder, Kind kind, String name, long handle, Thread acquirer) {
        super(holder);
        this.client = client;
        this.kind = kind;
        this.name = name;
        this.handle = handle;
        this.acquirer = acquirer == null ? NO_THREAD : acquirer.getId();
        client.grants().add(this);
    }

    /** Watches a lease. {@code acquirer} is {@code null} for the result of a future. */
    static Grant of(ClientState client, Lease lease, Thread acquirer) {
        Grant grant = new Grant(client, lease, Kind.LEASE, lease.name(), lease.handle(), acquirer);
        grant.hasDeadline = lease.hasDeadline();
        return grant;
    }

    static Grant of(ClientState client, Term term, String name, Thread acquirer) {
        return new Grant(client, term, Kind.TERM, name, term.handle(), acquirer);
    }

    /** Notes that the lease ends by itself, so that dropping it is no mistake. */
    void setDeadline() {
        hasDeadline = true;
    }

    void end() {
        client.grants().remove(this);
        clear();
    }

    /** A thread that closes the client is taken to have finished its own work, but another may still be working. */
    void clientClosed() {
        if (isAbandoned || acquirer == Thread.currentThread().getId()) {
            letExpire();
        }
    }

    void letExpire() {
        Native.invoke(kind.letExpire, handle);
    }

    @Override
    void dropped() {
        abandon("a " + (kind == Kind.LEASE ? "lease" : "term") + " of " + name + " was dropped without being closed");
    }

    /** Notes that no code can end the grant any more. It stays held, since work may go on without a reference. */
    void abandon(String why) {
        clear();
        isAbandoned = true;
        if (client.isClosed()) {
            letExpire();
        } else if (!hasDeadline && isValid()) {
            Mistakes.after("unreleased-lease", Map.of("cause", why));
        }
        Monitor.repeat(this::freeOnceEnded);
    }

    private boolean isValid() {
        return !new Reply(kind.check.apply(handle, new Request().bytes())).isFailure();
    }

    /** Returns whether to look again. */
    private boolean freeOnceEnded() {
        if (isValid()) {
            return true;
        }
        end();
        if (kind == Kind.LEASE) {
            Native.invoke(Native::forgetLease, handle);
        } else {
            Call.async(() -> new Call(Native::resign, handle));
        }
        return false;
    }
}

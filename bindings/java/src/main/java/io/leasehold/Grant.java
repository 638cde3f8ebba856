package io.leasehold;

import java.util.Map;

/** Watches a lease or term that the application must end itself, and warns if it no longer can. */
final class Grant extends Monitor.Watch {
    private final ClientState client;
    private final Kind kind;
    private final String name;
    private final long handle;
    private volatile boolean hasDeadline;

    private enum Kind {
        LEASE(Native::check),
        TERM(Native::checkTerm);

        private final Native.Function check;

        Kind(Native.Function check) {
            this.check = check;
        }
    }

    private Grant(ClientState client, Object holder, Kind kind, String name, long handle) {
        super(holder);
        this.client = client;
        this.kind = kind;
        this.name = name;
        this.handle = handle;
        client.grants().add(this);
    }

    static Grant of(ClientState client, Lease lease) {
        Grant grant = new Grant(client, lease, Kind.LEASE, lease.name(), lease.handle());
        grant.hasDeadline = lease.hasDeadline();
        return grant;
    }

    static Grant of(ClientState client, Term term, String name) {
        return new Grant(client, term, Kind.TERM, name, term.handle());
    }

    /** Notes that the lease ends by itself, so that dropping it is no mistake. */
    void setDeadline() {
        hasDeadline = true;
    }

    void end() {
        client.grants().remove(this);
        clear();
    }

    @Override
    void dropped() {
        abandon("a " + (kind == Kind.LEASE ? "lease" : "term") + " of " + name + " was dropped without being closed");
    }

    /** Notes that no code can end the grant any more. It stays held, since work may go on without a reference. */
    void abandon(String why) {
        clear();
        if (!hasDeadline && isValid()) {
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

package io.leasehold;

import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;

/**
 * What Java knows of a client until its engine stops. It must not refer to the {@link ClientHandle}, which it watches.
 */
final class ClientState extends Monitor.Watch {
    private final long handle;
    private final ThreadHolds holds = new ThreadHolds();
    private final Set<Grant> grants = ConcurrentHashMap.newKeySet();
    private final Set<String> checkedPeriods = ConcurrentHashMap.newKeySet();
    private final KeyWarnings keyWarnings;
    private volatile boolean isClosed;
    private volatile long expireAt;

    ClientState(ClientHandle client, long handle, Runnable onStop) {
        super(client);
        this.handle = handle;
        keyWarnings = new KeyWarnings(handle);
        BooleanSupplier check = this::check;
        Monitor.repeat(check);
        ExitHook.retain();
        // This call also keeps the binding's threads running.
        Call.async(() -> new Call(Native::clientStopped, handle)).whenComplete((nothing, error) -> {
            Monitor.cancel(check);
            ExitHook.release();
            onStop.run();
            Logs.flush();
        });
    }

    ThreadHolds holds() {
        return holds;
    }

    /** The leases and terms that the application must end itself. */
    Set<Grant> grants() {
        return grants;
    }

    KeyWarnings keyWarnings() {
        return keyWarnings;
    }

    boolean isClosed() {
        return isClosed;
    }

    /** Returns whether a period is used for the first time. */
    boolean isNewPeriod(String period) {
        return checkedPeriods.add(period);
    }

    /** Notes that the current thread has closed the client. The remaining grants are renewed for {@code grace}. */
    void closed(Duration grace) {
        if (!isClosed) {
            expireAt = System.nanoTime() + grace.toNanos();
            isClosed = true;
            grants.forEach(Grant::clientClosed);
        }
    }

    @Override
    void dropped() {
        Native.invoke(Native::forgetClient, handle);
    }

    private boolean check() {
        if (isClosed && System.nanoTime() - expireAt >= 0) {
            grants.forEach(Grant::letExpire);
        }
        holds.removeEnded((thread, lease) -> Grant.of(this, lease, null).abandon(
                "the thread \"" + thread.getName() + "\" has ended without unlocking " + lease.name()));
        return true;
    }
}

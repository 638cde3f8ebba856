package io.leasehold;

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

    ClientState(ClientHandle client, long handle, Runnable onStop) {
        super(client);
        this.handle = handle;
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

    /** Returns whether a period is used for the first time. */
    boolean isNewPeriod(String period) {
        return checkedPeriods.add(period);
    }

    /** Forgets what an earlier test has left. */
    void reset() {
        holds.markLostAsReset();
        checkedPeriods.clear();
    }

    @Override
    void dropped() {
        Native.invoke(Native::forgetClient, handle);
    }

    private boolean check() {
        holds.removeEnded((thread, lease) -> Grant.of(this, lease).abandon(
                "the thread \"" + thread.getName() + "\" has ended without unlocking " + lease.name()));
        return true;
    }
}

package io.leasehold;

import java.lang.ref.Reference;

/** The means to use a client. The client, its locks and its jobs share one, and it is reclaimed with the last. */
final class ClientHandle {
    private final long handle;
    private final ClientSettings settings;
    private final ClientState state;

    ClientHandle(long handle, boolean isStrict, Runnable onStop) {
        this.handle = handle;
        settings = new ClientSettings(new Namespace(Native.invoke(Native::namespace, handle).text()), isStrict);
        state = new ClientState(this, handle, onStop);
    }

    ClientState state() {
        return state;
    }

    ClientSettings settings() {
        return settings;
    }

    Namespace namespace() {
        return settings.namespace();
    }

    boolean isStrict() {
        return settings.isStrict();
    }

    /** Returns the number by which the engine knows this client. */
    long id() {
        return handle;
    }

    Reply invoke(Native.Function function, Request request) {
        try {
            return Native.invoke(function, handle, request);
        } finally {
            Reference.reachabilityFence(this);
        }
    }

    /** Starts a call, which keeps the native client open by itself. */
    Call call(Native.Function function, Request request) {
        return new Call(invoke(function, request), settings);
    }
}

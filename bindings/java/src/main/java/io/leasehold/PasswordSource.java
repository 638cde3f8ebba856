package io.leasehold;

import java.util.function.Supplier;

/** Answers the engine's requests for a password. The engine waits on a thread for that purpose, with a time limit. */
final class PasswordSource {
    private final long handle;
    private final Supplier<String> supplier;
    private volatile Throwable failure;

    /** Listens until {@link #close}. Without a supplier, it does nothing. */
    PasswordSource(Supplier<String> supplier) {
        this.supplier = supplier;
        handle = supplier == null
                ? Native.NO_HANDLE : Native.invoke(Native::newPasswordSource, Native.NO_HANDLE).number();
        if (supplier != null) {
            ClassLoader loader = Thread.currentThread().getContextClassLoader();
            Dispatcher.listen(handle, () -> Callbacks.execute(() -> Threads.runWith(loader, this::answer)));
        }
    }

    long handle() {
        return handle;
    }

    /** Returns what the supplier last threw, or {@code null}. */
    Throwable failure() {
        return failure;
    }

    void close() {
        Dispatcher.forget(handle);
        refuse("the client was closed");
    }

    private void answer() {
        try {
            String password = supplier.get();
            if (password == null) {
                refuse("it returned null");
            } else {
                Native.invoke(Native::answerPassword, handle, new Request().flag(true).text(password));
            }
        } catch (Throwable thrown) {
            failure = thrown;
            // The engine logs this, and the exception's message may contain a secret.
            refuse("it threw " + thrown.getClass().getName());
        }
    }

    private void refuse(String reason) {
        Native.invoke(Native::answerPassword, handle, new Request().flag(false).text(reason));
    }
}

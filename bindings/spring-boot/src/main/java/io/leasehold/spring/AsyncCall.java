package io.leasehold.spring;

import io.leasehold.LeaseLostException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.Supplier;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** Waits for a lock without a thread, and holds it until the work is done, whatever its caller does. */
final class AsyncCall {
    private static final Log LOG = LogFactory.getLog(Locked.class);

    /** Begins the work once it may. The result {@code null} means that it is done. */
    @FunctionalInterface
    interface Start {
        CompletionStage<?> under(Holding holding) throws Throwable;
    }

    private AsyncCall() {
    }

    /** Returns a future of the work's result. Ending it from outside ends the wait, but never work that has begun. */
    static CompletableFuture<Object> run(LockRequest request, Start start) {
        CompletableFuture<Object> result = new CompletableFuture<>();
        CompletableFuture<? extends AutoCloseable> granted = request.acquireAsync();
        result.whenComplete((value, failure) -> granted.cancel(false));
        granted.whenComplete((grant, refusal) -> {
            if (request.isSkippedBy(refusal)) {
                result.complete(request.skippedValue());
            } else if (refusal != null) {
                result.completeExceptionally(refusal);
            } else if (result.isDone()) {
                request.release(request.holding(grant));
            } else {
                Holding holding = request.holding(grant);
                finish(request, begin(start, holding), () -> request.release(holding), result);
            }
        });
        return result;
    }

    /**
     * Releases when the work is done, and then completes {@code result}. That must not be derived from the work:
     * cancelling a derived future would skip the release, and the work goes on anyway.
     */
    static void finish(LockRequest request, CompletionStage<?> work,
            Supplier<CompletableFuture<LeaseLostException>> release, CompletableFuture<Object> result) {
        work.whenComplete((value, failure) -> release.get().thenAccept(loss -> {
            Throwable error = failure == null ? loss : failure;
            if (error == null) {
                result.complete(value);
            } else if (!result.completeExceptionally(error)) {
                LOG.warn(request.use().title() + " failed after its caller had stopped waiting", error);
            }
        }));
    }

    private static CompletionStage<?> begin(Start start, Holding holding) {
        try {
            CompletionStage<?> work = start.under(holding);
            return work == null ? CompletableFuture.completedFuture(null) : work;
        } catch (Throwable failure) {
            return CompletableFuture.failedFuture(failure);
        }
    }
}

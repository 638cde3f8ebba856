package io.leasehold.spring;

import io.leasehold.Lease;
import io.leasehold.LeaseLock;
import io.leasehold.LeaseLostException;
import io.leasehold.Leasehold;
import io.leasehold.ReentrantLeaseLock;
import java.time.Duration;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.aopalliance.intercept.MethodInvocation;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** One call of a {@link Locked} method. It decides when the method's work is over, and the core does the locking. */
final class LockedCall {
    private static final Log LOG = LogFactory.getLog(Locked.class);

    private final LockedMethod method;
    private final MethodInvocation invocation;
    private final String name;
    private final LeaseLock lock;
    private final Duration wait;

    @FunctionalInterface
    private interface Acquire {
        Lease run() throws InterruptedException;
    }

    @FunctionalInterface
    private interface Release extends AutoCloseable {
        @Override
        void close();
    }

    LockedCall(LockedMethod method, MethodInvocation invocation, Leasehold client, LeaseholdProperties defaults) {
        this.method = method;
        this.invocation = invocation;
        name = method.name(invocation.getArguments());
        lock = client.lock(name).ttl(method.ttl().orElse(defaults.getTtl()));
        wait = method.waitFor().orElse(defaults.getWaitFor());
    }

    Object run() throws Throwable {
        return method.isAsync() ? runUntilDone() : runOnThisThread();
    }

    private Object runOnThisThread() throws Throwable {
        Lease enclosing = CurrentLease.find(name);
        if (enclosing != null) {
            enclosing.check();
            return finished(CurrentLease.proceedWith(enclosing, invocation::proceed));
        }
        ReentrantLeaseLock entered = lock.reentrant();
        Lease lease = acquire(() -> {
            entered.lockWithin(wait);
            return entered.lease();
        });
        boolean outlivesCall = entered.getHoldCount() == 1 && Transactions.holdUntilEnd(method, lease, entered::unlock);
        Release release = outlivesCall ? lease::check : entered::unlock;
        try (release) {
            return finished(CurrentLease.proceedWith(lease, invocation::proceed));
        }
    }

    /** The lease belongs to the call and not to the thread, whose next call must wait for this one's future. */
    private CompletableFuture<Object> runUntilDone() throws Throwable {
        if (CurrentLease.find(name) != null || lock.reentrant().isHeldByCurrentThread()) {
            throw new IllegalStateException(method.title() + ": this thread already holds " + name
                    + ", and the returned future could outlast that. Call the method outside that lock.");
        }
        Lease lease = acquire(() -> lock.acquire(wait));
        CompletableFuture<Void> transaction = new CompletableFuture<>();
        if (!Transactions.holdUntilEnd(method, lease, () -> transaction.complete(null))) {
            transaction.complete(null);
        }
        CompletionStage<?> work;
        try {
            work = (CompletionStage<?>) CurrentLease.proceedWith(lease, invocation::proceed);
        } catch (Throwable failure) {
            release(lease, transaction).join();
            throw failure;
        }
        if (work == null) {
            release(lease, transaction).join();
            return null;
        }
        // Not derived from the work: cancelling a derived future would skip the release, and the work goes on anyway.
        CompletableFuture<Object> result = new CompletableFuture<>();
        work.whenComplete((value, failure) -> release(lease, transaction).thenAccept(loss -> {
            if (failure == null && loss == null) {
                result.complete(value);
            } else {
                result.completeExceptionally(failure == null ? loss : failure);
            }
        }));
        return result;
    }

    /** Returns a future of the lease's loss or of {@code null}. It does not wait for an open transaction. */
    private CompletableFuture<LeaseLostException> release(Lease lease, CompletableFuture<Void> transaction) {
        boolean isOpen = !transaction.isDone();
        CompletableFuture<LeaseLostException> released = transaction.thenCompose(ended -> lease.releaseAsync())
                .handle((nothing, error) -> error == null ? null : lossIn(error.getCause()));
        return isOpen ? CompletableFuture.completedFuture(null) : released;
    }

    private LeaseLostException lossIn(Throwable error) {
        if (error instanceof LeaseLostException loss) {
            return loss;
        }
        LOG.warn("cannot release " + name + ", which ends with its TTL", error);
        return null;
    }

    private Lease acquire(Acquire acquire) throws Exception {
        try {
            return acquire.run();
        } catch (InterruptedException interrupted) {
            String message = method.title() + " was interrupted while it waited for " + name;
            throw Body.forInterrupt(interrupted, invocation.getMethod(), message);
        }
    }

    /** Waits for a future that the method's declaration did not announce, or that has no callbacks. */
    private static Object finished(Object value) {
        if ((value instanceof CompletionStage<?> stage ? stage.toCompletableFuture() : value) instanceof Future<?> it) {
            await(it);
        } else if (value != null) {
            DeferredWork.refuse(value.getClass());
        }
        return value;
    }

    /** An interrupt does not end the wait, because it would not end the work. */
    private static void await(Future<?> future) {
        boolean interrupted = false;
        while (!future.isDone()) {
            try {
                future.get();
            } catch (InterruptedException interrupt) {
                interrupted = true;
            } catch (ExecutionException | CancellationException forTheCaller) {
                break;
            }
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }
}

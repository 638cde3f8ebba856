package io.leasehold.spring;

import io.leasehold.BusyException;
import io.leasehold.Lease;
import io.leasehold.LeaseLostException;
import io.leasehold.ReentrantLeaseLock;
import io.leasehold.SpringScope;
import io.leasehold.SpringWork;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.function.Consumer;
import org.aopalliance.intercept.MethodInvocation;

/**
 * One call of a {@link Locked} method whose thread waits for the lock. It decides when the method's work is over, and
 * the core does the locking.
 */
final class LockedCall {
    private final LockRequest request;
    private final MethodInvocation invocation;
    private final CallerTransaction caller = CallerTransaction.current();
    /** Whether the core defers the release to the end of the caller's transaction. */
    private boolean isKeptByCore;

    @FunctionalInterface
    private interface Acquire {
        Holding run() throws InterruptedException;
    }

    @FunctionalInterface
    private interface Release extends AutoCloseable {
        @Override
        void close();
    }

    LockedCall(LockRequest request, MethodInvocation invocation) {
        this.request = request;
        this.invocation = invocation;
    }

    Object runOnThisThread() throws Throwable {
        Optional<Holding> enclosing = request.enclosing();
        if (enclosing.isPresent()) {
            enclosing.get().check();
            return proceed(enclosing.get(), false);
        }
        return request.isReentrant() ? runEntered() : runWithOwnLease();
    }

    /** The lease belongs to the call and not to the thread, whose next call must wait for this one's future. */
    CompletableFuture<Object> runUntilDone() throws Throwable {
        request.requireNotHeld();
        Holding holding = acquire(request::acquire);
        if (holding == null) {
            return CompletableFuture.completedFuture(request.skippedValue());
        }
        CompletionStage<?> work;
        MethodCall.of(invocation).setHoldings(List.of(holding));
        try {
            holding.lease().ifPresent(this::begin);
            work = (CompletionStage<?>) CurrentLease.proceedWith(holding, invocation::proceed);
        } catch (Throwable failure) {
            release(holding, endOfTransaction(holding)).join();
            throw failure;
        }
        CompletableFuture<Void> transaction = endOfTransaction(holding);
        if (work == null) {
            release(holding, transaction).join();
            return null;
        }
        CompletableFuture<Object> result = new CompletableFuture<>();
        AsyncCall.finish(request, work, () -> release(holding, transaction), result);
        return result;
    }

    private Object runEntered() throws Throwable {
        ReentrantLeaseLock entered = request.reentrant();
        Holding holding = acquire(request::enter);
        return holding == null ? request.skippedValue() : runThen(holding, entered.getHoldCount() == 1, lease -> {
            if (entered.getHoldCount() == 1 && !keepFenced(lease) && needsHold()) {
                Transactions.holdUntilEnd(lease, entered::unlock);
                lease.check();
            } else {
                entered.unlock();
            }
        });
    }

    private Object runWithOwnLease() throws Throwable {
        Holding holding = acquire(request::acquire);
        return holding == null ? request.skippedValue() : runThen(holding, true, lease -> {
            if (!keepFenced(lease) && needsHold()) {
                Transactions.keepUntilEnd(request.use(), lease);
                lease.check();
            } else {
                lease.close();
            }
        });
    }

    /** Ties a new lease to the transaction in which the method will run. */
    private void begin(Lease lease) {
        LockUse use = request.use();
        MethodCall call = MethodCall.of(invocation);
        if (use.db().isEmpty()) {
            call.noteUnfenced(lease);
        }
        if (use.isWithoutDb()) {
            call.noteUnrelated(lease);
            return;
        }
        // A semaphore protects no data, so it does not matter what was loaded before it.
        if (use.access() != Access.PERMIT && !isBorrowed(lease)) {
            call.noteNewLock(use.title(), lease);
        }
        if (use.db().isPresent() || use.access() != Access.EXCLUSIVE) {
            return;
        }
        if (!caller.exists()) {
            // The caller may be the work of in(dataSource).
            SpringScope.begin(request.lock(), lease);
        } else if (caller.isInProgress()) {
            caller.onJoin(() -> keepInCurrentTransaction(lease));
        }
    }

    /** Under another transaction manager, the current transaction ends before the caller's. */
    private void keepInCurrentTransaction(Lease lease) {
        if (CallerTransaction.isCurrent()) {
            SpringScope.begin(request.lock(), lease);
            isKeptByCore = true;
        }
    }

    /** Returns whether the caller's transaction has taken over the lease of a lock with {@code db}. */
    private boolean keepFenced(Lease lease) {
        return request.use().db().isPresent() && caller.isJoined() && SpringScope.keepFenced(request.lock(), lease);
    }

    /** Returns whether the starter itself must hold the lease until the caller's transaction ends. */
    private boolean needsHold() {
        LockUse use = request.use();
        if (use.isWithoutDb() || isKeptByCore || !caller.isJoined()) {
            return false;
        }
        return use.db().isPresent() || caller.isInProgress();
    }

    private Object runThen(Holding holding, boolean isNew, Consumer<Lease> end) throws Throwable {
        if (holding.lease().isEmpty()) {
            return proceed(holding, false);
        }
        Release release = () -> end.accept(holding.lease().get());
        try (release) {
            if (isNew) {
                begin(holding.lease().get());
            }
            return proceed(holding, isNew);
        }
    }

    /** {@code isNew} says that the lease is this call's, and not one that its caller holds. */
    private Object proceed(Holding holding, boolean isNew) throws Throwable {
        MethodCall call = MethodCall.of(invocation);
        List<DatabaseRun> runs = databaseRuns(holding, isNew);
        runs.forEach(call::add);
        try {
            return finished(CurrentLease.proceedWith(holding, invocation::proceed));
        } catch (BusyException busy) {
            // A caller's transaction can only roll back now, which a skip would hide.
            if (runs.stream().anyMatch(run -> run.isBlockedBy(busy)) && !caller.isJoined() && isSkippedBy(busy)) {
                return request.skippedValue();
            }
            throw busy;
        }
    }

    /** Returns whether a lock without {@code db} has got a lease that its transaction has kept, and so adds nothing. */
    private boolean isBorrowed(Lease lease) {
        List<Lease> parts = SpringWork.partsOf(lease);
        return request.use().db().isEmpty() && parts.size() == 1 && parts.get(0) != lease;
    }

    private List<DatabaseRun> databaseRuns(Holding holding, boolean isNew) {
        List<DatabaseRun> runs = new ArrayList<>();
        request.use().db().ifPresent(db -> {
            // A lock with db never fails open.
            Lease lease = holding.lease().orElseThrow();
            for (Lease part : SpringWork.partsOf(lease)) {
                SpringWork work = SpringWork.under(part, db.maxIdle(), request.waitFor());
                runs.add(new DatabaseRun(request.use().title(), DatabaseRun.Kind.LOCK, work, isCommitted -> {
                    if (isCommitted && isNew) {
                        SpringWork.noteSettled(lease);
                    }
                }));
            }
        });
        return runs;
    }

    private boolean isSkippedBy(BusyException busy) {
        boolean isSkipped = request.isSkippedBy(busy);
        if (isSkipped) {
            MethodCall.of(invocation).setUndone("its @Locked found the lock busy");
        }
        return isSkipped;
    }

    private CompletableFuture<Void> endOfTransaction(Holding holding) {
        CompletableFuture<Void> end = new CompletableFuture<>();
        if (needsHold() && holding.lease().isPresent()) {
            Transactions.holdUntilEnd(holding.lease().get(), () -> end.complete(null));
        } else {
            end.complete(null);
        }
        return end;
    }

    /** Returns a future of the lease's loss or of {@code null}. It does not wait for an open transaction. */
    private CompletableFuture<LeaseLostException> release(Holding holding, CompletableFuture<Void> transaction) {
        boolean isOpen = !transaction.isDone();
        CompletableFuture<LeaseLostException> released = transaction.thenCompose(ended -> request.release(holding));
        return isOpen ? CompletableFuture.completedFuture(null) : released;
    }

    /** Returns {@code null} if the call is skipped. */
    private Holding acquire(Acquire acquire) throws Exception {
        String title = request.use().title();
        EventLoops.warnIfBlocked(title, request.lock(), "return a Mono or a CompletableFuture from it");
        try {
            return acquire.run();
        } catch (BusyException busy) {
            if (isSkippedBy(busy)) {
                return null;
            }
            throw busy;
        } catch (InterruptedException interrupted) {
            String message = title + " was interrupted while it waited for " + request;
            throw Body.forInterrupt(interrupted, invocation.getMethod(), message);
        }
    }

    /** Waits for a future that the method's declaration did not announce, or that has no callbacks. */
    static Object finished(Object value) {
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

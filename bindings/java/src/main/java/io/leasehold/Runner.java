package io.leasehold;

import java.util.Arrays;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.Flow;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.BaseStream;

/** Runs the application's work under a lease, for both locks and jobs. */
final class Runner {
    private Runner() {
    }

    /** Reads the result of an acquire, does the work if that is a grant, and ends the lease. */
    @FunctionalInterface
    interface Body<T> {
        T run(Reply reply) throws Exception;
    }

    /**
     * Waits for a call without a thread, and then runs the body on one. Completing the future from outside cancels the
     * call, or interrupts the body.
     */
    static <T> CompletableFuture<T> async(Supplier<Call> start, Body<T> body) {
        return async(new CompletableFuture<>(), start, body);
    }

    /** Like the other {@code async}, for a body that needs to know its future. */
    static <T> CompletableFuture<T> async(CompletableFuture<T> future, Supplier<Call> start, Body<T> body) {
        ClassLoader loader = Thread.currentThread().getContextClassLoader();
        CompletableFuture<Reply> replied = Call.async(start, Function.identity(), Lease::discardUnread);
        future.whenComplete((result, error) -> replied.cancel(false));
        replied.whenCompleteAsync((reply, error) -> {
            if (error != null) {
                future.completeExceptionally(error);
            } else {
                Threads.runWith(loader, () -> run(future, body, reply));
            }
        }, Callbacks::execute);
        return future;
    }

    /**
     * Gives a blocking call to an executor. That happens on the caller's thread and before the wait, because an
     * executor copies context such as the MDC from the thread that submits, and a task in its queue must hold no lock.
     * Completing the future from outside drops the call, or interrupts it.
     */
    static <T> CompletableFuture<T> submit(Executor executor, Callable<T> call) {
        return submit(new CompletableFuture<>(), executor, call);
    }

    /** Like the other {@code submit}, for a call that needs to know its future. */
    static <T> CompletableFuture<T> submit(CompletableFuture<T> future, Executor executor, Callable<T> call) {
        Arguments.required(executor, "executor").execute(() -> {
            boolean wasInterrupted = Thread.currentThread().isInterrupted();
            FutureTask<T> task = taskOf(future, call);
            task.run();
            // Not every executor keeps the interrupt of a cancelled task from its next one.
            if (task.isCancelled() && !wasInterrupted) {
                Thread.interrupted();
            }
        });
        return future;
    }

    private static <T> void run(CompletableFuture<T> future, Body<T> body, Reply reply) {
        AtomicBoolean hasStarted = new AtomicBoolean();
        taskOf(future, () -> {
            hasStarted.set(true);
            return body.run(reply);
        }).run();
        if (!hasStarted.get()) {
            Lease.discardUnread(reply);
        }
    }

    /** Returns a task that completes the future, and is cancelled if other code does that first. */
    private static <T> FutureTask<T> taskOf(CompletableFuture<T> future, Callable<T> call) {
        FutureTask<T> task = new FutureTask<>(call) {
            @Override
            protected void set(T result) {
                super.set(result);
                future.complete(result);
            }

            @Override
            protected void setException(Throwable failure) {
                super.setException(failure);
                future.completeExceptionally(failure);
            }
        };
        future.whenComplete((result, error) -> task.cancel(true));
        return task;
    }

    /**
     * Waits for work that was left to a future. An interrupt cancels that only if the lease is lost, because a
     * cancelled future is done while its code still runs.
     *
     * @param lease the work's lease, or {@code null} if its lock has failed open
     * @return whether there was another interrupt, which the caller must restore
     */
    static boolean complete(Object value, Lease lease) throws InterruptedException {
        boolean wasInterrupted = false;
        Object result = value;
        while (asFuture(result) instanceof Future<?> future) {
            try {
                result = future.get();
            } catch (ExecutionException failed) {
                restoreInterrupt(wasInterrupted);
                throw new CompletionException(failed.getCause());
            } catch (InterruptedException interrupt) {
                if (lease != null && !lease.isValid()) {
                    future.cancel(true);
                    throw interrupt;
                }
                wasInterrupted = true;
            }
        }
        if (isLazy(result)) {
            throw new IllegalArgumentException("the work returned a " + result.getClass().getName()
                    + ", which would run without the lock: consume it in the work, or return a future");
        }
        return wasInterrupted;
    }

    /** Returns the value of work, once any future that it stands for is done. */
    static <T> T finished(T value, Lease lease) throws InterruptedException {
        restoreInterrupt(complete(value, lease));
        return value;
    }

    /** Throws a checked exception through work that cannot declare it. The caller of that work must declare it. */
    @SuppressWarnings("unchecked")
    static <E extends Exception> E undeclared(Exception failure) throws E {
        throw (E) failure;
    }

    static void restoreInterrupt(boolean wasInterrupted) {
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private static Object asFuture(Object value) {
        return value instanceof CompletionStage<?> stage ? stage.toCompletableFuture() : value;
    }

    private static boolean isLazy(Object value) {
        return value instanceof BaseStream || value != null && isPublisher(value.getClass());
    }

    /** Reactor and RxJava are not dependencies, so their interface is known only by its name. */
    private static boolean isPublisher(Class<?> type) {
        return type != null && (type == Flow.Publisher.class || type.getName().equals("org.reactivestreams.Publisher")
                || isPublisher(type.getSuperclass())
                || Arrays.stream(type.getInterfaces()).anyMatch(Runner::isPublisher));
    }
}

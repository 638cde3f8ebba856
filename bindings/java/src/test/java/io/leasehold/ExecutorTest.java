package io.leasehold;

import static io.leasehold.support.Await.TIMEOUT;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.support.Await;
import io.leasehold.support.WithClients;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.Semaphore;
import java.util.function.BiFunction;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** {@code runAsync} on the application's executor. */
class ExecutorTest extends WithClients {
    /** Stands for the MDC. */
    private static final ThreadLocal<String> REQUEST = new ThreadLocal<>();
    private static final JsonCodec<String> QUOTES = new JsonCodec<>() {
        @Override
        public String toJson(String value) {
            return '"' + value + '"';
        }

        @Override
        public String fromJson(String json) {
            return json.replace("\"", "");
        }
    };

    private final ExecutorService pool = Executors.newSingleThreadExecutor(task -> new Thread(task, "pool"));
    /** Each method that takes an executor. */
    private final List<BiFunction<Callable<String>, Executor, CompletableFuture<String>>> forms = List.of(
            (work, executor) -> client.lock("a").runAsync(lease -> work.call(), executor),
            (work, executor) -> client.lock("a").runAsync(TIMEOUT, lease -> work.call(), executor),
            (work, executor) -> client.job("a").runAsync(run -> work.call(), executor)
                    .thenApply(result -> ((JobResult.Ran<String>) result).value()),
            (work, executor) -> client.idempotent("text").runAsync(lease -> work.call(), executor),
            (work, executor) -> client.idempotent("json").runAsync(QUOTES, lease -> work.call(), executor));

    @AfterEach
    void stopPool() {
        pool.shutdownNow();
    }

    @Test
    void theWorkHasTheContextThatTheExecutorCopiesFromTheCaller() throws Exception {
        Executor copying = task -> {
            String request = REQUEST.get();
            pool.execute(() -> {
                REQUEST.set(request);
                task.run();
            });
        };
        REQUEST.set("request 17");
        for (var form : forms) {
            Callable<String> work = () -> REQUEST.get() + " on " + Thread.currentThread().getName();
            assertThat(Await.result(form.apply(work, copying))).isEqualTo("request 17 on pool");
        }
        assertThat(other.list("")).isEmpty();
    }

    @Test
    void anExceptionFailsTheFuture() {
        IOException failure = new IOException("disk full");
        for (var form : forms) {
            Future<String> failed = form.apply(() -> {
                throw failure;
            }, pool);
            assertThatThrownBy(() -> Await.result(failed)).cause().isSameAs(failure);
        }
        assertThat(other.list("")).isEmpty();
    }

    @Test
    void aRejectedOrQueuedTaskHoldsNoLock() {
        pool.shutdown();
        List<Runnable> queue = new ArrayList<>();
        for (var form : forms) {
            assertThatThrownBy(() -> form.apply(() -> "ran", pool)).isInstanceOf(RejectedExecutionException.class);
            assertThatThrownBy(() -> form.apply(() -> "ran", null)).hasMessage("executor must not be null");
            assertThat(form.apply(() -> "ran", queue::add)).isNotDone();
        }
        assertThat(queue).hasSameSizeAs(forms);
        assertThat(other.list("")).isEmpty();
    }

    @Test
    void aTaskThatIsCancelledInTheQueueNeverRuns() throws Exception {
        List<Runnable> queue = new ArrayList<>();
        client.job("a").runAsync(run -> "ran", queue::add).cancel(true);
        queue.forEach(Runnable::run);
        assertThat(history("a")).isEmpty();
    }

    @Test
    void cancellingEndsTheWait() throws Exception {
        try (Lease held = other.lock("a").acquire()) {
            Future<String> busy = client.lock(held.name()).runAsync(Duration.ZERO, lease -> "ran", pool);
            assertThatThrownBy(() -> Await.result(busy)).hasCauseInstanceOf(BusyException.class);
            Future<String> waiting = client.lock("a").runAsync(lease -> "ran", pool);
            awaitWaiters("a", 1);
            waiting.cancel(false);
            awaitWaiters("a", 0);
        }
    }

    @Test
    void cancelledWorkKeepsItsLockAndLeavesNoInterruptBehind() throws Exception {
        List<Runnable> queue = new ArrayList<>();
        CountDownLatch started = new CountDownLatch(1);
        Semaphore finish = new Semaphore(0);
        CompletableFuture<Boolean> sawInterrupt = new CompletableFuture<>();
        Future<Boolean> running = client.lock("a").runAsync(lease -> {
            started.countDown();
            finish.acquireUninterruptibly();
            return sawInterrupt.complete(Thread.currentThread().isInterrupted());
        }, queue::add);
        Future<Boolean> interruptedAfter = Await.inThread(() -> {
            queue.forEach(Runnable::run);
            return Thread.interrupted();
        });
        started.await();
        running.cancel(true);
        assertThat(other.lock("a").tryAcquire()).isEmpty();
        finish.release();
        assertThat(Await.result(sawInterrupt)).isTrue();
        assertThat(Await.result(interruptedAfter)).isFalse();
        assertThat(isFree("a")).isTrue();
    }
}

package io.leasehold.shedlock;

import static io.leasehold.shedlock.Configurations.forAnHour;
import static java.time.Duration.ZERO;
import static java.time.Duration.ofMillis;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.LeaseLostException;
import io.leasehold.Leasehold;
import io.leasehold.support.Await;
import io.leasehold.support.History;
import io.leasehold.support.RedisServer;
import io.leasehold.support.WithClients;
import java.io.IOException;
import java.util.concurrent.CompletableFuture;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.LockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockingTaskExecutor.Task;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.junit.jupiter.api.Test;

/** What the provider records, and when it obeys a pause. */
class RecordingTest extends WithClients {
    private static final Task FAILS = () -> {
        throw new IOException("a secret");
    };

    @Test
    void onlyAWrappedExecutorRecordsAnException() throws Throwable {
        LockingTaskExecutor plain = new DefaultLockingTaskExecutor(new LeaseholdLockProvider(client));
        LockingTaskExecutor wrapped = new FailureRecordingExecutor(plain);
        assertThrows(IOException.class, () -> plain.executeWithLock(FAILS, forAnHour("x")));
        assertThrows(IOException.class, () -> wrapped.executeWithLock(FAILS, forAnHour("x")));
        assertThat(wrapped.executeWithLock(() -> 7, forAnHour("x")).getResult()).isEqualTo(7);
        wrapped.executeWithLock((Runnable) () -> LeaseholdLockProvider.recordFailure("x", "no rows"), forAnHour("x"));
        assertThat(history("x")).containsExactly("ok", "failed java.io.IOException", "ok", "failed no rows");
    }

    @Test
    void aReturnedFutureCountsOnlyIfItHasAlreadyFailed() throws Throwable {
        LockingTaskExecutor executor =
                new FailureRecordingExecutor(new DefaultLockingTaskExecutor(new LeaseholdLockProvider(client)));
        executor.executeWithLock(() -> CompletableFuture.failedFuture(new IOException()), forAnHour("x"));
        executor.executeWithLock(() -> new CompletableFuture<>(), forAnHour("x"));
        assertThat(history("x")).containsExactly("failed java.io.IOException", "ok");
    }

    @Test
    void aCaughtFailureOfAnInnerTaskDoesNotFailTheOuterRun() throws Throwable {
        LockingTaskExecutor executor =
                new FailureRecordingExecutor(new DefaultLockingTaskExecutor(new LeaseholdLockProvider(client)));
        Task outer = () -> {
            assertThrows(IOException.class, () -> executor.executeWithLock(FAILS, forAnHour("inner")));
            assertThrows(IOException.class, () -> executor.executeWithLock(FAILS, forAnHour("outer")));
        };
        executor.executeWithLock(outer, forAnHour("outer"));
        assertThat(history("inner")).containsExactly("failed java.io.IOException");
        assertThat(history("outer")).containsExactly("ok");
    }

    @Test
    void aWrappedLossIsNotRecordedAsTheTasksOwnFailure() throws Exception {
        try (RedisServer redis = new RedisServer(directory); Leasehold node = Leasehold.connect(redis.url())) {
            LockProvider provider = LeaseholdLockProvider.builder(node).noOldProvider().ttl(Await.SHORT).build();
            LockingTaskExecutor executor = new FailureRecordingExecutor(new DefaultLockingTaskExecutor(provider));
            Task task = () -> {
                CompletableFuture<LeaseLostException> loss = new CompletableFuture<>();
                LeaseholdLockProvider.currentLease("x").onLost(loss::complete);
                redis.send("DEL lock:x");
                throw new IllegalStateException(Await.result(loss));
            };
            assertThrows(IllegalStateException.class, () -> executor.executeWithLock(task, forAnHour("x")));
            assertThat(History.of(directory, redis.url(), "x")).singleElement().asString().startsWith("lost");
        }
    }

    @Test
    void aRunThatOutlastsLockAtMostForIsRecorded() throws Exception {
        SimpleLock lock = new LeaseholdLockProvider(client).lock(Configurations.of("x", ofMillis(1), ZERO)).get();
        Await.until(() -> isFree("x"));
        lock.unlock();
        assertThat(history("x")).containsExactly("at_most");
    }

    @Test
    void aPauseIsObeyedOnlyOnRequest() throws Exception {
        cli("pause", "x", "--for=10m");
        assertThat(LeaseholdLockProvider.builder(client).respectPauses(true).build().lock(forAnHour("x"))).isEmpty();
        assertThat(new LeaseholdLockProvider(client).lock(forAnHour("x"))).hasValueSatisfying(SimpleLock::unlock);
    }
}

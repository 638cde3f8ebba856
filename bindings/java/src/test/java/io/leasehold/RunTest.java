package io.leasehold;

import static io.leasehold.support.Await.SHORT;
import static io.leasehold.support.Await.TIMEOUT;
import static io.leasehold.support.Await.result;
import static io.leasehold.support.Await.until;
import static io.leasehold.support.Environment.newName;
import static java.time.Duration.ZERO;
import static java.time.Duration.ofMinutes;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.support.Await;
import io.leasehold.support.Warnings;
import io.leasehold.support.WithClients;
import java.io.IOException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** {@code LeaseLock.run} and {@code runAsync}, and the lease that a job's work receives. */
class RunTest extends WithClients {
    @Test
    void returnsOrThrowsAndAlwaysReleases() throws Exception {
        LeaseLock lock = client.lock("a");
        assertThat(lock.<Boolean, RuntimeException>run(lease -> isFree("a"))).isFalse();
        assertThat(isFree("a")).isTrue();
        IOException failure = new IOException();
        assertThat(assertThrows(IOException.class, () -> lock.run(TIMEOUT, lease -> {
            throw failure;
        }))).isSameAs(failure);
        assertThat(assertThrows(ExecutionException.class, () -> result(lock.runAsync(lease -> {
            throw failure;
        }))).getCause()).isSameAs(failure);
        assertThrows(IllegalArgumentException.class, () -> lock.run(lease -> Stream.of(1)));
        lock.run(lease -> {
            try (lease) {
                return null;
            }
        });
        assertThat(isFree("a")).isTrue();
    }

    @Test
    void holdsTheLockUntilAReturnedFutureIsDone() throws Exception {
        CompletableFuture<String> inner = new CompletableFuture<>();
        Future<?> run = client.lock("a").runAsync(lease -> inner);
        until(() -> inner.getNumberOfDependents() > 0);
        assertThrows(BusyException.class, () -> other.lock("a").run(ZERO, lease -> null));
        inner.complete("done");
        result(run);
        assertThat(isFree("a")).isTrue();
    }

    @Test
    void anInterruptDoesNotReleaseBeforeAReturnedFutureIsDone() throws Exception {
        CompletableFuture<String> inner = new CompletableFuture<>();
        Future<Boolean> run = Await.inThread(() -> {
            client.lock("a").run(lease -> {
                Thread.currentThread().interrupt();
                return inner;
            });
            return Thread.interrupted();
        });
        until(() -> inner.isDone() || inner.getNumberOfDependents() > 0);
        assertThat(isFree("a")).isFalse();
        assertThat(inner.complete("done")).isTrue();
        assertThat(result(run)).isTrue();
        assertThat(isFree("a")).isTrue();
    }

    @Test
    void aLossIsThrownAndInterruptsOnlyOnRequest() throws Exception {
        LeaseLock lock = client.lock("a").maxHold(SHORT);
        LeaseLostException lost = assertThrows(LeaseLostException.class, () -> lock.interruptOnLoss().run(lease -> {
            Thread.sleep(TIMEOUT.toMillis());
            return null;
        }));
        assertThat(lost.getSuppressed()[0]).isInstanceOf(InterruptedException.class);
        assertThat(Thread.interrupted()).isFalse();
        assertThrows(LeaseLostException.class, () -> lock.run(lease -> {
            until(() -> !lease.isValid());
            Thread.sleep(100);
            return null;
        }));
        assertThrows(IllegalStateException.class, () -> lock.interruptOnLoss().acquire());
    }

    @Test
    void cancellingEndsTheWaitOrInterruptsTheWork() throws Exception {
        CountDownLatch started = new CountDownLatch(1);
        Future<?> working = client.lock("a").runAsync(lease -> {
            started.countDown();
            Thread.sleep(ofMinutes(10).toMillis());
            return null;
        });
        started.await();
        Future<?> waiting = other.lock("a").fair().runAsync(TIMEOUT, lease -> null);
        awaitWaiters("a", 1);
        waiting.cancel(false);
        awaitWaiters("a", 0);
        working.cancel(false);
        until(() -> isFree("a"));
    }

    @Test
    void aJobThatEndsItsOwnLeaseIsStillDone() throws Exception {
        String name = newName();
        Warnings warnings = new Warnings(name);
        assertThat(client.job(name).key("1").run(run -> {
            try (Lease lease = run.lease()) {
                lease.check();
            }
            return isFree(name);
        })).isEqualTo(new JobResult.Ran<>(false));
        assertThat(warnings.all()).isEmpty();
        assertThat(((JobResult.Skipped<?>) other.job(name).key("1").run(run -> 0)).reason())
                .isEqualTo(JobResult.Reason.DONE);

        client.job(name).run(run -> {
            run.lease().release();
            run.lease().releaseWithCooldown(ofMinutes(10));
            return run.check();
        });
        assertThat(warnings.all()).singleElement().asString().contains("LH0582");
        assertThat(other.inspect(name).cooldown()).isPresent();
    }
}

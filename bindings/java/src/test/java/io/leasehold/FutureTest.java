package io.leasehold;

import static io.leasehold.support.Await.PAST_SHORT;
import static io.leasehold.support.Await.SHORT;
import static io.leasehold.support.Await.result;
import static io.leasehold.support.Await.until;
import static java.time.Duration.ofMillis;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.support.WithClients;
import java.util.List;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class FutureTest extends WithClients {
    @Test
    void completesWithALeaseOrOurException() throws Exception {
        Lease lease = result(client.lock("a").acquireAsync());
        assertThat(result(other.lock("a").tryAcquireAsync())).isEmpty();
        assertThat(assertThrows(ExecutionException.class, () -> result(other.lock("a").acquireAsync(ofMillis(50)))))
                .hasCauseInstanceOf(TimedOutException.class);
        CompletableFuture<Lease> next = other.lock("a").acquireAsync();
        result(lease.releaseAsync());
        assertThat(result(next).token()).isGreaterThan(lease.token());
    }

    @Test
    void cancellationAndTimeoutsLeaveTheQueue() throws Exception {
        Lease held = other.lock("a").acquire();
        CompletableFuture<Lease> cancelled = client.lock("a").fair().acquireAsync();
        awaitWaiters("a", 1);
        cancelled.cancel(false);
        awaitWaiters("a", 0);

        CompletableFuture<Lease> timed = client.lock("a").fair().acquireAsync();
        awaitWaiters("a", 1);
        assertThat(assertThrows(ExecutionException.class, () -> result(timed.orTimeout(1, TimeUnit.MILLISECONDS))))
                .hasCauseInstanceOf(TimeoutException.class);
        awaitWaiters("a", 0);
        held.release();
        assertThat(isFree("a")).isTrue();
    }

    @Test
    void aGrantThatRacesWithCancellationIsReleased() throws Exception {
        Random random = new Random(31);
        for (int round = 0; round < 300; round++) {
            CompletableFuture<Lease> future = client.lock("race:" + round).acquireAsync();
            LockSupport.parkNanos(random.nextInt(2_000_000));
            if (!future.cancel(false)) {
                result(future).release();
            }
        }
        // A leaked lease would be renewed forever.
        until(() -> other.list("race:").isEmpty());
    }

    @Test
    void aContinuationThatBlocksDelaysNothingElse() throws Exception {
        Lease gate = other.lock("first").acquire();
        Lease bystander = client.lock("bystander").ttl(SHORT).acquire();
        CountDownLatch sleeping = new CountDownLatch(1);
        CountDownLatch othersDone = new CountDownLatch(1);
        CompletableFuture<Long> slow = client.lock("first").ttl(SHORT).acquireAsync().thenApply(first -> {
            try {
                sleeping.countDown();
                Thread.sleep(PAST_SHORT.toMillis());
                othersDone.await();
                client.lock("second").acquire().release();
                return first.check();
            } catch (InterruptedException error) {
                throw new IllegalStateException(error);
            }
        });
        gate.release();
        sleeping.await();
        result(result(client.lock("third").acquireAsync()).releaseAsync());
        othersDone.countDown();
        assertThat(result(slow)).isGreaterThan(gate.token());
        assertThat(bystander.isValid()).isTrue();
    }

    @Test
    void manyFuturesOfOneThreadTakeTurns() throws Exception {
        AtomicInteger inside = new AtomicInteger();
        List<CompletableFuture<Integer>> all = IntStream.range(0, 200)
                .mapToObj(task -> (task % 2 == 0 ? client : other).lock("a").acquireAsync().thenCompose(lease -> {
                    int holders = inside.incrementAndGet();
                    Thread.yield();
                    inside.decrementAndGet();
                    return lease.releaseAsync().thenApply(released -> holders);
                }))
                .toList();
        for (CompletableFuture<Integer> holders : all) {
            assertThat(result(holders)).isOne();
        }
    }
}

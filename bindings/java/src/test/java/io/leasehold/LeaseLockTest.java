package io.leasehold;

import static io.leasehold.support.Await.SHORT;
import static io.leasehold.support.Await.TIMEOUT;
import static io.leasehold.support.Await.inThread;
import static io.leasehold.support.Await.result;
import static io.leasehold.support.Await.until;
import static java.time.Duration.ZERO;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofMinutes;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.LeaseLostException.Reason;
import io.leasehold.support.WithClients;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;

class LeaseLockTest extends WithClients {
    @Test
    void excludesOthersAndNamesTheHolder() throws Exception {
        long token;
        try (Lease lease = client.lock("order:17").note("zoë 🔒").acquire(ofSeconds(5))) {
            token = lease.check();
            assertThat(other.lock("order:17").tryAcquire()).isEmpty();
            BusyException busy = assertThrows(BusyException.class, () -> other.lock("order:17").acquire(ZERO));
            assertThat(busy.code()).isEqualTo("LH0011");
            Holder holder = busy.holder().orElseThrow();
            assertThat(holder.pid()).isEqualTo(ProcessHandle.current().pid());
            assertThat(holder.note()).isEqualTo("zoë 🔒");
            assertThat(holder.token()).isEqualTo(token);
            assertThat(assertThrows(TimedOutException.class, () -> other.lock("order:17").acquire(ofMillis(50))))
                    .hasMessageStartingWith("LH0012: ");
        }
        assertThat(other.lock("order:17").tryAcquire().orElseThrow().token()).isGreaterThan(token);
    }

    @Test
    void aBackgroundReleaseFreesTheLockWithoutAskingTheStoreForItsResult() throws Exception {
        LeaseLock lock = client.lock("a").releaseInBackground().ttl(ofMinutes(10));
        lock.acquire().release();
        lock.tryAcquire().orElseThrow().release();
        until(() -> isFree("a"));
        Lease background = lock.acquire();
        Lease awaited = client.lock("b").ttl(ofMinutes(10)).acquire();
        other.breakLeaseNow("a", background.token());
        other.breakLeaseNow("b", awaited.token());
        background.release();
        assertThrows(LeaseLostException.class, awaited::release);
    }

    @Test
    void anInterruptLeavesTheQueue() throws Exception {
        Lease held = other.lock("a").acquire();
        CompletableFuture<Boolean> statusAfter = new CompletableFuture<>();
        Future<?> waiter = inThread(() -> {
            assertThrows(InterruptedException.class, () -> client.lock("a").fair().acquire());
            return statusAfter.complete(Thread.currentThread().isInterrupted());
        });
        awaitWaiters("a", 1);
        waiter.cancel(true);
        assertThat(result(statusAfter)).isFalse();
        awaitWaiters("a", 0);
        held.release();
        assertThat(isFree("a")).isTrue();
    }

    @Test
    void anInterruptedThreadDoesNotAcquireButStillReleases() throws Exception {
        Lease lease = client.lock("a").acquire();
        Thread.currentThread().interrupt();
        lease.close();
        assertThrows(InterruptedException.class, () -> client.lock("b").acquire());
        assertThat(isFree("a") && isFree("b")).isTrue();
    }

    @Test
    void sharesReadLocksAndPermits() throws Exception {
        client.readLock("config").acquire();
        assertThat(other.readLock("config").tryAcquire()).isPresent();
        assertThat(other.writeLock("config").tryAcquire()).isEmpty();

        Lease first = client.semaphore("smtp", 2).acquire();
        assertThat(other.semaphore("smtp", 2).tryAcquire()).isPresent();
        assertThat(other.semaphore("smtp", 2).tryAcquire()).isEmpty();
        first.release();
        assertThat(other.semaphore("smtp", 2).tryAcquire()).isPresent();
    }

    @Test
    void aSemaphoresLimitCanChange() throws Exception {
        assertThat(client.inspect("smtp").limit()).isEmpty();
        Lease old = client.semaphore("smtp", 2).acquire();
        LeaseLock raised = client.semaphore("smtp", 3);
        assertThat(raised.tryAcquire()).isPresent();
        assertThat(raised.tryAcquire()).isEmpty();
        assertThat(client.inspect("smtp").limit()).hasValue(2);
        old.release();
        assertThat(raised.tryAcquire()).isPresent();
        assertThat(raised.tryAcquire()).isPresent();
        assertThat(client.inspect("smtp").limit()).hasValue(3);
    }

    @Test
    void takesAllLocksOrNone() throws Exception {
        try (Lease both = client.lockAll("b", "a", "b").acquire()) {
            assertThat(both.tokens().keySet()).containsExactly("a", "b");
            assertThat(both.tokens().get("b")).isEqualTo(other.inspect("b").holders().get(0).token());
            assertThat(other.lockAll("b", "c").tryAcquire()).isEmpty();
            until(() -> isFree("c"));
        }
        assertThat(other.list("")).isEmpty();
    }

    @Test
    void aLossIsReportedEverywhere() throws Exception {
        CompletableFuture<LeaseLostException> reported = new CompletableFuture<>();
        Lease lease = client.lock("a").ttl(SHORT).acquire().onLost(reported::complete);
        assertThat(other.breakLeaseNow("a", lease.token())).isTrue();
        assertThat(result(reported).code()).isEqualTo("LH0031");
        assertThat(lease.isValid()).isFalse();
        assertThat(assertThrows(LeaseLostException.class, lease::check).reason()).isEqualTo(result(reported).reason());
        CompletableFuture<LeaseLostException> late = new CompletableFuture<>();
        lease.onLost(late::complete);
        assertThat(result(late).reason()).isNotEqualTo(Reason.RELEASED);
        assertThrows(LeaseLostException.class, lease::close);
    }

    @Test
    void aLossThatOnlyTheReleaseFindsIsReported() throws Exception {
        for (boolean isAsync : List.of(false, true)) {
            CompletableFuture<LeaseLostException> early = new CompletableFuture<>();
            CompletableFuture<LeaseLostException> late = new CompletableFuture<>();
            Lease lease = client.lock("a").ttl(ofMinutes(30)).acquire().onLost(early::complete);
            assertThat(other.breakLeaseNow("a", lease.token())).isTrue();
            assertThrows(Exception.class, isAsync ? lease.releaseAsync()::join : lease::close);
            lease.onLost(late::complete);
            assertThat(List.of(result(early).reason(), result(late).reason())).doesNotContain(Reason.RELEASED);
        }
    }

    @Test
    void aBrokenLockStaysClosedUntilItsHolderReleases() throws Exception {
        Lease lease = client.lock("a").ttl(ofMinutes(30)).acquire();
        assertThat(other.breakLease("a", lease.token())).isTrue();
        assertThat(other.lock("a").tryAcquire()).isEmpty();
        assertThrows(LeaseLostException.class, lease::close);
        other.lock("a").acquire(TIMEOUT).close();
    }

    @Test
    void aReleaseIsNotALoss() throws Exception {
        CompletableFuture<LeaseLostException> reported = new CompletableFuture<>();
        Lease lease = client.lock("a").acquire().onLost(reported::complete);
        lease.release();
        lease.onLost(reported::complete);
        Thread.sleep(300);
        assertThat(reported).isNotDone();
    }

    @Test
    void theDeadlineMovesAndReleases() throws Exception {
        Lease lease = client.lock("a").acquire();
        lease.setDeadline(ofMinutes(5));
        lease.ensure(ofSeconds(10));
        lease.setDeadline(ofMillis(1));
        assertThat(other.lock("a").acquire(ofSeconds(20)).token()).isGreaterThan(lease.token());
        assertThat(assertThrows(LeaseLostException.class, lease::check).reason()).isEqualTo(Reason.HELD_TOO_LONG);
    }

    @Test
    void maxHoldEndsTheLease() throws Exception {
        CompletableFuture<LeaseLostException> reported = new CompletableFuture<>();
        client.lock("a").maxHold(SHORT).acquire().onLost(reported::complete);
        assertThat(result(reported).reason()).isEqualTo(Reason.HELD_TOO_LONG);
    }

    @Test
    void cooldownsOutlastTheRelease() throws Exception {
        client.lock("a").atLeast(ofMinutes(5)).acquire().release();
        client.lock("b").acquire().releaseWithCooldown(ofMinutes(5));
        for (String name : List.of("a", "b")) {
            assertThat(assertThrows(BusyException.class, () -> other.lock(name).acquire(ZERO)).cooldown().orElseThrow())
                    .isBetween(ofMinutes(3), ofMinutes(5));
        }
    }

    @Test
    void theGarbageCollectorDoesNotRelease() throws Exception {
        client.lock("a").acquire();
        System.gc();
        Thread.sleep(200);
        assertThat(isFree("a")).isFalse();
    }

    @Test
    void useAfterCloseIsAnException() throws Exception {
        Lease released = client.lock("released").acquire();
        released.close();
        released.close();
        assertThat(assertThrows(LeaseLostException.class, released::check).reason()).isEqualTo(Reason.RELEASED);
        assertThrows(LeaseLostException.class, () -> released.setDeadline(TIMEOUT));
        assertThrows(LeaseLostException.class, () -> released.ensure(ofSeconds(1)));

        Lease held = other.lock("held").acquire();
        Future<Lease> waiter = inThread(() -> client.lock("held").fair().acquire());
        awaitWaiters("held", 1);
        Lease kept = client.lock("kept").acquire();
        client.close();
        client.close();
        assertThat(assertThrows(ExecutionException.class, () -> result(waiter)))
                .hasCauseInstanceOf(ConfigException.class);
        assertThrows(ConfigException.class, () -> client.lock("a").acquire());
        assertThrows(ConfigException.class, () -> client.inspect("a"));
        assertThrows(ConfigException.class, () -> client.election("a").campaign());
        assertThat(client.lock("a").acquireAsync()).isCompletedExceptionally();
        kept.release();
        assertThat(isFree("kept")).isTrue();
        held.close();
    }

    @Test
    void aPanicIsAnException() throws Exception {
        Lease lease = client.lock("a").acquire();
        // A request without its arguments makes the native side panic.
        LeaseholdException error =
                assertThrows(LeaseholdException.class, () -> Native.invoke(Native::setDeadline, lease.handle()));
        assertThat(error.code()).isEqualTo("LH0999");
        assertThrows(RuntimeException.class, () -> Native.check(lease.handle(), null));
        lease.release();
        assertThat(isFree("a")).isTrue();
    }

    @Test
    void rejectsBadArguments() throws Exception {
        for (String name : List.of("", "a\0b", "x".repeat(513))) {
            assertThat(assertThrows(ConfigException.class, () -> client.lock(name).acquire()).code())
                    .isEqualTo("LH0004");
        }
        assertThrows(IllegalArgumentException.class, () -> client.lock("a\ud800").acquire());
        assertThrows(NullPointerException.class, () -> client.lock(null));
        assertThrows(NullPointerException.class, () -> client.lock("a").acquire(null));
        assertThrows(IllegalArgumentException.class, () -> client.lock("a").acquire(ofSeconds(-1)));
        assertThrows(IllegalArgumentException.class, () -> client.semaphore("a", 0));
        assertThrows(IllegalArgumentException.class, () -> client.lockAll());
        assertThrows(LeaseholdException.class, () -> client.lock("a").ttl(ZERO).acquire());
        assertThat(assertThrows(ConfigException.class, () -> Leasehold.connect("redys://u:hunter2@127.0.0.1")))
                .hasMessageNotContaining("hunter2");
        assertThat(client.lock("a").acquire(ChronoUnit.FOREVER.getDuration()).isValid()).isTrue();
    }

    @Test
    void namesAreUtf8AndTakeTheNamespace() throws Exception {
        try (Leasehold staging = Leasehold.builder().url(url).namespace("staging").program("shop").connect()) {
            assertThat(staging.lock("订单:🔒").acquire().name()).isEqualTo("订单:🔒");
            assertThat(staging.list("")).containsExactly("订单:🔒");
            assertThat(other.inspect("staging:订单:🔒").holders().get(0).program()).isEqualTo("shop");
        }
    }
}

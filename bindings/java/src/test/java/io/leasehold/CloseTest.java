package io.leasehold;

import static io.leasehold.support.Await.PAST_SHORT;
import static io.leasehold.support.Await.SHORT;
import static io.leasehold.support.Await.inThread;
import static io.leasehold.support.Await.result;
import static io.leasehold.support.Await.until;
import static io.leasehold.support.Environment.newName;
import static java.time.Duration.ZERO;
import static java.time.Duration.ofMinutes;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.support.Warnings;
import io.leasehold.support.WithClients;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** A framework may close the client before the work that uses it has ended. */
class CloseTest extends WithClients {
    private final String name = newName();
    private final Warnings warnings = new Warnings(name);

    @Test
    void workOfEveryKindKeepsItsLeaseAndFinishes() throws Exception {
        CountDownLatch started = new CountDownLatch(6);
        CountDownLatch mayEnd = new CountDownLatch(1);
        LeaseLock.Work<Long, RuntimeException> work = lease -> {
            started.countDown();
            mayEnd.await();
            return lease.check();
        };
        ShedLockRun shedLock = ShedLockRun.begin(client, "shedlock", SHORT, ZERO, Optional.empty()).orElseThrow();
        List<Future<?>> running = List.of(
                client.job("job").key("1").ttl(SHORT).runAsync(run -> work.run(run.lease())),
                inThread(() -> client.job("blocking").key("1").ttl(SHORT).run(run -> work.run(run.lease()))),
                client.lock(name).ttl(SHORT).runAsync(work),
                inThread(() -> {
                    try (Lease lease = client.lock("block").ttl(SHORT).acquire()) {
                        return work.run(lease);
                    }
                }),
                inThread(() -> {
                    ReentrantLeaseLock lock = client.lock("reentrant").ttl(SHORT).reentrant();
                    lock.lock();
                    work.run(lock.lease());
                    lock.unlock();
                    return null;
                }),
                inThread(() -> {
                    try (Term term = client.election("leader").ttl(SHORT).campaign()) {
                        started.countDown();
                        assertThat(term.sleep(ofMinutes(10))).isFalse();
                        mayEnd.await();
                        return term.check();
                    }
                }));
        started.await();
        client.close();
        assertThrows(ConfigException.class, () -> client.lock("new").tryAcquire());
        assertThrows(TimedOutException.class, () -> other.lock(name).acquire(PAST_SHORT));
        assertThat(other.list("")).hasSize(7);

        mayEnd.countDown();
        shedLock.end(null, ZERO);
        for (Future<?> each : running) {
            result(each);
        }
        assertThat(other.list("")).isEmpty();
        assertThat(other.job("job").key("1").run(run -> 0)).isInstanceOf(JobResult.Skipped.class);
        assertThat(other.job("blocking").key("1").run(run -> 0)).isInstanceOf(JobResult.Skipped.class);
        assertThat(history("job")).startsWith("ok");
        assertThat(history("shedlock")).containsExactly("ok");
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Environment#urls")
    void aReleaseWorksAfterTheClose(String store) throws Exception {
        try (Leasehold next = Leasehold.connect(store)) {
            Leasehold closed = Leasehold.connect(store);
            Lease lease = closed.lock(name).acquire();
            closed.close();
            until(() -> warnings.contain("closed with leases held"));
            assertThat(next.lock(name).tryAcquire()).isEmpty();
            lease.release();
            assertThat(next.inspect(name).holders()).isEmpty();
        }
    }

    @Test
    void aLeaseIsRenewedAfterTheCloseWhoeverHasIt() throws Exception {
        Lease own = client.lock("own").ttl(SHORT).acquire();
        result(client.lock(name).ttl(SHORT).acquireAsync());
        result(inThread(client.lock("ended").ttl(SHORT).reentrant()::tryLock));
        client.close();
        until(() -> {
            System.gc();
            Thread.sleep(100);
            return warnings.contain("was dropped");
        });
        assertThrows(TimedOutException.class, () -> other.lock(name).acquire(PAST_SHORT));
        assertThat(other.list("")).containsExactlyInAnyOrder("own", name, "ended");
        own.release();
        assertThat(isFree("own")).isTrue();
    }
}

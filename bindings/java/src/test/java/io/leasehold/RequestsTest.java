package io.leasehold;

import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.support.Await;
import io.leasehold.support.Requests;
import io.leasehold.support.WithClients;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

/** How many requests a call makes at a busy lock. */
class RequestsTest extends WithClients {
    @Test
    void aTryLooksUpTheHolderOnlyToNameIt() throws Exception {
        try (Leasehold counted = Leasehold.builder().url(url).collectMetrics(true).connect();
                Lease held = other.lock("a").acquire()) {
            LeaseLock lock = counted.lock(held.name());
            List<Callable<Boolean>> tries = List.of(
                    () -> lock.tryAcquire().isPresent(),
                    () -> Await.result(lock.tryAcquireAsync()).isPresent(),
                    () -> lock.reentrant().tryLock(),
                    () -> lock.reentrant().tryLock(0, TimeUnit.SECONDS),
                    () -> lock.failOpen().tryAcquire().isPresent(),
                    () -> Await.result(lock.failOpen().tryAcquireAsync()).isPresent(),
                    () -> lock.failOpen().reentrant().tryLock(0, TimeUnit.SECONDS));
            for (Callable<Boolean> attempt : tries) {
                assertThat(attempt.call()).isFalse();
                assertThat(Requests.takeFrom(counted)).isEqualTo(new Requests(1, 0));
            }
            assertThat(assertThrows(BusyException.class, () -> lock.acquire(Duration.ZERO)).holder()).isPresent();
            assertThat(Requests.takeFrom(counted)).isEqualTo(new Requests(1, 1));
        }
    }
}

package io.leasehold;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.support.WithClients;
import org.junit.jupiter.api.Test;

/** Emptying the store {@code memory:} between tests. */
class ResetTest extends WithClients {
    @Test
    void aJobRunsAgainAndAHolderIsTold() throws InterruptedException {
        try (Leasehold memory = Leasehold.connect("memory:")) {
            Job job = memory.job("import").key("17");
            Lease old = memory.lock("a").tryAcquire().orElseThrow();
            assertThat(job.run(run -> 1)).isInstanceOf(JobResult.Ran.class);
            memory.reset();
            assertThat(job.run(run -> 2)).isInstanceOf(JobResult.Ran.class);
            assertThatThrownBy(old::check).isInstanceOf(LeaseLostException.class);
            try (Lease next = memory.lock("a").tryAcquire().orElseThrow()) {
                assertThat(next.token()).isGreaterThan(old.token());
            }
        }
    }

    @Test
    void aThreadThatNeverUnlockedLocksAfresh() {
        try (Leasehold memory = Leasehold.connect("memory:")) {
            ReentrantLeaseLock lock = memory.lock("a").reentrant();
            lock.lock();
            lock.lock();
            memory.reset();
            assertThatThrownBy(lock::unlock).isInstanceOf(LeaseLostException.class);
            lock.lock();
            assertThat(lock.getHoldCount()).isOne();
            lock.unlock();
            assertThat(memory.list("")).isEmpty();
        }
    }

    @Test
    void anotherStoreRefusesAndKeepsItsLeases() {
        try (Lease lease = client.lock("a").tryAcquire().orElseThrow()) {
            assertThatThrownBy(client::reset).isInstanceOf(UnsupportedException.class).hasMessageContaining("memory:");
            assertThat(other.inspect("a").holders().get(0).token()).isEqualTo(lease.check());
        }
    }
}

package io.leasehold;

import static io.leasehold.support.Await.SHORT;
import static io.leasehold.support.Await.TIMEOUT;
import static io.leasehold.support.Await.inThread;
import static io.leasehold.support.Await.result;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.support.Environment;
import io.leasehold.support.RedisServer;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

class StoresTest {
    private static final int ROUNDS = 10;

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Environment#urls")
    void threadsOfTwoClientsNeverOverlap(String url) throws Exception {
        String name = Environment.newName();
        // Not synchronised, so it also depends on the lock's memory effects.
        List<Long> tokens = new ArrayList<>();
        try (Leasehold first = Leasehold.connect(url); Leasehold second = Leasehold.connect(url)) {
            List<Future<?>> threads = new ArrayList<>();
            for (Leasehold client : List.of(first, first, second, second)) {
                ReentrantLeaseLock lock = client.lock(name).reentrant();
                threads.add(inThread(() -> {
                    for (int round = 0; round < ROUNDS; round++) {
                        lock.lock();
                        tokens.add(lock.lease().check());
                        Thread.sleep(1);
                        tokens.add(lock.lease().check());
                        lock.unlock();
                    }
                    return null;
                }));
            }
            for (Future<?> thread : threads) {
                result(thread);
            }
        }
        assertThat(tokens).hasSize(8 * ROUNDS).isSorted();
        assertThat(tokens.stream().distinct()).hasSize(4 * ROUNDS);
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Environment#urls")
    void everyPrimitiveWorksOnASmallStack(String url) throws Exception {
        FutureTask<JobResult<Long>> task = new FutureTask<>(() -> {
            try (Leasehold client = Leasehold.builder().url(url).namespace(Environment.newName()).connect()) {
                ReentrantReadWriteLeaseLock both = client.lock("config").reentrantReadWrite();
                both.writeLock().lock();
                both.readLock().lock();
                both.writeLock().unlock();
                assertThat(client.writeLock("config").tryAcquire()).isEmpty();
                both.readLock().unlock();
                client.semaphore("permits", 2).acquire().release();
                client.lockAll("a", "b").acquire(TIMEOUT).release();
                client.election("leader").campaign().close();
                return client.job("job").period("daily").run(JobRun::check);
            }
        });
        // Rust code that overflows a thread's stack would crash the JVM. The tests' unoptimised library needs about
        // 300 KB for a job, and an optimised one less than 160 KB.
        new Thread(null, task, "small", 384 * 1024).start();
        assertThat(result(task)).isInstanceOf(JobResult.Ran.class);
    }

    @Test
    void anOutageIsAnErrorAndThenALoss(@TempDir Path directory) throws Exception {
        try (RedisServer redis = new RedisServer(directory);
                Leasehold client = Leasehold.builder().url(redis.url()).timeout(SHORT).connect()) {
            CompletableFuture<LeaseLostException> reported = new CompletableFuture<>();
            client.lock("short").ttl(SHORT).acquire().onLost(reported::complete);
            Lease lasting = client.lock("long").ttl(TIMEOUT).acquire();
            redis.kill();
            StoreException error = assertThrows(StoreException.class, () -> client.lock("a").tryAcquire());
            assertThat(error.code()).isEqualTo("LH0101");
            assertThat(error.isRetryable()).isTrue();
            assertThat(result(reported).reason()).isEqualTo(LeaseLostException.Reason.EXPIRED);
            lasting.close();
        }
    }
}

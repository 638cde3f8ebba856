package io.leasehold;

import static io.leasehold.support.Await.SHORT;
import static io.leasehold.support.Await.TIMEOUT;
import static io.leasehold.support.Await.inThread;
import static io.leasehold.support.Await.result;
import static io.leasehold.support.Await.until;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofMinutes;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.JobResult.Ran;
import io.leasehold.JobResult.Reason;
import io.leasehold.JobResult.Skipped;
import io.leasehold.support.Warnings;
import io.leasehold.support.WithClients;
import java.io.IOException;
import java.time.LocalTime;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class StandbyTest extends WithClients {
    private static Job standingBy(Leasehold host, String name) {
        return host.job(name).period("365d").standby(ofMinutes(10));
    }

    /** A caller that has failed leaves the retry to the others for half a TTL. */
    private static Job retrying(Leasehold host, String name) {
        return standingBy(host, name).ttl(SHORT).retries(2).retryDelay(ofMillis(10));
    }

    private static Job retryingSlowly(Leasehold host, String name) {
        return standingBy(host, name).retries(1).retryDelay(ofMinutes(5));
    }

    private static int fail(JobRun run) throws IOException {
        throw new IOException("attempt " + run.attempt());
    }

    private static int succeedInThird(JobRun run) throws IOException {
        return run.attempt() == 3 ? 3 : fail(run);
    }

    private static Throwable failureOf(Future<?> future) {
        return assertThrows(ExecutionException.class, () -> result(future)).getCause();
    }

    @Test
    void aFailureIsLoggedAndRetried() throws Exception {
        Warnings warnings = new Warnings("of retried has failed");
        assertThat(retrying(client, "retried").run(StandbyTest::succeedInThird)).isEqualTo(new Ran<>(3));
        assertThat(warnings.all()).hasSize(2);
        assertThat(result(retrying(client, "async").runAsync(StandbyTest::succeedInThird))).isEqualTo(new Ran<>(3));
    }

    @Test
    void theLastExceptionStands() {
        Job job = client.job("a").key("v1").ttl(SHORT).retries(2).retryDelay(ofMillis(10));
        assertThat(assertThrows(IOException.class, () -> job.run(StandbyTest::fail))).hasMessage("attempt 3");
    }

    @Test
    void anErrorIsNotRetriedByItsCall() throws Exception {
        assertThrows(LinkageError.class, () -> retrying(client, "a").run(run -> {
            throw new LinkageError();
        }));
        assertThat(retrying(client, "a").run(JobRun::attempt)).isEqualTo(new Ran<>(2));
    }

    @Test
    void theInterruptOfATimeLimitIsNotAStop() throws Exception {
        JobResult<Integer> result = retrying(client, "a").atMost(SHORT).run(run -> {
            Thread.sleep(run.attempt() == 1 ? Long.MAX_VALUE : 0);
            return run.attempt();
        });
        assertThat(result).isEqualTo(new Ran<>(2));
        assertThat(Thread.interrupted()).isFalse();
    }

    @Test
    void aStopIsNotRetriedAndUsesNoRetry() {
        Job job = retrying(client, "a");
        assertThrows(InterruptedException.class, () -> job.run(run -> {
            Thread.currentThread().interrupt();
            return null;
        }));
        assertThrows(IllegalStateException.class, () -> job.run(run -> {
            throw new IllegalStateException(new InterruptedException());
        }));
        assertThat(assertThrows(IOException.class, () -> job.run(StandbyTest::fail))).hasMessage("attempt 5");
    }

    @Test
    void aStandbyTakesOverFromACancelledRunThatHidesItsInterrupt() throws Exception {
        CountDownLatch started = new CountDownLatch(1);
        Future<?> runner = standingBy(client, "a").runAsync(run -> {
            started.countDown();
            assertThrows(InterruptedException.class, () -> Thread.sleep(Long.MAX_VALUE));
            return fail(run);
        });
        started.await();
        Future<JobResult<Integer>> standby = standingBy(other, "a").runAsync(JobRun::attempt);
        Thread.sleep(500);
        runner.cancel(true);
        assertThat(result(standby)).isEqualTo(new Ran<>(2));
    }

    @Test
    void aFailedCallIsSkippedIfAnotherSucceeds() throws Exception {
        Warnings warnings = new Warnings("of overtaken has failed");
        Future<JobResult<Integer>> failed = retryingSlowly(client, "overtaken").runAsync(StandbyTest::fail);
        until(() -> warnings.contain("standing by"));
        assertThat(retryingSlowly(other, "overtaken").run(JobRun::attempt)).isEqualTo(new Ran<>(2));
        Skipped<Integer> skip = (Skipped<Integer>) result(failed);
        assertThat(skip.reason()).isEqualTo(Reason.DONE);
    }

    @Test
    void anInterruptEndsAStandby() throws Exception {
        Warnings warnings = new Warnings("of interrupted has failed");
        CompletableFuture<Thread> thread = new CompletableFuture<>();
        Future<?> failed = inThread(() -> {
            thread.complete(Thread.currentThread());
            return retryingSlowly(client, "interrupted").run(StandbyTest::fail);
        });
        until(() -> warnings.contain("standing by"));
        result(thread).interrupt();
        Throwable interrupt = failureOf(failed);
        assertThat(interrupt).isInstanceOf(InterruptedException.class);
        assertThat(interrupt.getSuppressed()).singleElement().isInstanceOf(IOException.class);
    }

    @Test
    void closingABusyClientEndsItsStandbys() throws Exception {
        Warnings warnings = new Warnings("of closed has failed");
        other.lock("a").run(held -> client.lock("unrelated").run(own -> {
            Future<?> blocked = standingBy(client, "a").runAsync(JobRun::attempt);
            Future<?> failed = retryingSlowly(client, "closed").runAsync(StandbyTest::fail);
            until(() -> warnings.contain("standing by"));
            client.close();
            assertThat(failureOf(blocked)).isInstanceOf(ConfigException.class);
            assertThat(failureOf(failed)).isInstanceOf(IOException.class);
            return null;
        }));
    }

    @Test
    void invalidOptionsAreRefused() {
        Job job = client.job("a");
        assertThrows(IllegalArgumentException.class, () -> job.retries(-1));
        Job markedAtStart = standingBy(client, "a").after(Job.After.START);
        for (Job invalid : List.of(job.standby(TIMEOUT), job.retries(1), job.retryDelay(TIMEOUT), markedAtStart)) {
            assertThat(assertThrows(ConfigException.class, () -> invalid.run(run -> 1)))
                    .hasMessageContaining("cannot be used");
        }
    }

    @Test
    void theDateOfAPeriodIsInItsZone() throws Exception {
        Job job = client.job("a").period("monthly").zone(ZoneOffset.ofHours(8));
        assertThat(job.run(run -> run.periodDate().orElseThrow().getDayOfMonth())).isEqualTo(new Ran<>(1));
        assertThat(client.job("b").run(JobRun::periodDate)).isEqualTo(new Ran<>(Optional.empty()));
    }

    @Test
    void aPeriodMayHaveSixFields() throws Exception {
        Job job = client.job("a").zone(ZoneOffset.UTC);
        JobResult<LocalTime> start = job.period("30 0 2 * * ?")
                .run(run -> LocalTime.ofInstant(run.periodStart().orElseThrow(), ZoneOffset.UTC));
        assertThat(start).isEqualTo(new Ran<>(LocalTime.of(2, 0, 30)));
        assertThat(client.job("b").key("v1").run(JobRun::periodStart)).isEqualTo(new Ran<>(Optional.empty()));
        assertThat(assertThrows(ConfigException.class, () -> job.period("0 0 2 * * 1").run(run -> 1)))
                .hasMessageContaining("MON");
    }

    @Test
    void aKeyIsNotATemplate() throws Exception {
        Job job = client.job("welcome").key("{user}");
        assertThat(assertThrows(ConfigException.class, () -> job.run(run -> 1)).code()).isEqualTo("LH0594");
        assertThat(job.verbatim().run(run -> 1)).isEqualTo(new Ran<>(1));
    }

    @Test
    void aSkipForAnotherKeyNamesWait() throws Exception {
        Warnings warnings = new Warnings("four-invoices");
        CountDownLatch skipped = new CountDownLatch(3);
        List<CompletableFuture<JobResult<Boolean>>> calls = Stream.of("a", "b", "c", "d")
                .map(key -> client.job("four-invoices").key(key).runAsync(run -> skipped.await(1, TimeUnit.MINUTES)))
                .map(call -> call.whenComplete((result, error) -> skipped.countDown())).toList();
        assertThat(calls.stream().map(CompletableFuture::join)).containsOnlyOnce(new Ran<>(true));
        until(() -> warnings.all().size() == 3);
        assertThat(warnings.all()).allMatch(text -> text.contains("nobody is doing the work") && text.contains("wait"));
    }
}

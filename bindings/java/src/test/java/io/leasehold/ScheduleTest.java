package io.leasehold;

import static io.leasehold.support.Await.SHORT;
import static io.leasehold.support.Await.TIMEOUT;
import static io.leasehold.support.Await.result;
import static io.leasehold.support.Await.until;
import static java.time.Duration.ZERO;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofMinutes;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.support.Child;
import io.leasehold.support.Warnings;
import io.leasehold.support.WithClients;
import java.io.IOException;
import java.time.Instant;
import java.time.ZoneId;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class ScheduleTest extends WithClients {
    private static Job yearly(Leasehold host) {
        return host.job("a").period("365d").ttl(SHORT);
    }

    /** Returns a job whose first attempt was stopped, so that a new schedule takes it over at once. */
    private Job unfinished() {
        assertThrows(InterruptedException.class, () -> yearly(client).standby(ofMinutes(1)).run(run -> {
            throw new InterruptedException();
        }));
        return yearly(client);
    }

    private static Object block(CountDownLatch started) throws InterruptedException {
        started.countDown();
        new CountDownLatch(1).await();
        return null;
    }

    @Test
    void twoHostsRunEachFiringOnce() throws Exception {
        List<Instant> firings = new CopyOnWriteArrayList<>();
        Job.Work<Boolean, RuntimeException> work = run -> firings.add(run.periodStart().orElseThrow());
        Schedule first = client.job("a").period("1s").schedule(work);
        Schedule second = other.job("a").period("1s").schedule(work);
        until(() -> firings.size() >= 3);
        first.close();
        second.close();
        assertThat(firings).doesNotHaveDuplicates().isSorted();
        assertThat(history("a")).contains("ok");
    }

    @Test
    void aFailureIsLoggedAndTheScheduleGoesOn() throws Exception {
        Warnings warnings = new Warnings("the job failing has failed");
        List<Instant> firings = new CopyOnWriteArrayList<>();
        Schedule schedule = client.job("failing").period("1s").schedule(run -> {
            firings.add(run.periodStart().orElseThrow());
            if (firings.size() == 1) {
                throw new IOException();
            } else if (firings.size() == 2) {
                throw new AssertionError();
            }
            return null;
        });
        until(() -> firings.size() >= 3);
        schedule.close();
        assertThat(firings).doesNotHaveDuplicates();
        assertThat(warnings.all()).hasSize(2);
        assertThat(history("failing")).containsSubsequence(
                "failed java.io.IOException", "failed java.lang.AssertionError", "ok");
    }

    @Test
    void aFailureIsRetriedWithinItsFiring() throws Exception {
        CompletableFuture<Integer> attempt = new CompletableFuture<>();
        unfinished().retries(2).retryDelay(ofMillis(10)).schedule(run -> {
            if (run.attempt() < 4) {
                throw new IOException();
            }
            return attempt.complete(run.attempt());
        });
        assertThat(result(attempt)).isEqualTo(4);
    }

    @Test
    void closeInterruptsAfterTheGraceAndAnotherHostTakesOver() throws Exception {
        CountDownLatch started = new CountDownLatch(1);
        Schedule first = unfinished().stopGrace(ZERO).schedule(run -> block(started));
        started.await();
        first.close();
        assertThat(first.awaitEnd(TIMEOUT)).isTrue();

        CompletableFuture<Integer> attempt = new CompletableFuture<>();
        yearly(other).schedule(run -> attempt.complete(run.attempt()));
        assertThat(result(attempt)).isEqualTo(3);
    }

    @Test
    void workThatCatchesTheInterruptOfCloseIsStillTakenOver() throws Exception {
        CountDownLatch started = new CountDownLatch(1);
        Schedule first = unfinished().stopGrace(ZERO)
                .schedule(run -> assertThrows(InterruptedException.class, () -> block(started)));
        started.await();
        first.close();
        assertThat(first.awaitEnd(TIMEOUT)).isTrue();
        assertThat(history("a")).doesNotContain("ok");

        CompletableFuture<Integer> attempt = new CompletableFuture<>();
        yearly(other).schedule(run -> attempt.complete(run.attempt()));
        assertThat(result(attempt)).isEqualTo(3);
    }

    @Test
    void aFutureThatCloseCannotInterruptSucceeds() throws Exception {
        CompletableFuture<Object> rest = new CompletableFuture<>();
        Schedule schedule = unfinished().stopGrace(ZERO).schedule(run -> rest);
        until(() -> rest.getNumberOfDependents() > 0);
        schedule.close();
        rest.complete(null);
        assertThat(schedule.awaitEnd(TIMEOUT)).isTrue();
        assertThat(history("a")).endsWith("ok");
    }

    @Test
    void aRunOutlastsTheStopAndTheClient() throws Exception {
        CountDownLatch started = new CountDownLatch(1);
        CountDownLatch mayEnd = new CountDownLatch(1);
        Schedule schedule = unfinished().stopGrace(ofMinutes(5)).schedule(run -> {
            started.countDown();
            mayEnd.await();
            return run.check();
        });
        started.await();
        schedule.stop();
        client.close();
        assertThat(schedule.nextFiring()).isEmpty();
        assertThat(schedule.awaitEnd(ofMillis(50))).isFalse();
        mayEnd.countDown();
        schedule.close();
        assertThat(history("a")).endsWith("ok");
    }

    @Test
    void theWorkMayCloseItsOwnSchedule() throws Exception {
        CompletableFuture<Schedule> own = new CompletableFuture<>();
        own.complete(client.job("a").period("1s").stopGrace(ZERO).schedule(run -> {
            own.get().close();
            return null;
        }));
        assertThat(own.get().awaitEnd(TIMEOUT)).isTrue();
        assertThat(history("a")).containsExactly("ok");
    }

    @Test
    void closingTheClientEndsSchedulesThatHaveNoThreads() throws Exception {
        int threads = Thread.activeCount();
        List<Schedule> schedules = IntStream.range(0, 300)
                .mapToObj(index -> client.job("a" + index).period("0 0 29 2 *").schedule(run -> null)).toList();
        assertThat(Thread.activeCount()).isLessThan(threads + 150);
        client.close();
        for (Schedule schedule : schedules) {
            assertThat(schedule.awaitEnd(TIMEOUT)).isTrue();
        }
    }

    @Test
    void theNextFiringIsInTheJobsZone() {
        ZoneId zone = ZoneId.of("Asia/Kolkata");
        try (Schedule schedule = client.job("a").period("30 2 * * *").zone(zone).schedule(run -> null)) {
            Instant next = schedule.nextFiring().orElseThrow();
            assertThat(next.atZone(zone).toLocalTime()).isEqualTo("02:30");
            assertThat(next).isBefore(Instant.now().plus(1, ChronoUnit.DAYS));
        }
    }

    @Test
    void aJobThatCannotFireIsRefusedAtOnce() {
        Job job = client.job("a");
        for (Job invalid : List.of(job, job.key("v1"), job.period("0 25 * * *"), client.job("").period("daily"))) {
            assertThrows(ConfigException.class, () -> invalid.schedule(run -> null));
        }
        client.close();
        assertThrows(ConfigException.class, () -> job.period("daily").schedule(run -> null));
    }

    static final class Scheduler {
        public static void main(String[] args) throws Exception {
            Leasehold client = Leasehold.connect(args[0]);
            CountDownLatch started = new CountDownLatch(2);
            client.job("long").period("1s").stopGrace(ZERO).schedule(run -> block(started));
            Schedule brief = client.job("brief").period("1s").stopGrace(ofMinutes(1)).schedule(run -> {
                started.countDown();
                until(Stops::isJvmExiting);
                return null;
            });
            started.await();
            System.out.println("working");
            brief.awaitEnd();
        }
    }

    @Test
    void theExitOfTheJvmEndsRunsInOrder() throws Exception {
        try (Child child = Child.jvm(directory, Scheduler.class, url)) {
            child.awaitOutput("working");
            child.process().destroy();
            child.awaitExit();
        }
        assertThat(history("brief")).containsExactly("ok");
        assertThat(history("long")).containsExactly("failed stopped");
        assertThat(isFree("long")).isTrue();
    }
}

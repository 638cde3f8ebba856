package io.leasehold.spring;

import static io.leasehold.support.Await.result;
import static io.leasehold.support.Await.until;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.JobRun;
import io.leasehold.Lease;
import io.leasehold.LeaseLostException;
import io.leasehold.support.Child;
import io.micrometer.observation.ObservationRegistry;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.DataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.task.TaskSchedulingAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.annotation.SchedulingConfigurer;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.scheduling.config.ScheduledTaskHolder;
import org.springframework.transaction.annotation.Transactional;

/** Scheduled jobs on one or two nodes, which are contexts of this JVM. */
class LockedJobTest extends WithContext {
    private static final String EACH_SECOND = "cron=* * * * * 0-7";
    /** With this, all runs of a test are attempts at the same work. */
    private static final String ONE_PERIOD = "period=365d";

    private final List<JobRun> runs = new CopyOnWriteArrayList<>();

    @EnableScheduling
    static class Enabled {
    }

    @EnableScheduling
    static class Scheduling {
        @Bean
        ThreadPoolTaskScheduler taskScheduler() {
            return new ThreadPoolTaskScheduler();
        }
    }

    abstract static class Working {
        @Autowired
        Callable<?> work;
    }

    static class Cron extends Working {
        @Scheduled(cron = "${cron}", zone = "${zone:Asia/Kolkata}")
        @LockedJob(value = "${name:report}", retries = "${retries:}", retryDelay = "${delay:}",
                period = "${period:}", stopGrace = "${grace:}", ttl = "4s")
        public void run() throws Exception {
            work.call();
        }
    }

    static class Twice extends Working {
        @Scheduled(cron = "0/2 * * * * *")
        @Scheduled(cron = "1/2 * * * * *")
        @LockedJob("report")
        public void run() throws Exception {
            work.call();
        }
    }

    static class Rate extends Working {
        @Scheduled(fixedRateString = "${rate}", initialDelayString = "${initial:0}", timeUnit = TimeUnit.SECONDS)
        @LockedJob("report")
        public void run() throws Exception {
            work.call();
        }
    }

    static class Delay extends Working {
        @Scheduled(fixedDelay = 1, timeUnit = TimeUnit.HOURS)
        @LockedJob("report")
        public void run() throws Exception {
            work.call();
        }
    }

    static class Writing {
        @Autowired
        DataSource source;

        @Scheduled(cron = "-")
        @Transactional
        @LockedJob("report")
        public void loseAfterWriting() {
            new JdbcTemplate(source).update("UPDATE counter SET n = -1");
            CurrentLease.get().setDeadline(Duration.ZERO);
        }
    }

    private ApplicationContextRunner node(Class<?> job, Callable<?> work, String... properties) {
        return application(Scheduling.class, job).withBean(Callable.class, () -> work).withPropertyValues(properties);
    }

    private ApplicationContextRunner node(Class<?> job, String... properties) {
        return node(job, () -> runs.add(CurrentJob.get()), properties);
    }

    private List<Instant> firings() {
        return runs.stream().map(run -> run.periodStart().orElseThrow()).toList();
    }

    private String jobs() throws Exception {
        try (Child command = Child.cli(directory, "jobs", "-s", url)) {
            return command.succeed();
        }
    }

    private Duration cooldown() throws Exception {
        until(() -> other.inspect("report").cooldown().isPresent());
        return other.inspect("report").cooldown().orElseThrow();
    }

    /** Returns once the only thread of Spring's scheduler has done all that is due. */
    private static void awaitScheduler(ApplicationContext context) throws Exception {
        result(context.getBean(TaskScheduler.class).schedule(() -> { }, Instant.now()));
    }

    @Test
    void twoNodesRunEachFiringOnce(CapturedOutput output) throws Exception {
        ApplicationContextRunner node = node(Cron.class, EACH_SECOND, "name=sync");
        node.run(first -> node.run(second -> {
            int before = runs.size();
            until(() -> runs.size() >= before + 3);
            assertThat(first.getBean(ScheduledTaskHolder.class).getScheduledTasks()).singleElement().asString()
                    .endsWith("Cron.run");
        }));
        assertThat(firings()).doesNotHaveDuplicates();
        assertThat(history("sync")).contains("ok");
        assertThat(jobs()).contains("sync");
        assertThat(output).contains("The job sync fires next at").doesNotContain("ERROR");
    }

    @Test
    void aStandbyLeavesTheSchedulerFreeAndTakesOverAtShutdown() throws Exception {
        CompletableFuture<Object> started = new CompletableFuture<>();
        Callable<Object> blocks = () -> {
            started.complete(null);
            return new CompletableFuture<>().get();
        };
        node(Cron.class, blocks, EACH_SECOND, ONE_PERIOD, "grace=0s").run(first -> {
            result(started);
            node(Cron.class, EACH_SECOND, ONE_PERIOD).run(second -> {
                awaitScheduler(first);
                awaitScheduler(second);
                assertThat(runs).isEmpty();
                first.close();
                until(() -> !runs.isEmpty());
            });
        });
        assertThat(runs).extracting(JobRun::attempt).containsExactly(2);
        assertThat(history("report")).containsSubsequence("failed stopped", "ok");
    }

    @Test
    void theSchedulerOfSpringBootRunsAFixedRateAndItsCallsAreObserved() {
        List<String> observed = new CopyOnWriteArrayList<>();
        ObservationRegistry registry = ObservationRegistry.create();
        registry.observationConfig().observationHandler(call -> observed.add(call.getClass().getSimpleName()));
        application(Enabled.class, Rate.class).withPropertyValues("rate=3600")
                .withConfiguration(AutoConfigurations.of(TaskSchedulingAutoConfiguration.class))
                .withBean(SchedulingConfigurer.class, () -> tasks -> tasks.setObservationRegistry(registry))
                .withBean(Callable.class, () -> () -> observed.add(Thread.currentThread().getName()))
                .run(context -> until(() -> observed.size() == 2));
        assertThat(observed).containsExactly("ScheduledTaskObservationContext", "scheduling-1");
    }

    @Test
    void aFailureIsRetried() throws Exception {
        Callable<Object> failsOnce = () -> {
            if (CurrentJob.get().attempt() == 1) {
                throw new IOException("the printer is empty");
            }
            return runs.add(CurrentJob.get());
        };
        node(Cron.class, failsOnce, EACH_SECOND, ONE_PERIOD, "retries=1", "delay=10ms")
                .run(context -> until(() -> !runs.isEmpty()));
        assertThat(history("report")).containsExactly("failed java.io.IOException", "ok");
    }

    @Test
    void eachOfSeveralSchedulesFires() {
        node(Twice.class).run(context ->
                until(() -> firings().stream().map(time -> time.getEpochSecond() % 2).distinct().count() == 2));
        assertThat(firings()).doesNotHaveDuplicates();
    }

    @Test
    @Tag("full")
    void aScheduleFollowsItsContextAndItsBean() {
        node(Cron.class, EACH_SECOND).run(context -> {
            context.stop();
            runs.clear();
            context.start();
            until(() -> !runs.isEmpty());
            String bean = context.getBeanNamesForType(Cron.class)[0];
            ((DefaultListableBeanFactory) context.getBeanFactory()).destroySingleton(bean);
            runs.clear();
            Thread.sleep(1200);
            assertThat(runs).isEmpty();
            context.getBean(bean);
            until(() -> !runs.isEmpty());
        });
    }

    @Test
    void aFixedRateKeepsOtherNodesOutAndIsListed(CapturedOutput output) throws Exception {
        ApplicationContextRunner node = node(Rate.class, "rate=3600");
        node.run(first -> {
            awaitScheduler(first);
            node.run(LockedJobTest::awaitScheduler);
        });
        assertThat(runs).singleElement().satisfies(run -> assertThat(run.periodStart()).isEmpty());
        assertThat(cooldown()).isBetween(Duration.ofMinutes(55), Duration.ofSeconds(3599));
        assertThat(jobs()).contains("report");
        assertThat(output).doesNotContain("ERROR", "WARN");
    }

    @Test
    @Tag("full")
    void aLateRunDoesNotCostItsNodeTheNextTick() {
        node(Rate.class, "rate=4s", "initial=3600").run(context -> {
            Runnable tick = context.getBean(ScheduledTaskHolder.class).getScheduledTasks().iterator().next().getTask()
                    .getRunnable();
            tick.run();
            until(() -> other.inspect("report").cooldown().orElse(Duration.ZERO).toMillis() < 1500);
            tick.run();
            until(() -> runs.size() == 2);
        });
    }

    @Test
    void aFixedDelayCountsFromTheEndEvenOfAFailure(CapturedOutput output) throws Exception {
        CompletableFuture<Instant> end = new CompletableFuture<>();
        Callable<Object> slowFailure = () -> {
            Thread.sleep(500);
            end.complete(Instant.now());
            throw new IllegalStateException("no rows");
        };
        node(Delay.class, slowFailure).run(LockedJobTest::awaitScheduler);
        Duration left = cooldown();
        assertThat(Instant.now().plus(left)).isAfter(result(end).plus(Duration.ofHours(1)).minusMillis(100));
        assertThat(history("report")).containsExactly("failed java.lang.IllegalStateException");
        assertThat(output).contains("Unexpected error occurred in scheduled task");
    }

    @Test
    void aDirectCallIsARunThatSkipsWithoutAnException(CapturedOutput output) throws Exception {
        AtomicBoolean wasHeld = new AtomicBoolean();
        Callable<Boolean> work = () -> {
            wasHeld.set(!isFree("report"));
            return runs.add(CurrentJob.get());
        };
        node(Cron.class, work, "cron=-").run(context -> {
            Cron job = context.getBean(Cron.class);
            job.run();
            job.run();
            try (Lease lease = other.lock("report").acquire()) {
                job.run();
                lease.check();
            }
            cli("pause", "report", "--for", "1h");
            job.run();
        });
        assertThat(runs).hasSize(2);
        assertThat(wasHeld).isTrue();
        assertThat(output).contains("did not run: Skipped[HELD", "did not run: Skipped[PAUSED")
                .doesNotContain("fires next");
    }

    @Test
    void aLostLeaseRollsTheTransactionBack() {
        application(Scheduling.class, TransactionTest.Enabled.class, TransactionTest.Database.class,
                TransactionTest.Counter.class, Writing.class).run(context -> {
                    assertThatThrownBy(context.getBean(Writing.class)::loseAfterWriting)
                            .isInstanceOf(LeaseLostException.class);
                    assertThat(context.getBean(TransactionTest.Counter.class).read()).isZero();
                });
    }
}

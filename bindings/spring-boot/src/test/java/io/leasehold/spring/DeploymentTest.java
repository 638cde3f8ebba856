package io.leasehold.spring;

import static io.leasehold.support.Await.PAST_SHORT;
import static io.leasehold.support.Await.SHORT;
import static io.leasehold.support.Await.result;
import static io.leasehold.support.Await.until;
import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.JobRun;
import io.leasehold.Lease;
import io.leasehold.support.Child;
import io.leasehold.support.RedisServer;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.autoconfigure.context.LifecycleAutoConfiguration;
import org.springframework.boot.autoconfigure.task.TaskSchedulingAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Scheduled jobs whose nodes shut down and start. No run is lost, and none is committed twice. */
class DeploymentTest extends WithContext {
    private static final String NO_WAIT = "spring.lifecycle.timeout-per-shutdown-phase=0s";
    private static final String STOPPED = "failed stopped";
    /** A fixed rate or delay is no schedule of the library, so its record names the exception. */
    private static final String INTERRUPTED = "failed java.lang.InterruptedException";

    private final CompletableFuture<Thread> started = new CompletableFuture<>();
    private final List<JobRun> runs = new CopyOnWriteArrayList<>();
    /** It outlasts the nodes. */
    private final DataSource source = new TransactionTest.Database().dataSource();
    private final TransactionTest.Counter counter = new TransactionTest.Counter(source);

    @EnableScheduling
    static class Enabled {
    }

    abstract static class Working {
        @Autowired
        Callable<?> work;
    }

    /** All runs of a test are attempts at the same work. */
    static class Cron extends Working {
        @Scheduled(cron = "* * * * * *")
        @LockedJob(value = "report", period = "365d", ttl = "5s", stopGrace = "${grace:}")
        @Transactional
        public void run() throws Exception {
            work.call();
        }
    }

    static class Rate extends Working {
        @Scheduled(fixedRate = 1, timeUnit = TimeUnit.DAYS)
        @LockedJob(value = "report", ttl = "5s", atLeast = "${at-least:}")
        @Transactional
        public void run() throws Exception {
            work.call();
        }
    }

    static class Delay extends Working {
        @Scheduled(fixedDelay = 1, timeUnit = TimeUnit.DAYS)
        @LockedJob(value = "report", ttl = "5s", atLeast = "${at-least:}")
        @Transactional
        public void run() throws Exception {
            work.call();
        }
    }

    /** How work takes an interrupt. */
    enum Reaction { CATCHES, CATCHES_AND_RESTORES, THROWS }

    private ApplicationContextRunner node(Class<?> job, Callable<?> work, String... properties) {
        return application(Enabled.class, job).withBean(Callable.class, () -> work).withPropertyValues(properties)
                .withConfiguration(
                        AutoConfigurations.of(TaskSchedulingAutoConfiguration.class, LifecycleAutoConfiguration.class));
    }

    private ApplicationContextRunner transactional(ApplicationContextRunner node) {
        return node.withUserConfiguration(TransactionTest.Enabled.class)
                .withBean(PlatformTransactionManager.class, () -> new JdbcTransactionManager(source));
    }

    private Object noteRun() {
        return runs.add(CurrentJob.get());
    }

    private Object increment() {
        return new JdbcTemplate(source).update("UPDATE counter SET n = n + 1");
    }

    private Object awaitInterrupt(Reaction reaction) throws InterruptedException {
        started.complete(Thread.currentThread());
        try {
            Thread.sleep(Long.MAX_VALUE);
        } catch (InterruptedException interrupt) {
            if (reaction == Reaction.THROWS) {
                throw interrupt;
            } else if (reaction == Reaction.CATCHES_AND_RESTORES) {
                Thread.currentThread().interrupt();
            }
        }
        return null;
    }

    private void awaitRecords(int count) throws Exception {
        until(() -> history("report").stream().filter(outcome -> outcome.matches("ok|failed.*")).count() == count);
    }

    /** Returns once the only thread of Spring's scheduler has done all that is due. */
    private static void awaitScheduler(ApplicationContext context) throws Exception {
        result(context.getBean(TaskScheduler.class).schedule(() -> { }, Instant.now()));
    }

    @ParameterizedTest
    @ValueSource(classes = {Rate.class, Delay.class})
    void aNodeThatStartsDuringTheCooldownRunsTheJobWhenThatEnds(Class<?> job) throws Exception {
        Lease previous = other.lock("report").acquire();
        CompletableFuture<Instant> released = new CompletableFuture<>();
        CompletableFuture<Instant> ran = new CompletableFuture<>();
        SmartInitializingSingleton beforeFirstTick = () -> {
            released.complete(Instant.now());
            previous.releaseWithCooldown(SHORT);
        };
        node(job, () -> ran.complete(Instant.now())).withBean(SmartInitializingSingleton.class, () -> beforeFirstTick)
                .run(context -> result(ran));
        // The cooldown of a fixed rate ends a second before the interval does.
        assertThat(result(ran)).isAfter(result(released).plus(job == Rate.class ? SHORT.plusMillis(900) : SHORT));
    }

    @Test
    void aNodeThatStartsDuringAnOutageRunsTheJobAfterIt(CapturedOutput output) throws Exception {
        try (RedisServer redis = new RedisServer(directory)) {
            redis.send("CLIENT PAUSE 600000 WRITE");
            ApplicationContextRunner node = node(Delay.class, this::noteRun, "leasehold.url=" + redis.url(),
                    "leasehold.timeout=3s", "leasehold.shedlock.no-old-provider=true");
            node.run(context -> {
                until(() -> output.getAll().contains("Unexpected error occurred in scheduled task"));
                redis.send("CLIENT UNPAUSE");
                until(() -> !runs.isEmpty());
            });
        }
        assertThat(runs).hasSize(1);
    }

    @ParameterizedTest
    @ValueSource(classes = {Cron.class, Rate.class, Delay.class})
    void aNewNodeTakesOverFromWorkThatCatchesItsInterrupt(Class<?> job) throws Exception {
        node(job, () -> awaitInterrupt(Reaction.CATCHES), NO_WAIT).run(old -> {
            result(started);
            node(job, this::noteRun).run(fresh -> {
                awaitScheduler(fresh);
                old.close();
                awaitRecords(2);
            });
        });
        assertThat(runs).hasSize(1);
        assertThat(history("report")).containsSubsequence(job == Cron.class ? STOPPED : INTERRUPTED, "ok");
    }

    @Test
    void aNodeThatWatchesASuccessDoesNotRepeatIt() throws Exception {
        Lease running = other.lock("report").acquire();
        node(Delay.class, this::noteRun).run(context -> {
            awaitScheduler(context);
            running.releaseWithCooldown(Duration.ofDays(1));
            Thread.sleep(2000);
            awaitScheduler(context);
        });
        assertThat(runs).isEmpty();
    }

    @ParameterizedTest
    @ValueSource(classes = {Rate.class, Delay.class})
    void aStoppedRunKeepsItsAtLeast(Class<?> job) throws Exception {
        node(job, () -> awaitInterrupt(Reaction.THROWS), NO_WAIT, "at-least=1h").run(context -> result(started));
        awaitRecords(1);
        assertThat(other.inspect("report").cooldown().orElseThrow())
                .isBetween(Duration.ofMinutes(55), Duration.ofHours(1));
    }

    @Test
    void theSchedulerForVirtualThreadsStopsAFixedDelayToo() throws Exception {
        node(Delay.class, () -> awaitInterrupt(Reaction.CATCHES), NO_WAIT).withBean(SimpleAsyncTaskScheduler.class)
                .run(context -> result(started));
        awaitRecords(1);
        assertThat(history("report")).containsExactly(INTERRUPTED);
        assertThat(isFree("report")).isTrue();
    }

    @Test
    void aSchedulerThatAwaitsItsTasksLetsTheRunFinish() throws Exception {
        CompletableFuture<ThreadPoolTaskScheduler> scheduler = new CompletableFuture<>();
        Callable<Object> work = () -> {
            started.complete(Thread.currentThread());
            until(result(scheduler).getScheduledExecutor()::isShutdown);
            return null;
        };
        node(Delay.class, work, NO_WAIT).withUserConfiguration(ShutdownTest.Scheduling.class).run(context -> {
            scheduler.complete(context.getBean(ThreadPoolTaskScheduler.class));
            result(started);
        });
        assertThat(history("report")).containsExactly("ok");
    }

    @Test
    void aSchedulerThatAwaitsItsTasksDoesNotWaitForTheCooldown() throws Exception {
        other.lock("report").acquire().releaseWithCooldown(Duration.ofHours(1));
        node(Delay.class, this::noteRun).withUserConfiguration(ShutdownTest.Scheduling.class).run(context -> {
            awaitScheduler(context);
            ThreadPoolTaskScheduler scheduler = context.getBean(ThreadPoolTaskScheduler.class);
            context.close();
            assertThat(scheduler.getScheduledExecutor().isTerminated()).isTrue();
        });
    }

    @ParameterizedTest
    @CsvSource({"true, CATCHES", "true, CATCHES_AND_RESTORES", "true, THROWS", "false, CATCHES", "false, THROWS"})
    void aStoppedRunDoesNotCommit(boolean isCron, Reaction reaction) throws Exception {
        Class<?> job = isCron ? Cron.class : Delay.class;
        Callable<Object> work = () -> {
            increment();
            return awaitInterrupt(reaction);
        };
        transactional(node(job, work, NO_WAIT)).run(context -> result(started));
        awaitRecords(1);
        assertThat(counter.read()).isZero();
        transactional(node(job, this::increment)).run(context -> awaitRecords(2));
        assertThat(counter.read()).isOne();
    }

    @ParameterizedTest
    @CsvSource({"CATCHES_AND_RESTORES", "THROWS"})
    void anInterruptByOtherCodeRefusesTheCommitToo(Reaction reaction) throws Exception {
        Callable<Object> work = () -> {
            increment();
            return awaitInterrupt(reaction);
        };
        transactional(node(Rate.class, work)).run(context -> {
            result(started).interrupt();
            awaitRecords(1);
        });
        assertThat(counter.read()).isZero();
        assertThat(isFree("report")).isTrue();
    }

    @ParameterizedTest
    @ValueSource(classes = {Cron.class, Delay.class})
    void aRunThatHasCommittedSucceedsDespiteAnInterrupt(Class<?> job) throws Exception {
        Callable<Object> work = () -> {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCompletion(int status) {
                    Thread thread = Thread.currentThread();
                    started.complete(thread);
                    while (!thread.isInterrupted()) {
                        LockSupport.park();
                    }
                }
            });
            return increment();
        };
        transactional(node(job, work, NO_WAIT)).run(context -> result(started));
        awaitRecords(1);
        assertThat(history("report")).containsExactly("ok");
        assertThat(counter.read()).isOne();
    }

    @ParameterizedTest
    @CsvSource({"1m, '', ok", "0s, 1m, ok", "1m, 0s, " + STOPPED, "'', '', " + STOPPED})
    void theGraceIsTheJobsOrSpringsOrFiveSeconds(String timeout, String grace, String outcome) throws Exception {
        CompletableFuture<ConfigurableApplicationContext> own = new CompletableFuture<>();
        Callable<Object> work = () -> {
            started.complete(Thread.currentThread());
            until(result(own)::isClosed);
            Thread.sleep((outcome.equals("ok") ? PAST_SHORT : Duration.ofSeconds(20)).toMillis());
            return null;
        };
        ApplicationContextRunner node = node(Cron.class, work, "grace=" + grace);
        if (!timeout.isEmpty()) {
            node = node.withPropertyValues("spring.lifecycle.timeout-per-shutdown-phase=" + timeout);
        }
        node.run(context -> {
            own.complete(context.getSourceApplicationContext());
            result(started);
        });
        assertThat(history("report")).containsExactly(outcome);
    }

    @Test
    void aJobMayCloseItsOwnContext() throws Exception {
        CompletableFuture<ConfigurableApplicationContext> own = new CompletableFuture<>();
        Callable<Object> work = () -> {
            result(own).close();
            return null;
        };
        node(Cron.class, work, "grace=0s").run(context -> {
            own.complete(context.getSourceApplicationContext());
            awaitRecords(1);
        });
        assertThat(history("report")).containsExactly("ok");
    }

    /** Its scheduler neither waits for a fixed rate nor interrupts it, and its work ignores interrupts. */
    @EnableScheduling
    @ImportAutoConfiguration(LeaseholdAutoConfiguration.class)
    static class Stubborn {
        public static void main(String[] args) {
            SpringApplication.run(Stubborn.class, args);
        }

        @Bean
        static SimpleAsyncTaskScheduler scheduler() {
            return new SimpleAsyncTaskScheduler();
        }

        @Scheduled(fixedRate = 1, timeUnit = TimeUnit.DAYS)
        @LockedJob(value = "report", ttl = "10m")
        public void run() {
            System.out.println("working");
            new CompletableFuture<>().join();
        }
    }

    @Test
    void workThatEndsWithTheJvmKeepsOthersOutForOneTtl() throws Exception {
        try (Child node = Child.jvm(directory, Stubborn.class, "--leasehold.url=" + url)) {
            node.awaitOutput("working");
            node.process().destroy();
            node.awaitExit();
        }
        assertThat(history("report")).containsExactly(INTERRUPTED);
        assertThat(other.inspect("report").cooldown().orElseThrow())
                .isBetween(Duration.ofMinutes(5), Duration.ofMinutes(10));
    }
}

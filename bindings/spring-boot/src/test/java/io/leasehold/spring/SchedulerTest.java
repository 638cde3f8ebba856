package io.leasehold.spring;

import static io.leasehold.support.Await.result;
import static io.leasehold.support.Await.until;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.Lease;
import java.io.IOException;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.Banner;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.scheduling.config.ScheduledTask;
import org.springframework.scheduling.config.ScheduledTaskHolder;

/** A job obeys what an application does with Spring's scheduler: cancellations, runners and error handlers. */
class SchedulerTest extends WithContext {
    private static final String EACH_SECOND = "cron=* * * * * *";

    private final List<String> events = new CopyOnWriteArrayList<>();

    @ImportAutoConfiguration(LeaseholdAutoConfiguration.class)
    static class Boot {
    }

    static class Cron {
        @Autowired
        Callable<?> work;

        @Scheduled(cron = "${cron}", zone = "UTC")
        @LockedJob(value = "report", period = "${period:}")
        public void run() throws Exception {
            work.call();
        }
    }

    static class Rate {
        @Autowired
        Callable<?> work;

        @Scheduled(fixedRate = 1, timeUnit = TimeUnit.HOURS)
        @LockedJob(value = "report", ttl = "4s")
        public void run() throws Exception {
            work.call();
        }
    }

    private ApplicationContextRunner node(Class<?> job, Callable<?> work) {
        return application(LockedJobTest.Scheduling.class, job).withBean(Callable.class, () -> work)
                .withPropertyValues(EACH_SECOND);
    }

    private ConfigurableApplicationContext boot(ApplicationRunner runner, String... properties) {
        return new SpringApplicationBuilder(Boot.class, LockedJobTest.Scheduling.class, Cron.class)
                .web(WebApplicationType.NONE).bannerMode(Banner.Mode.OFF).registerShutdownHook(false)
                .properties("leasehold.url=" + url).properties(properties)
                .initializers(context -> {
                    GenericApplicationContext beans = (GenericApplicationContext) context;
                    beans.registerBean(Callable.class, () -> () -> events.add("job"));
                    beans.registerBean(ApplicationRunner.class, () -> runner);
                }).run();
    }

    private static ScheduledTask task(ApplicationContext context) {
        return context.getBean(ScheduledTaskHolder.class).getScheduledTasks().iterator().next();
    }

    private static void awaitScheduler(ApplicationContext context, int seconds) throws Exception {
        result(context.getBean(TaskScheduler.class).schedule(() -> { }, Instant.now().plusSeconds(seconds)));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aCancelledCronJobEndsForGood(boolean mayInterrupt) throws Exception {
        CountDownLatch mayEnd = new CountDownLatch(1);
        Callable<Object> work = () -> {
            events.add("job");
            mayEnd.await();
            return null;
        };
        node(Cron.class, work).run(context -> {
            until(() -> !events.isEmpty());
            task(context).cancel(mayInterrupt);
            if (!mayInterrupt) {
                mayEnd.countDown();
            }
            until(() -> isFree("report"));
            awaitScheduler(context, 1);
            context.stop();
            context.start();
            awaitScheduler(context, 1);
            assertThat(task(context).nextExecution()).isNull();
        });
        assertThat(events).containsExactly("job");
        assertThat(history("report")).contains(mayInterrupt ? "failed stopped" : "ok");
    }

    @Test
    void aCancelledFixedRateDoesNotTakeOver() throws Exception {
        Lease elsewhere = other.lock("report").acquire();
        node(Rate.class, () -> events.add("job")).run(context -> {
            awaitScheduler(context, 0);
            assertThat(task(context).nextExecution()).isAfter(Instant.now().plusSeconds(3000));
            task(context).cancel();
            awaitScheduler(context, 0);
            elsewhere.release();
            awaitScheduler(context, 2);
        });
        assertThat(events).isEmpty();
    }

    @Test
    void theErrorHandlerGetsTheFailureOfACronJob() {
        IOException failure = new IOException("the printer is empty");
        CompletableFuture<Throwable> handled = new CompletableFuture<>();
        node(Cron.class, () -> {
            throw failure;
        }).run(context -> {
            context.getBean(ThreadPoolTaskScheduler.class).setErrorHandler(handled::complete);
            assertThat(result(handled)).isSameAs(failure);
        });
    }

    @Test
    void aCatchUpFollowsTheRunners() throws Exception {
        ApplicationRunner migration = arguments -> {
            Thread.sleep(1000);
            events.add("runner");
        };
        // A new job catches up on a firing of the last minute.
        String cron = DateTimeFormatter.ofPattern("s m H d M *").format(LocalDateTime.now(ZoneOffset.UTC));
        try (ConfigurableApplicationContext context = boot(migration, "cron=" + cron)) {
            until(() -> events.size() == 2);
            assertThat(task(context).nextExecution()).isAfter(Instant.now());
        }
        assertThat(events).containsExactly("runner", "job");
    }

    @Test
    void aFiringDoesNotWaitForTheRunners() {
        boot(arguments -> until(() -> events.size() >= 2), EACH_SECOND).close();
        assertThat(events).containsOnly("job");
    }

    @Test
    void anInvalidOptionFailsTheStartBeforeTheRunners() {
        assertThatThrownBy(() -> boot(arguments -> events.add("runner"), "cron=@daily", "period=dayly"))
                .hasStackTraceContaining("did you mean daily?");
        assertThat(events).isEmpty();
    }
}

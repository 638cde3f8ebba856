package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.spring.LockedJobTest.Scheduling;
import java.lang.reflect.Method;
import java.util.concurrent.CompletableFuture;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.annotation.ScheduledAnnotationBeanPostProcessor;
import org.springframework.util.ReflectionUtils;

/** Jobs that would run on every node, never, or not as they were meant are found at the start. */
class JobDeclarationTest extends WithContext {
    abstract static class Mistakes {
        @LockedJob("a")
        abstract void unscheduled();

        @Scheduled(cron = "@daily")
        @LockedJob("'a'")
        abstract void expression();

        @Scheduled(cron = "@daily")
        @LockedJob("a")
        abstract CompletableFuture<Void> future();

        @Async
        @Scheduled(cron = "@daily")
        @LockedJob("a")
        abstract void async();

        @Scheduled(cron = "@daily")
        @SchedulerLock(name = "a")
        @LockedJob("a")
        abstract void shedLock();

        @Scheduled(cron = "@daily")
        @Scheduled(fixedRate = 1000)
        @LockedJob("a")
        abstract void mixed();

        @Scheduled(cron = "@daily")
        @LockedJob(value = "a", retries = "-1")
        abstract void negative();

        @Scheduled(cron = "@daily")
        @LockedJob(value = "a", catchUp = "soon")
        abstract void noTime();

        @Scheduled(cron = "@daily")
        @LockedJob("a")
        final void isFinal() {
        }
    }

    static class Configured {
        @Scheduled(cron = "${cron:}", fixedRateString = "${rate:}")
        @LockedJob(value = "${name:a}", retries = "${retries:}", period = "${period:}")
        public void run() {
        }
    }

    static class SameName {
        @Scheduled(cron = "@daily")
        @LockedJob("a")
        public void run() {
        }
    }

    static class SelfCall extends SameName {
        public void now() {
            run();
        }
    }

    @ParameterizedTest
    @CsvSource({"unscheduled,needs @Scheduled", "expression,plain text", "future,must return void",
        "async,remove @Async", "shedLock,remove @SchedulerLock", "mixed,all be cron", "negative,whole number",
        "noTime,catchUp needs", "isFinal,a final method"})
    void aMistakeIsExplained(String name, String explanation) {
        Method method = ReflectionUtils.findMethod(Mistakes.class, name);
        assertThatThrownBy(() -> JobMethod.of(method, Mistakes.class, text -> text))
                .hasMessageContainingAll("Mistakes." + name, explanation);
    }

    @ParameterizedTest
    @CsvSource({"rate=1s,retries=2,retries can only be used with a cron", "cron=0 0 25 * * *,name=a,invalid @Scheduled",
        "cron=0 0 0 30 2 *,name=a,never", "cron=@daily,period=often,often"})
    void aScheduleThatCannotWorkFailsTheStart(String schedule, String option, String explanation) {
        assertThat(failureOf(application(Scheduling.class, Configured.class).withPropertyValues(schedule, option)))
                .contains(explanation);
    }

    @Test
    void twoMethodsCannotShareAName() {
        assertThat(failureOf(application(Scheduling.class, Configured.class, SameName.class)
                .withPropertyValues("cron=@hourly"))).contains("Configured.run", "SameName.run", "its own name");
    }

    @Test
    void anotherProcessorFailsTheStart() {
        assertThat(failureOf(application(SameName.class).withBean(ScheduledAnnotationBeanPostProcessor.class)))
                .contains("would run on every node");
    }

    @Test
    void missingSchedulingIsReported(CapturedOutput output) {
        assertThat(failureOf(application(SameName.class))).isEmpty();
        assertThat(output).contains("@EnableScheduling").doesNotContain("fires next");
    }

    @Test
    void aCallThroughThisFailsTheStart() {
        assertThat(failureOf(application(SelfCall.class))).contains("the @LockedJob method run", "SelfCall.now calls");
    }
}

package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionTemplate;

/** A lock outlives its call only if the method has worked in the caller's transaction. */
class PropagationTest extends WithContext {
    static class SecondDatabase {
        @Bean
        PlatformTransactionManager second() {
            return new JdbcTransactionManager(new TransactionTest.Database().dataSource());
        }
    }

    static class Steps {
        @Locked("'x'")
        @Transactional("transactions")
        void required() {
        }

        @Locked("'x'")
        @Transactional(value = "transactions", propagation = Propagation.SUPPORTS)
        void supports() {
        }

        @Locked("'x'")
        @Transactional(value = "transactions", propagation = Propagation.MANDATORY)
        void mandatory() {
        }

        @Locked("'x'")
        @Transactional(value = "transactions", propagation = Propagation.NESTED)
        void nested() {
        }

        @Locked("'x'")
        @Transactional("second")
        void otherManager() {
        }

        @Locked("'x'")
        @Transactional(value = "transactions", propagation = Propagation.REQUIRES_NEW)
        void requiresNew() {
        }

        @Locked("'x'")
        @Transactional(value = "transactions", propagation = Propagation.NOT_SUPPORTED)
        void notSupported() {
        }

        @Locked("'x'")
        @Transactional(value = "transactions", propagation = Propagation.NEVER)
        void never() {
        }

        @Locked(value = "#each", each = "{'x', 'y'}")
        @Transactional(value = "transactions", propagation = Propagation.REQUIRES_NEW)
        void several() {
        }

        @Locked("'x'")
        @Transactional(value = "transactions", propagation = Propagation.REQUIRES_NEW)
        CompletableFuture<Void> future() {
            return CompletableFuture.completedFuture(null);
        }

        @Locked("'x'")
        @Idempotent("'key'")
        @Transactional(value = "transactions", propagation = Propagation.REQUIRES_NEW)
        void idempotent() {
        }

        @Locked(value = "'x'", withoutDb = true)
        @Transactional("transactions")
        void unrelated() {
        }

        @Locked(value = "'x'", read = true)
        void reader() {
        }

        @Scheduled(cron = "-")
        @LockedJob("x")
        @Transactional(value = "transactions", propagation = Propagation.REQUIRES_NEW)
        void job() {
        }
    }

    private void inTransaction(Consumer<Steps> work) {
        application(TransactionTest.Enabled.class, TransactionTest.Database.class, SecondDatabase.class, Steps.class,
                LockedJobTest.Scheduling.class).run(context -> {
                    new TransactionTemplate(context.getBean("transactions", PlatformTransactionManager.class))
                            .executeWithoutResult(status -> work.accept(context.getBean(Steps.class)));
                    assertThat(isFree("x")).isTrue();
                });
    }

    @ParameterizedTest
    @CsvSource({"required,true", "supports,true", "mandatory,true", "nested,true", "otherManager,true",
        "reader,true", "unrelated,false",
        "requiresNew,false", "notSupported,false", "several,false", "future,false", "idempotent,false", "job,false"})
    void theLockEndsWithTheTransactionThatDidTheWork(String method, boolean isKept, CapturedOutput output) {
        inTransaction(steps -> {
            if (ReflectionTestUtils.invokeMethod(steps, method) instanceof CompletableFuture<?> future) {
                future.join();
            }
            assertThat(isFree("x")).isEqualTo(!isKept);
        });
        assertThat(output).doesNotContain("WARN");
    }

    @Test
    void aRefusedCallKeepsNothing(CapturedOutput output) {
        inTransaction(steps -> {
            assertThatThrownBy(steps::never).isInstanceOf(IllegalTransactionStateException.class);
            assertThat(isFree("x")).isTrue();
        });
        assertThat(output).doesNotContain("WARN");
    }
}

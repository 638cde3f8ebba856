package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.BusyException;
import io.leasehold.Fence;
import io.leasehold.FingerprintMismatchException;
import io.leasehold.Job;
import io.leasehold.LeaseLostException;
import io.leasehold.Leasehold;
import io.leasehold.support.Await;
import io.leasehold.support.Ledger;
import io.leasehold.support.Warnings;
import java.io.IOException;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.util.ReflectionUtils;
import reactor.core.publisher.Mono;

/** The annotations with {@code db}, in their own transaction and in their caller's. */
class DatabaseTest extends WithLedger {
    private Bank bank;

    @Transactional(rollbackFor = Exception.class)
    static class Bank {
        @Idempotent(value = "'pay:' + #id", fingerprint = "#cents", db = true)
        public String pay(int id, int cents, Callable<String> work) throws Exception {
            return work.call();
        }

        @Transactional(rollbackFor = Exception.class, propagation = Propagation.NESTED)
        @Idempotent(value = "'nested'", db = true)
        public String nested(Callable<String> work) throws Exception {
            return work.call();
        }

        @Idempotent(value = "'limited'", atMost = "1s", ttl = "1h", db = true)
        public String limited(Callable<String> work) throws Exception {
            return work.call();
        }

        @Locked(value = "#each", each = "{'a', 'b'}", waitFor = "0s", db = true)
        public String move(Callable<String> work) throws Exception {
            return work.call();
        }

        @Idempotent(value = "'both'", db = true, maxIdle = "100s")
        @Locked(value = "'a'", skipIfBusy = true, db = true, maxIdle = "90s")
        public Optional<String> both(Callable<String> work) throws Exception {
            return Optional.of(work.call());
        }

        @Scheduled(cron = "-")
        @LockedJob(value = "report", db = true)
        public void report(Callable<String> work) throws Exception {
            work.call();
        }
    }

    static class Nightly {
        @Autowired
        Callable<?> work;

        @Scheduled(cron = "* * * * * *")
        @LockedJob(value = "nightly", period = "365d", retries = "1", retryDelay = "100ms", db = true)
        @Transactional(rollbackFor = Exception.class)
        public void run() throws Exception {
            work.call();
        }
    }

    abstract static class Mistakes {
        @Locked(value = "'a'", db = true)
        abstract void bare();

        @Transactional(readOnly = true)
        @Locked(value = "'a'", db = true)
        abstract void readOnly();

        @Transactional(propagation = Propagation.SUPPORTS)
        @Idempotent(value = "'a'", db = true)
        abstract void supports();

        @Transactional
        @Locked(value = "'a'", read = true, db = true)
        abstract void shared();

        @Transactional
        @Locked(value = "'a'", db = true)
        abstract Mono<String> reactive();

        @Locked(value = "'a'", maxIdle = "1m")
        abstract void idle();

        @Transactional
        @Scheduled(cron = "-")
        @LockedJob(value = "a", after = Job.After.START, db = true)
        abstract void early();
    }

    private void withBank(String kind, Check check) throws Exception {
        run(kind, application(Jdbc.class, Bank.class), () -> {
            bank = context.getBean(Bank.class);
            check.run();
        });
    }

    private String bookAndThrow() throws Exception {
        book();
        throw new IOException("declined");
    }

    private String bookAndRollBack() throws Exception {
        TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
        return book();
    }

    private boolean isMarked(String key) throws Exception {
        try {
            other.idempotent(key).run(lease -> {
                throw new IOException();
            });
            return true;
        } catch (IOException unmarked) {
            return false;
        }
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void aCallCommitsOnceInItsOwnTransaction(String kind) throws Exception {
        withBank(kind, () -> {
            assertThatThrownBy(() -> bank.pay(1, 10, this::bookAndThrow)).isInstanceOf(IOException.class);
            bank.pay(1, 10, this::bookAndRollBack);
            assertThat(ledger.effects()).isZero();
            String receipt = bank.pay(1, 10, this::book);
            assertThat(isMarked("pay:1")).isTrue();

            unconfigured().withPropertyValues("leasehold.url=memory:").withUserConfiguration(Jdbc.class, Bank.class)
                    .withBean(DataSource.class, ledger::source).run(flushed -> {
                        Bank second = flushed.getBean(Bank.class);
                        assertThatThrownBy(() -> second.pay(1, 11, this::book))
                                .isInstanceOf(FingerprintMismatchException.class);
                        assertThat(second.pay(1, 10, this::book)).isEqualTo(receipt);
                        assertThat(flushed.getBean(Leasehold.class).idempotent("pay:1").run(lease -> "unmarked"))
                                .isEqualTo(receipt);
                    });
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void joinedWorkEndsWithTheOutermostTransaction(String kind, CapturedOutput output) throws Exception {
        withBank(kind, () -> {
            for (boolean commits : new boolean[] {false, true}) {
                inTransaction(commits, () -> {
                    assertThat(bank.pay(1, 10, this::book)).isEqualTo(bank.pay(1, 10, this::book));
                    assertThat(bank.move(this::book)).isNotEqualTo(bank.move(this::book));
                    bank.report(this::book);
                    bank.report(this::book);
                    assertThat(isFree("a") || isFree("pay:1") || isFree("report")).isFalse();
                });
                assertThat(isFree("a") && isFree("pay:1") && isFree("report")).isTrue();
                assertThat(isMarked("pay:1")).isEqualTo(commits);
                assertThat(ledger.effects()).isEqualTo(commits ? 5 : 0);
            }
            assertThat(history("report")).hasSize(2).first().asString().startsWith("failed");
        });
        assertThat(output).doesNotContain("inside a transaction", "inside an open transaction");
    }

    @Test
    void aFailureThatTheCallerSwallowsMarksNothing() throws Exception {
        withBank("postgres", () -> {
            assertThatThrownBy(() -> inTransaction(true, () ->
                    assertThatThrownBy(() -> bank.pay(1, 10, this::bookAndThrow)).isInstanceOf(IOException.class)))
                    .isInstanceOf(UnexpectedRollbackException.class);
            // PostgreSQL would turn this commit into a rollback.
            assertThatThrownBy(() -> inTransaction(true, () -> {
                bank.pay(1, 10, this::book);
                assertThatThrownBy(() -> new JdbcTemplate(pool).execute("SELECT 1 / 0"))
                        .isInstanceOf(DataAccessException.class);
            })).hasStackTraceContaining("aborted");
            inTransaction(true, () -> bank.nested(this::bookAndRollBack));
            assertThat(isMarked("pay:1") || isMarked("nested")).isFalse();
            assertThat(ledger.effects()).isZero();

            inTransaction(true, () -> {
                assertThatThrownBy(() -> bank.nested(this::bookAndThrow)).isInstanceOf(IOException.class);
                bank.nested(this::book);
            });
            assertThat(isMarked("nested")).isTrue();
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aCallThatOutlastsAtMostFreesItsKeyAndCommitsOnce(boolean isJoined) throws Exception {
        withBank("postgres", () -> {
            Check call = () -> bank.limited(() -> {
                Await.until(() -> isFree("limited"));
                return book();
            });
            if (isJoined) {
                inTransaction(true, call);
            } else {
                call.run();
            }
            assertThat(isMarked("limited")).isTrue();
            bank.limited(this::book);
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    @Test
    void aLossRollsBackBeforeTheCommitAndThrowsNothingAfterIt() throws Exception {
        withBank("postgres", () -> {
            assertThatThrownBy(() -> bank.move(() -> {
                CurrentLease.get().setDeadline(Duration.ZERO);
                return book();
            })).isExactlyInstanceOf(LeaseLostException.class);
            assertThat(ledger.effects()).isZero();
            Await.until(() -> isFree("a") && isFree("b"));
            Callable<String> losingLater = () -> {
                breakLeaseAfterCommit();
                return book();
            };
            bank.move(losingLater);
            bank.report(losingLater);
            assertThat(ledger.effects()).isEqualTo(2);
        });
    }

    @ParameterizedTest
    @ValueSource(strings = {"mysql", "mariadb"})
    void anOpenTransactionIsBusyAndTheSessionKeepsItsLimits(String kind) throws Exception {
        withBank(kind, () -> {
            String limits = "SELECT @@wait_timeout * 1000 + @@innodb_lock_wait_timeout";
            try (Connection frozen = pool.getConnection()) {
                long before = Ledger.number(frozen, limits);
                frozen.setAutoCommit(false);
                Fence.fence(frozen, "a", 1);
                assertThatThrownBy(() -> bank.move(this::book)).isInstanceOf(BusyException.class);
                assertThat(bank.both(this::book)).isEmpty();
                frozen.rollback();
                assertThat(bank.both(() -> text("SELECT @@wait_timeout"))).contains("90");
                assertThat(new JdbcTemplate(pool).queryForObject(limits, Long.class)).isEqualTo(before);
            }
            assertThat(isMarked("both")).isTrue();
        });
    }

    private String text(String query) throws SQLException {
        return String.valueOf(Ledger.number(DataSourceUtils.getConnection(pool), query));
    }

    @Test
    void aScheduledRunCommitsOnceWhenTheStoreForgetsIt() throws Exception {
        Warnings warnings = new Warnings("nightly");
        AtomicInteger attempts = new AtomicInteger();
        Callable<String> work = () -> attempts.incrementAndGet() == 1 ? bookAndThrow() : book();
        Class<?>[] beans = {Jdbc.class, Nightly.class, LockedJobTest.Scheduling.class};
        run("postgres", application(beans).withBean(Callable.class, () -> work), () -> {
            Await.until(() -> ledger.effects() > 0);
            unconfigured().withPropertyValues("leasehold.url=memory:").withUserConfiguration(beans)
                    .withBean(DataSource.class, ledger::source).withBean(Callable.class, () -> work)
                    .run(flushed -> Await.until(() -> warnings.contain("has already committed")));
            assertThat(ledger.effects()).isEqualTo(1);
        });
        assertThat(attempts).hasValue(2);
    }

    @Test
    void aDatabaseOrATransactionThatCannotWorkIsRefusedBeforeTheWork() {
        Callable<String> never = () -> {
            throw new AssertionError("the work has run");
        };
        application(TransactionTest.Enabled.class, TransactionTest.Database.class, Bank.class).run(started ->
                assertThatThrownBy(() -> started.getBean(Bank.class).move(never))
                        .hasMessageContainingAll("LH0062", "H2"));
        application(Bank.class).run(started -> assertThatThrownBy(() -> started.getBean(Bank.class).pay(1, 1, never))
                .hasMessageContainingAll("LH0062", "transaction manager"));
    }

    @ParameterizedTest
    @CsvSource({"bare,Add @Transactional", "readOnly,Remove readOnly", "supports,REQUIRES_NEW", "shared,one holder",
        "reactive,finished value", "idle,needs db", "early,Remove after"})
    void aMistakeIsExplained(String name, String explanation) {
        Method method = ReflectionUtils.findMethod(Mistakes.class, name);
        assertThatThrownBy(() -> {
            switch (name) {
                case "supports" -> IdempotentMethod.of(method, Mistakes.class, text -> text);
                case "early" -> JobMethod.of(method, Mistakes.class, text -> text);
                default -> LockedMethod.of(method, Mistakes.class, text -> text);
            }
        }).isInstanceOf(IllegalStateException.class).hasMessageContainingAll("Mistakes." + name, explanation);
    }
}

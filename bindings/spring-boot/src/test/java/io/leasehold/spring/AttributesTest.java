package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import io.leasehold.Leasehold;
import io.leasehold.StoreException;
import io.leasehold.support.Await;
import io.leasehold.support.Ledger;
import io.leasehold.support.Warnings;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.RollbackOn;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.util.ReflectionUtils;

/** The attributes of {@code @Transactional} and the limits of its pool mean with {@code db} what they do without. */
class AttributesTest extends WithLedger {
    private Bank bank;
    private JdbcTemplate jdbc;

    abstract static class Lenient {
        @Transactional(noRollbackFor = IllegalStateException.class)
        @Locked(value = "'a'", db = true)
        abstract void unchecked();

        @Transactional(noRollbackForClassName = "IllegalState")
        @Locked(value = "'a'", db = true)
        abstract void byPattern();

        @Transactional(rollbackFor = IOException.class, noRollbackFor = FileNotFoundException.class)
        @Locked(value = "'a'", db = true)
        abstract void partly() throws IOException;

        @Transactional(noRollbackFor = IOException.class)
        @Locked(value = "'a'", db = true)
        abstract void bySupertype() throws FileNotFoundException;

        @jakarta.transaction.Transactional(dontRollbackOn = IllegalStateException.class)
        @Locked(value = "'a'", db = true)
        abstract void ofJakarta();
    }

    static class Checked {
        @Transactional
        @Idempotent(value = "'pin'", db = true)
        public void verifyPin() throws IOException {
        }
    }

    @EnableTransactionManagement(rollbackOn = RollbackOn.ALL_EXCEPTIONS)
    static class AlwaysRollingBack {
        @Bean
        PlatformTransactionManager transactionManager(DataSource source) {
            return new JdbcTransactionManager(source);
        }
    }

    static class Bank {
        static Runnable jobWork;

        @Transactional(rollbackFor = Exception.class)
        @Idempotent(value = "'checked'", db = true)
        public String checked(Callable<String> work) throws Exception {
            return work.call();
        }

        @Transactional(rollbackFor = IOException.class, noRollbackFor = InterruptedException.class)
        @Idempotent(value = "'covered'", db = true)
        public void covered() throws FileNotFoundException, IllegalStateException {
        }

        @Transactional(timeout = 1, isolation = Isolation.SERIALIZABLE)
        @Idempotent(value = "'limited'", db = true)
        public String limited(Supplier<String> work) {
            return work.get();
        }

        @Transactional(propagation = Propagation.NESTED)
        @Idempotent(value = "'nested'", db = true)
        public String nested(Supplier<String> work) {
            return work.get();
        }

        @Transactional("second")
        @Idempotent(value = "'second'", db = true)
        public String ofSecondManager(Supplier<String> work) {
            return work.get();
        }

        @Transactional
        @Idempotent(value = "'pay:' + #id", db = true, maxIdle = "1s")
        public void pay(int id, Runnable work) {
            work.run();
        }

        @Transactional
        @Scheduled(cron = "@yearly")
        @LockedJob(value = "job", db = true)
        public void job() {
            jobWork.run();
        }

        @Transactional
        @Locked(value = "#name", db = true)
        public void locked(String name, Runnable work) {
            work.run();
        }
    }

    private void withBank(String kind, boolean isStrict, Check check) throws Exception {
        run(kind, application(Jdbc.class, Bank.class).withPropertyValues("leasehold.strict=" + isStrict), () -> {
            bank = context.getBean(Bank.class);
            jdbc = new JdbcTemplate(pool);
            check.run();
        });
    }

    private String insert() {
        return "inserted " + jdbc.update("INSERT INTO effects VALUES (1)");
    }

    private String insertAndFail() {
        throw new IllegalStateException(insert());
    }

    @Test
    void aCheckedExceptionThatARuleCoversRollsBack(CapturedOutput output) throws Exception {
        withBank("postgres", true, () -> {
            assertThatThrownBy(() -> bank.checked(() -> {
                throw new IOException(insert());
            })).isInstanceOf(IOException.class);
            assertThat(ledger.effects()).isZero();
            bank.covered();
        });
        assertThat(output).doesNotContain("LH0569");
    }

    @Test
    void aCheckedExceptionThatWouldCommitStopsTheStart() throws Exception {
        assertThatThrownBy(() -> run("postgres", application(Jdbc.class, Checked.class), () -> context.getId()))
                .hasStackTraceContaining("LH0569").hasStackTraceContaining("add rollbackFor = Exception.class");
        run("postgres", application(AlwaysRollingBack.class, Checked.class),
                () -> context.getBean(Checked.class).verifyPin());
    }

    @ParameterizedTest
    @ValueSource(strings = {"unchecked", "byPattern", "partly", "bySupertype", "ofJakarta"})
    void aRuleThatAsksForACommitIsRefused(String name) {
        Method method = ReflectionUtils.findMethod(Lenient.class, name);
        assertThatThrownBy(() -> LockedMethod.of(method, Lenient.class, text -> text))
                .hasMessageContainingAll("LH0569", "Lenient." + name, "remove noRollbackFor");
    }

    @Test
    void theOtherAttributesApply() throws Exception {
        withBank("postgres", true, () -> {
            assertThatThrownBy(() -> bank.limited(() -> {
                insert();
                return jdbc.queryForObject("SELECT pg_sleep(30)", String.class);
            })).hasMessageContaining("canceling statement");
            assertThat(bank.limited(() -> jdbc.queryForObject("SHOW transaction_isolation", String.class)))
                    .isEqualTo("serializable");
            inTransaction(true, () -> {
                insert();
                assertThatThrownBy(() -> bank.nested(this::insertAndFail)).isInstanceOf(IllegalStateException.class);
            });
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    @Test
    void theNamedManagerHasTheKey() throws Exception {
        try (Ledger second = new Ledger("postgres")) {
            run("postgres", application(Jdbc.class, Bank.class).withBean("second", JdbcTransactionManager.class,
                    () -> new JdbcTransactionManager(second.source()), it -> it.setFallback(true)), () -> {
                        context.getBean(Bank.class).ofSecondManager(() -> "paid");
                        String count = "SELECT count(*) FROM leasehold_done";
                        assertThat(new JdbcTemplate(second.source()).queryForObject(count, Long.class)).isOne();
                        assertThat(new JdbcTemplate(pool).queryForObject(count, Long.class)).isZero();
                    });
        }
    }

    @Test
    void callsThatExhaustThePoolEndByItsTimeout() throws Exception {
        withBank("postgres", true, () -> {
            ((HikariDataSource) pool).getHikariConfigMXBean().setConnectionTimeout(250);
            inTransaction(true, this::insert);
            assertThatThrownBy(() -> bank.locked("a", () -> {
                try (Connection second = pool.getConnection(); Connection third = pool.getConnection()) {
                    throw new AssertionError("the pool has lent " + List.of(second, third));
                } catch (SQLException exhausted) {
                    throw new IllegalStateException(exhausted);
                }
            })).hasCauseInstanceOf(SQLTransientConnectionException.class);
            bank.locked("a", this::insert);
            assertThat(ledger.effects()).isEqualTo(2);
        });
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void theIdleLimitIsReportedWhenItEndsTheCallersTransaction(boolean goesOn) throws Exception {
        int payment = goesOn ? 71 : 72;
        Warnings warnings = new Warnings("pay:" + payment);
        withBank("postgres", false, () -> {
            JdbcTemplate observer = new JdbcTemplate(ledger.source());
            assertThatThrownBy(() -> inTransaction(true, () -> {
                long session = jdbc.queryForObject("SELECT pg_backend_pid()", Long.class);
                bank.pay(payment, this::insert);
                Await.until(() -> observer.queryForList("SELECT 1 FROM pg_stat_activity WHERE pid = " + session)
                        .isEmpty());
                if (goesOn) {
                    insert();
                }
            })).isInstanceOf(RuntimeException.class);
            assertThat(ledger.effects()).isZero();
            Await.until(() -> warnings.contain("LH0573"));
        });
    }

    @Test
    void anInnerLockLeavesTheIdleLimitOfItsWork() throws Exception {
        withBank("postgres", true, () -> {
            Leasehold own = context.getBean(Leasehold.class);
            String limit = "SHOW idle_in_transaction_session_timeout";
            new LeaseholdTemplate(context.getBean(PlatformTransactionManager.class)).maxIdle(Duration.ofMinutes(10))
                    .run(own.idempotent("slow"), call -> {
                        bank.locked("a", () -> assertThat(jdbc.queryForObject(limit, String.class)).isEqualTo("10min"));
                        assertThat(own.lock("b").in(pool).<String, RuntimeException>run(
                                (lease, joined) -> jdbc.queryForObject(limit, String.class))).isEqualTo("10min");
                        return null;
                    });
        });
    }

    @ParameterizedTest
    @ValueSource(strings = {"mysql", "mariadb"})
    void aFenceDoesNotStartTheSnapshot(String kind) throws Exception {
        withBank(kind, false, () -> {
            insert();
            Runnable increment = () -> jdbc.update(
                    "UPDATE effects SET n = ?", jdbc.queryForObject("SELECT max(n) FROM effects", Long.class) + 1);
            Runnable inAnotherCaller = () -> CompletableFuture.runAsync(() -> bank.locked("b", increment)).join();
            Bank.jobWork = () -> {
                inAnotherCaller.run();
                bank.locked("b", increment);
            };
            bank.job();
            bank.locked("a", () -> {
                inAnotherCaller.run();
                bank.locked("b", increment);
            });
            Leasehold own = context.getBean(Leasehold.class);
            own.lock("a").in(pool).run((outer, first) -> own.lock("c").in(pool).run((middle, second) -> {
                inAnotherCaller.run();
                return own.lock("b").in(pool).run((inner, third) -> insert());
            }));
            assertThat(jdbc.queryForObject("SELECT max(n) FROM effects", Long.class)).isEqualTo(6);

            assertThatThrownBy(() -> bank.locked("a", () -> {
                jdbc.queryForList("SELECT n FROM effects");
                inAnotherCaller.run();
                bank.locked("b", increment);
            })).isInstanceOfSatisfying(StoreException.class, stale -> assertThat(stale.code()).isEqualTo("LH0063"));
        });
    }
}

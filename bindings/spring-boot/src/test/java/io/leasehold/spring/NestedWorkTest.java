package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.BusyException;
import io.leasehold.ConfigException;
import io.leasehold.Lease;
import io.leasehold.LeaseLock;
import io.leasehold.LeaseLostException;
import io.leasehold.Leasehold;
import io.leasehold.TimedOutException;
import io.leasehold.support.Await;
import io.leasehold.support.Ledger;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

/** Locks, transactions and other connections inside work with {@code db}. */
class NestedWorkTest extends WithLedger {
    private Bank bank;
    private Leasehold own;

    static class Bank {
        @Transactional
        @Idempotent(value = "'pay:' + #id", db = true)
        public String pay(int id, Callable<String> work) throws Exception {
            return work.call();
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        @Idempotent(value = "'pay:' + #id", db = true)
        public String payAlone(int id, Callable<String> work) throws Exception {
            return work.call();
        }

        @Transactional
        @Idempotent(value = "'export'", db = true)
        public String export(Callable<String> work) throws Exception {
            return work.call();
        }

        @Locked("#name")
        public Lease plain(String name) {
            return CurrentLease.get();
        }

        @Locked("'a'")
        public String locked(Callable<String> work) throws Exception {
            return work.call();
        }

        @Transactional
        @Locked(value = "'a'", db = true)
        public String fenced(Callable<String> work) throws Exception {
            return work.call();
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        @Locked(value = "'a'", db = true)
        public String fencedAlone(Callable<String> work) throws Exception {
            return work.call();
        }
    }

    private void withBank(String kind, Check check) throws Exception {
        run(kind, application(Jdbc.class, Bank.class), () -> {
            bank = context.getBean(Bank.class);
            own = context.getBean(Leasehold.class);
            check.run();
        });
    }

    private String lockInBothWays() throws Exception {
        for (int round = 0; round < 2; round++) {
            own.lock("a").run(Lease::check);
            bank.plain("a");
            bank.plain("b");
            own.lock("b").run(Lease::check);
        }
        assertThat(List.of("a", "b")).noneMatch(this::isFree);
        return book();
    }

    @Test
    void aPlainLockLastsUntilTheOutermostCommit() throws Exception {
        withBank("postgres", () -> {
            inTransaction(true, () -> {
                bank.pay(1, this::lockInBothWays);
                assertThat(List.of("a", "b")).noneMatch(this::isFree);
                own.lock("a").run(Lease::check);
                bank.fenced(this::book);
            });
            assertThat(List.of("a", "b")).allMatch(this::isFree);
            own.idempotent("programmatic").in(pool).run((lease, connection) -> lockInBothWays());
            assertThat(List.of("a", "b")).allMatch(this::isFree);
            assertThat(ledger.effects()).isEqualTo(3);

            assertThatThrownBy(() -> inTransaction(true, () -> {
                Lease[] kept = new Lease[1];
                bank.pay(2, () -> {
                    kept[0] = own.lock("a").run(lease -> lease);
                    return book();
                });
                kept[0].setDeadline(Duration.ZERO);
            })).isInstanceOf(LeaseLostException.class);
            assertThat(ledger.effects()).isEqualTo(3);
        });
    }

    @Test
    void theWaitIsLimitedInsideALockedMethodThatKeepsItsLock() throws Exception {
        withBank("postgres", () -> {
            try (Lease busy = own.lock("b").acquireAsync().join()) {
                LeaseLock wanted = own.lock(busy.name()).ttl(Duration.ofMillis(200));
                Callable<String> waiting = () -> bank.locked(() -> wanted.run(Lease::name));
                assertThatThrownBy(() -> bank.pay(1, waiting)).isInstanceOf(BusyException.class);
                assertThatThrownBy(() -> own.idempotent("pay").in(pool).run((lease, connection) -> waiting.call()))
                        .isInstanceOf(BusyException.class);
            }
            assertThat(isFree("a")).isTrue();
        });
    }

    @Test
    void aLockedMethodKeepsItsLockForACallersTransactionThatOutlastsTheWork() throws Exception {
        withBank("postgres", () -> {
            inTransaction(true, () -> {
                own.idempotent("programmatic").in(pool).run((lease, connection) -> bank.plain("a").name());
                assertThat(isFree("a")).isFalse();
            });
            assertThat(isFree("a")).isTrue();
        });
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void aProgrammaticLockWithTheSameDatabaseJoins(String kind) throws Exception {
        withBank(kind, () -> {
            Callable<String> locked = () -> own.lock("a").in(pool).run((lease, joined) -> Ledger.book(joined));
            assertThatThrownBy(() -> bank.pay(1, () -> {
                locked.call();
                throw new IOException("declined");
            })).isInstanceOf(IOException.class);
            bank.pay(1, locked);
            assertThat(ledger.effects()).isEqualTo(1);
            assertThat(isFree("a")).isTrue();
        });
    }

    @Test
    void aNewTransactionThatWouldWaitForItsCallerIsRefused() throws Exception {
        withBank("postgres", () -> {
            assertThatThrownBy(() -> bank.fenced(() -> bank.fencedAlone(this::book)))
                    .isInstanceOf(ConfigException.class).hasMessageContaining("would wait for itself");
            assertThatThrownBy(() -> inTransaction(true, () -> {
                bank.pay(1, this::book);
                bank.payAlone(1, this::book);
            })).isInstanceOf(ConfigException.class).hasMessageContaining("would wait for itself");
            assertThat(ledger.effects()).isZero();
        });
    }

    /** MySQL locks each row that is read here. The holder waits for the row, and the reader for the lease. */
    @Test
    void aDeadlockOfARowLockAndALeaseEndsWithATimeout() throws Exception {
        run("mysql", application(Jdbc.class, Bank.class).withPropertyValues("leasehold.wait-for=1s"), () -> {
            bank = context.getBean(Bank.class);
            ledger.execute("INSERT INTO effects VALUES (0)");
            JdbcTemplate jdbc = new JdbcTemplate(pool);
            Callable<String> deposit = () -> "rows: " + jdbc.update("UPDATE effects SET n = n + 1");
            CountDownLatch isHeld = new CountDownLatch(1);
            List<Future<String>> holder = new ArrayList<>();
            transaction.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
            assertThatThrownBy(() -> inTransaction(true, () -> {
                jdbc.queryForList("SELECT n FROM effects");
                holder.add(Await.inThread(() -> bank.fenced(() -> {
                    isHeld.countDown();
                    return deposit.call();
                })));
                isHeld.await();
                bank.fenced(deposit);
            })).isInstanceOf(TimedOutException.class);
            assertThat(holder.get(0).get()).isEqualTo("rows: 1");
            assertThat(jdbc.queryForObject("SELECT n FROM effects", Integer.class)).isEqualTo(1);
        });
    }

    @Test
    void workOnAnotherConnectionIsReportedUnlessItIsSafe(CapturedOutput output) throws Exception {
        withBank("postgres", () -> {
            transaction.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
            transaction.setReadOnly(true);
            bank.pay(1, () -> {
                inTransaction(true, () -> new JdbcTemplate(pool).execute("SELECT 1"));
                bank.payAlone(2, this::book);
                return bank.payAlone(2, this::book);
            });
            own.job("batch").in(pool).run((run, connection) -> bank.pay(3, this::book));
            assertThat(output).doesNotContain("separate transaction", "another DataSource");

            transaction.setReadOnly(false);
            own.idempotent("programmatic").in(pool).run((lease, connection) -> {
                inTransaction(true, this::book);
                return null;
            });
            assertThat(output).contains("commits a separate transaction");
            try (Ledger elsewhere = new Ledger("sqlite")) {
                bank.export(() -> "" + new JdbcTemplate(elsewhere.source()).update("INSERT INTO effects VALUES (1)"));
            }
            assertThat(output).contains("Bank.export has db, and also has a connection of another DataSource");
        });
    }
}

package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.ConfigException;
import io.leasehold.support.Await;
import io.leasehold.support.Ledger;
import io.vavr.control.Try;
import java.io.IOException;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import kotlin.Result;
import kotlin.ResultKt;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A call with {@code db} returns only if its work commits. */
class CommitTest extends WithLedger {
    private Bank bank;

    @Transactional(rollbackFor = Exception.class)
    static class Bank {
        @Idempotent(value = "'pay:' + #id", db = true)
        public String pay(int id, Callable<String> work) throws Exception {
            return work.call();
        }

        @Transactional(rollbackFor = Exception.class, propagation = Propagation.REQUIRES_NEW,
                isolation = Isolation.SERIALIZABLE)
        @Idempotent(value = "'pay:' + #id", db = true, verbatim = true)
        public String payAlone(int id, Callable<String> work) throws Exception {
            return work.call();
        }

        @Idempotent(value = "'attempt'", db = true)
        public Object attempt(Callable<Object> work) throws Exception {
            return work.call();
        }

        @Idempotent("'plain attempt'")
        public Object attemptWithoutDb(Callable<Object> work) throws Exception {
            return work.call();
        }

        @Locked(value = "'a'", db = true)
        public Object locked(Callable<Object> work) throws Exception {
            return work.call();
        }
    }

    private void withBank(String kind, boolean usesJpa, Check check) throws Exception {
        run(kind, application(usesJpa ? Jpa.class : Jdbc.class, Bank.class)
                .withBean(PersistenceManagedTypes.class, () -> PersistenceManagedTypes.of()), () -> {
                    bank = context.getBean(Bank.class);
                    check.run();
                });
    }

    /** Runs code in one of the callbacks of this thread's transaction. */
    private static void at(String callback, Runnable code) {
        Consumer<String> reach = reached -> {
            if (reached.equals(callback)) {
                code.run();
            }
        };
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void beforeCommit(boolean readOnly) {
                reach.accept("beforeCommit");
            }

            @Override
            public void beforeCompletion() {
                reach.accept("beforeCompletion");
            }

            @Override
            public void afterCommit() {
                reach.accept("afterCommit");
            }

            @Override
            public void afterCompletion(int status) {
                reach.accept("afterCompletion");
            }
        });
    }

    private void abortSilently() {
        Try.run(() -> new JdbcTemplate(pool).execute("SELECT 1 / 0"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aTransactionThatIsSpoiledAfterTheWorkThrows(boolean usesJpa) throws Exception {
        withBank("postgres", usesJpa, () -> {
            for (String callback : List.of("beforeCommit", "beforeCompletion")) {
                assertThatThrownBy(() -> inTransaction(true, () -> {
                    bank.pay(1, this::book);
                    at(callback, this::abortSilently);
                })).isInstanceOf(RuntimeException.class).hasStackTraceContaining("aborted");
            }
            assertThatThrownBy(() -> inTransaction(true, () -> at("beforeCommit", () -> {
                Try.of(() -> bank.locked(this::book)).get();
                abortSilently();
            }))).hasStackTraceContaining("aborted");
            assertThat(ledger.effects()).isZero();

            Try<Void> moved = Try.run(() -> inTransaction(true, () -> {
                bank.pay(1, this::book);
                new JdbcTemplate(pool).execute("SET LOCAL search_path = pg_catalog");
            }));
            assertThat(ledger.effects()).isEqualTo(moved.isSuccess() ? 1 : 0);
            bank.pay(1, this::book);
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    @Test
    void aManagerThatIsNoBeanIsCheckedToo() throws Exception {
        withBank("postgres", false, () -> {
            transaction = new TransactionTemplate(new JdbcTransactionManager(pool));
            assertThatThrownBy(() -> inTransaction(true, () -> {
                bank.pay(1, this::book);
                abortSilently();
            })).hasStackTraceContaining("aborted");
            inTransaction(true, () -> bank.pay(1, this::book));
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    @Test
    void unrelatedKeysCommitSideBySideAtSerializable() throws Exception {
        withBank("postgres", false, () -> {
            CyclicBarrier both = new CyclicBarrier(2);
            for (int round = 0; round < 5; round++) {
                List<Future<String>> callers = new ArrayList<>();
                for (int id : new int[] {2 * round, 2 * round + 1}) {
                    callers.add(Await.inThread(() -> bank.payAlone(id, () -> {
                        both.await(Await.TIMEOUT.toSeconds(), TimeUnit.SECONDS);
                        return book();
                    })));
                }
                for (Future<String> caller : callers) {
                    Await.result(caller);
                }
            }
            assertThat(ledger.effects()).isEqualTo(10);
        });
    }

    @ParameterizedTest
    @CsvSource({"postgres,false", "postgres,true", "mariadb,false"})
    void aTransactionThatCannotCommitTheWorkIsRefused(String kind, boolean usesJpa) throws Exception {
        withBank(kind, usesJpa, () -> {
            List<Try<String>> late = new ArrayList<>();
            for (String callback : List.of("afterCommit", "afterCompletion")) {
                inTransaction(true, () -> at(callback, () -> late.add(Try.of(() -> bank.pay(1, this::book)))));
                inTransaction(true, () -> at(callback, () -> late.add(
                        Try.of(() -> transaction.execute(status -> Try.of(() -> bank.pay(1, this::book)).get())))));
            }
            transaction.setReadOnly(true);
            inTransaction(false, () -> late.add(Try.of(() -> bank.pay(1, this::book))));
            transaction.setReadOnly(false);
            assertThat(late).hasSize(5).allSatisfy(refused -> assertThat(refused.getCause())
                    .isInstanceOf(ConfigException.class).hasMessageContaining("REQUIRES_NEW"));
            assertThat(ledger.effects()).isZero();

            inTransaction(true, () -> at("afterCommit", () -> Try.of(() -> bank.payAlone(1, this::book)).get()));
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mysql"})
    void workThatEndsSpringsTransactionFails(String kind) throws Exception {
        withBank(kind, false, () -> {
            Callable<String> rollingBack = () -> {
                String receipt = book();
                DataSourceUtils.getConnection(pool).rollback();
                return receipt;
            };
            assertThatThrownBy(() -> bank.pay(1, rollingBack)).hasMessageContaining("ended in the middle");
            assertThatThrownBy(() -> bank.locked(rollingBack::call)).hasMessageContaining("ended in the middle");
            assertThatThrownBy(() -> bank.pay(1, () -> {
                try (Connection connection = DataSourceUtils.getConnection(pool)) {
                    return Ledger.book(connection);
                }
            })).satisfiesAnyOf(failure -> assertThat(failure).isInstanceOf(DataAccessException.class),
                    failure -> assertThat(failure).hasStackTraceContaining("closed"));
            assertThat(ledger.effects()).isZero();
        });
    }

    @Test
    void aReturnedFailureIsNotDone() throws Exception {
        Object content = ResultKt.createFailure(new IOException("declined"));
        Object boxed = Result.class.getMethod("box-impl", Object.class).invoke(null, content);
        withBank("postgres", false, () -> {
            for (Object failure : List.of(content, boxed, Try.failure(new IOException("declined")))) {
                Callable<Object> failing = () -> {
                    book();
                    return failure;
                };
                assertThat(bank.attempt(failing)).isSameAs(failure);
                assertThat(bank.locked(failing)).isSameAs(failure);
                assertThat(bank.attemptWithoutDb(() -> failure)).isSameAs(failure);
                assertThat(client.lock("b").in(pool).<Object, Exception>run((lease, own) -> failing.call()))
                        .isSameAs(failure);
                client.job("job").key("k").in(pool).run((run, own) -> failing.call());
                client.job("job").key("k").run(run -> failure);
            }
            assertThat(ledger.effects()).isZero();
            assertThat(bank.attempt(() -> "paid")).isEqualTo("paid");
            assertThat(bank.attemptWithoutDb(() -> "paid")).isEqualTo("paid");
            client.job("job").key("k").in(pool).run((run, own) -> Ledger.book(own));
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }
}

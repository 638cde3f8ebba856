package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.ConfigException;
import io.leasehold.IdempotentCall;
import io.leasehold.Job;
import io.leasehold.JobResult;
import io.leasehold.JsonCodec;
import io.leasehold.Lease;
import io.leasehold.LeaseLock;
import io.leasehold.Leasehold;
import io.leasehold.Schedule;
import io.leasehold.support.Await;
import io.leasehold.support.Ledger;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.Id;
import jakarta.persistence.PersistenceContext;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** {@link LeaseholdTemplate} gives code without annotations the same {@code db}. */
class TemplateTest extends WithLedger {
    private static final JsonCodec<Long> NUMBERS = new JsonCodec<>() {
        @Override
        public String toJson(Long value) {
            return value.toString();
        }

        @Override
        public Long fromJson(String json) {
            return Long.valueOf(json);
        }
    };

    private LeaseholdTemplate db;

    @Entity(name = "invoice")
    static class Invoice {
        @Id
        long id;
    }

    static class Invoices {
        @PersistenceContext
        private EntityManager entities;

        @Locked(value = "'account'", db = true, waitFor = "0s")
        @Transactional(rollbackFor = Exception.class)
        public long add(Callable<Long> number) throws Exception {
            Invoice invoice = new Invoice();
            invoice.id = number.call();
            entities.persist(invoice);
            return invoice.id;
        }
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void aCallCommitsOnce(String kind) throws Exception {
        withoutContext(kind, () -> {
            IdempotentCall call = client.idempotent("pay");
            assertThatThrownBy(() -> db.run(call, lease -> {
                throw new IOException(book());
            })).isInstanceOf(IOException.class);
            inTransaction(false, () -> db.run(call, lease -> book()));
            assertThat(ledger.effects()).isZero();

            String receipt = db.run(call, lease -> book());
            assertThat(db.run(call, lease -> book())).isEqualTo(receipt);
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    @Test
    void itSharesATransactionAndALeaseWithAnnotationsAndJpa() throws Exception {
        PersistenceManagedTypes entities = PersistenceManagedTypes.of(Invoice.class.getName());
        run("postgres", application(Jpa.class, Invoices.class)
                .withBean(PersistenceManagedTypes.class, () -> entities), () -> {
                    db = new LeaseholdTemplate(transaction.getTransactionManager());
                    Leasehold bean = context.getBean(Leasehold.class);
                    Callable<Long> token = () -> db.run(bean.lock("account"), Duration.ZERO, Lease::token);
                    Callable<Long> bill = () -> db.run(
                            bean.idempotent("bill"), NUMBERS, lease -> context.getBean(Invoices.class).add(token));
                    inTransaction(false, bill::call);
                    long id = bill.call();
                    assertThat(bill.call()).isEqualTo(id);
                    assertThat(new JdbcTemplate(pool).queryForList("SELECT id FROM invoice", Long.class))
                            .containsExactly(id);
                });
    }

    @Test
    void aLockLastsUntilItsCallersTransactionEnds(CapturedOutput output) throws Exception {
        withoutContext("postgres", () -> {
            for (LeaseLock lock : List.of(client.lock("a"), client.lockAll("a", "b"))) {
                inTransaction(true, () -> {
                    db.run(lock, Duration.ZERO, lease -> book());
                    db.run(lock, Duration.ZERO, lease -> book());
                    assertThat(other.inspect("a").holders()).hasSize(1);
                });
                assertThat(other.inspect("a").holders()).isEmpty();
            }
            assertThat(ledger.effects()).isEqualTo(4);
            assertThat(output).doesNotContain("WARN io.leasehold.spring");
        });
    }

    @Test
    void twoNamespacesShareNeitherAKeyNorALock() throws Exception {
        try (Leasehold tenant = Leasehold.builder().url(url).namespace("tenant").connect()) {
            withoutContext("postgres", () -> inTransaction(true, () -> {
                String receipt = db.run(client.idempotent("pay"), lease -> book());
                assertThat(db.run(tenant.idempotent("pay"), lease -> book())).isNotEqualTo(receipt);
                assertThat(db.run(client.idempotent("pay"), lease -> book())).isEqualTo(receipt);

                db.run(client.lock("a"), Duration.ZERO, lease -> db.run(tenant.lock("a"), Duration.ZERO, Lease::token));
                assertThat(tenant.inspect("a").holders()).hasSize(1);
            }));
        }
    }

    @Test
    void aJobIsDoneOnlyOnceItHasCommitted() throws Exception {
        withoutContext("postgres", () -> {
            Job job = client.job("bill").key("may");
            inTransaction(false, () -> db.run(job, run -> book()));
            assertThatThrownBy(() -> db.run(job, run -> {
                book();
                Thread.currentThread().interrupt();
                return null;
            })).isInstanceOf(CancellationException.class);
            assertThat(Thread.interrupted()).isTrue();
            inTransaction(true, () -> assertThat(db.run(job, run -> book())).isInstanceOf(JobResult.Ran.class));
            try (Leasehold emptyStore = Leasehold.connect("memory:")) {
                for (Job again : List.of(job, emptyStore.job("bill").key("may"))) {
                    JobResult.Skipped<String> skip = (JobResult.Skipped<String>) db.run(again, run -> book());
                    assertThat(skip.reason()).isEqualTo(JobResult.Reason.DONE);
                }
            }
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    @Test
    void eachAttemptOfAJobHasItsOwnTransaction() throws Exception {
        withoutContext("postgres", () -> {
            Job job = client.job("bill").key("may").standby(Await.TIMEOUT).retries(1).retryDelay(Duration.ofSeconds(1));
            JobResult<String> result = db.run(job, run -> {
                book();
                if (run.attempt() == 1) {
                    throw new IOException("the first attempt fails");
                }
                return "billed";
            });
            assertThat(result).isEqualTo(new JobResult.Ran<>("billed"));
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    @Test
    void aScheduleRecordsItsRunsInTheDatabase() throws Exception {
        withoutContext("postgres", () -> {
            Schedule schedule = db.schedule(client.job("tick").period("1s"), run -> book());
            try (schedule) {
                Await.until(() -> ledger.effects() > 0);
            }
            assertThat(new JdbcTemplate(pool).queryForList("SELECT * FROM leasehold_done")).isNotEmpty();
        });
    }

    @Test
    void itCopiesTheSettingsOfADefinition(CapturedOutput output) throws Exception {
        withoutContext("postgres", () -> {
            TransactionTemplate settings = new TransactionTemplate();
            settings.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
            settings.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
            db = new LeaseholdTemplate(transaction.getTransactionManager(), settings).maxIdle(Duration.ofMinutes(7));
            inTransaction(false, () -> db.run(client.job("bill").key("may"), run -> {
                assertThat(show("transaction_isolation")).isEqualTo("serializable");
                assertThat(show("idle_in_transaction_session_timeout")).isEqualTo("7min");
                return book();
            }));
            assertThat(ledger.effects()).isEqualTo(1);
            assertThat(output).doesNotContain("WARN io.leasehold.spring");

            settings.setReadOnly(true);
            assertThatThrownBy(() -> new LeaseholdTemplate(transaction.getTransactionManager(), settings))
                    .hasMessageContaining("Remove readOnly");
        });
    }

    @Test
    void whatItCannotCoverIsRefused() throws Exception {
        withoutContext("postgres", () -> {
            LeaseLock lock = client.lock("a");
            for (LeaseLock unfit : List.of(client.readLock("a"), client.semaphore("a", 2), lock.interruptOnLoss())) {
                assertThatThrownBy(() -> db.run(unfit, Duration.ZERO, lease -> book()))
                        .isInstanceOf(ConfigException.class);
            }
            assertThatThrownBy(() -> db.run(lock, Duration.ZERO, lease -> CompletableFuture.completedFuture(book())))
                    .hasMessageContaining("Return the finished value");
            TransactionSynchronization late = new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    db.run(client.idempotent("pay"), lease -> "paid");
                }
            };
            Check register = () -> TransactionSynchronizationManager.registerSynchronization(late);
            assertThatThrownBy(() -> inTransaction(true, register)).hasMessageContaining("transaction has ended");
            assertThat(ledger.effects()).isZero();
        });
    }

    private String show(String setting) {
        return new JdbcTemplate(pool).queryForObject("SHOW " + setting, String.class);
    }

    private void withoutContext(String kind, Check check) throws Exception {
        try (Ledger created = new Ledger(kind)) {
            ledger = created;
            pool = created.source();
            transaction = new TransactionTemplate(new JdbcTransactionManager(pool));
            db = new LeaseholdTemplate(transaction.getTransactionManager());
            check.run();
        }
    }
}

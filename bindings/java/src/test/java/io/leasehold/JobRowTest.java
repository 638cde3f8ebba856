package io.leasehold;

import static io.leasehold.support.Await.inThread;
import static io.leasehold.support.Await.result;
import static io.leasehold.support.Await.until;
import static io.leasehold.support.Refusals.never;
import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.support.Environment;
import io.leasehold.support.Ledger;
import io.leasehold.support.Warnings;
import io.leasehold.support.WithClients;
import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.jdbc.datasource.DelegatingDataSource;

/** The row of a job in a database decides whether it is done, and the marker in the store is only a hint. */
class JobRowTest extends WithClients {
    private static final DatabaseWork<JobRun, String, RuntimeException> BOOK =
            (run, connection) -> Ledger.book(connection);

    private static void assertSkipped(JobResult<?> result, JobResult.Reason reason) {
        assertThat(result).isInstanceOfSatisfying(JobResult.Skipped.class,
                skip -> assertThat(skip.reason()).isEqualTo(reason));
    }

    private static void repeatUntil(Callable<?> step, BooleanSupplier condition) throws Exception {
        until(() -> {
            step.call();
            Thread.sleep(200);
            return condition.getAsBoolean();
        });
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void eachTenantRunsOnceAndAgainAfterARestore(String kind) throws Exception {
        try (Ledger first = new Ledger("sqlite"); Ledger second = new Ledger(kind)) {
            Job bill = client.job("bill").key("2027");
            for (Ledger tenant : List.of(first, second)) {
                assertThat(bill.in(tenant.source()).run(BOOK)).isInstanceOf(JobResult.Ran.class);
            }
            for (Ledger tenant : List.of(first, second)) {
                assertSkipped(bill.in(tenant.source()).run(BOOK), JobResult.Reason.DONE);
                assertThat(tenant.effects()).isEqualTo(1);
            }
            second.reset();
            bill.in(second.source()).run(BOOK);
            assertThat(second.effects()).isEqualTo(1);
        }
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void duringARunItsOwnDatabaseSkipsAndAnotherWaits(String kind) throws Exception {
        try (Ledger first = new Ledger(kind); Ledger second = new Ledger("postgres")) {
            Job elsewhere = other.job("bill").key("2027");
            CompletableFuture<Void> hasLooked = new CompletableFuture<>();
            DataSource watched = new DelegatingDataSource(second.source()) {
                @Override
                public Connection getConnection() throws SQLException {
                    hasLooked.complete(null);
                    return super.getConnection();
                }
            };
            JobResult<List<Future<?>>> ran = client.job("bill").key("2027").in(first.source()).run((run, own) -> {
                assertSkipped(result(inThread(() -> elsewhere.in(first.source()).run((repeat, connection) -> never()))),
                        JobResult.Reason.HELD);
                Future<?> tenant = inThread(() -> elsewhere.in(watched).run(BOOK));
                result(hasLooked);
                Ledger.book(own);
                return List.of(tenant);
            });
            result(((JobResult.Ran<List<Future<?>>>) ran).value().get(0));
            assertThat(List.of(first.effects(), second.effects())).containsOnly(1L);
        }
    }

    @Test
    void aRetryRunsAlthoughAnotherTenantHasSucceeded() throws Exception {
        try (Ledger first = new Ledger("sqlite"); Ledger second = new Ledger("sqlite")) {
            Job retried = client.job("bill").key("2027").retries(1).retryDelay(Duration.ofSeconds(2));
            AtomicInteger attempts = new AtomicInteger();
            Future<?> failingOnce = inThread(() -> retried.in(first.source()).run((run, connection) -> {
                if (attempts.incrementAndGet() == 1) {
                    throw new IOException("declined");
                }
                return Ledger.book(connection);
            }));
            until(() -> attempts.get() > 0 && other.inspect("bill").holders().isEmpty());
            other.job("bill").key("2027").in(second.source()).run(BOOK);
            result(failingOnce);
            assertThat(List.of(first.effects(), second.effects())).containsOnly(1L);
        }
    }

    @Test
    void aScheduleRunsWhatAnotherTenantHasDoneAndSurvivesAMissingTable() throws Exception {
        String name = Environment.newName();
        Warnings warnings = new Warnings(name);
        try (Ledger first = new Ledger("sqlite"); Ledger second = new Ledger("postgres")) {
            second.execute("ALTER TABLE leasehold_done RENAME TO hidden");
            // The tolerance lets the first tenant finish each period before the second one's schedule fires.
            DatabaseJob early = other.job(name).period("4s").tolerance(Duration.ofMillis(1500)).in(first.source());
            Set<Instant> doneEarly = ConcurrentHashMap.newKeySet();
            Callable<Object> runEarly = () -> early.run((run, connection) -> doneEarly.add(run.periodStart().get()));
            CompletableFuture<Void> hasOverruled = new CompletableFuture<>();
            try (Schedule schedule = client.job(name).period("4s").in(second.source()).schedule(
                    (run, connection) -> doneEarly.contains(run.periodStart().get()) && hasOverruled.complete(null))) {
                repeatUntil(runEarly, () -> warnings.contain("cannot read whether the job is done"));
                second.execute("ALTER TABLE hidden RENAME TO leasehold_done");
                repeatUntil(runEarly, hasOverruled::isDone);
                assertThat(schedule.nextFiring()).isPresent();
            }
        }
    }

    @Test
    void theRowOfAKeyIsKeptForeverByDefault() throws Exception {
        try (Ledger ledger = new Ledger("sqlite"); Connection reader = ledger.source().getConnection()) {
            DatabaseWork<Lease, String, RuntimeException> pay = (lease, connection) -> "paid";
            client.idempotent("pay").in(ledger.source()).run(pay);
            client.job("bill").key("2027").in(ledger.source()).run(BOOK);
            client.idempotent("quote").remember(Duration.ofDays(1)).in(ledger.source()).run(pay);
            long decadesAway = Instant.now().plus(Duration.ofDays(30 * 365)).toEpochMilli();
            assertThat(Ledger.number(reader, "SELECT count(*) FROM leasehold_done WHERE expires_ms > " + decadesAway))
                    .isEqualTo(2);
        }
    }
}

package io.leasehold;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.support.Await;
import io.leasehold.support.Ledger;
import io.leasehold.support.Pools;
import io.leasehold.support.RedisServer;
import io.leasehold.support.WithClients;
import java.io.IOException;
import java.sql.Connection;
import java.time.Duration;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** The row decides whether a call is done, whatever the store says. */
class DatabaseRowTest extends WithClients {
    private static final DatabaseWork<Lease, String, RuntimeException> BOOK =
            (lease, connection) -> Ledger.book(connection);

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void aCallIsBookedAgainAfterARestore(String kind) throws Exception {
        try (Ledger ledger = new Ledger(kind)) {
            DatabaseCall call = client.idempotent("pay").in(ledger.source());
            String lost = call.run(BOOK);
            ledger.reset();
            assertThat(call.run(BOOK)).isNotEqualTo(lost).isEqualTo(call.run(BOOK));
            assertThat(ledger.effects()).isEqualTo(1);
        }
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void onlyADatabaseRemembersForEver(String kind) throws Exception {
        long muchLater = System.currentTimeMillis() + Duration.ofDays(40 * 365).toMillis();
        String lasting = "SELECT count(*) FROM leasehold_done WHERE expires_ms > " + muchLater;
        IdempotentCall call = client.idempotent("pay").remember(Duration.ofDays(1)).rememberForever();
        assertThatThrownBy(() -> call.run(lease -> "paid")).isInstanceOf(ConfigException.class);
        try (Ledger ledger = new Ledger(kind); Connection observer = ledger.source().getConnection()) {
            DatabaseCall forever = call.in(ledger.source());
            assertThat(forever.run(BOOK)).isEqualTo(forever.run(BOOK));
            assertThat(Ledger.number(observer, lasting)).isEqualTo(1);

            assertThat(forever.forget()).isTrue();
            call.remember(Duration.ofDays(1)).in(ledger.source()).run(BOOK);
            assertThat(Ledger.number(observer, lasting)).isZero();
            assertThat(ledger.effects()).isEqualTo(2);
        }
    }

    @Test
    void eachTenantBooksAndForgetsItsOwn() throws Exception {
        try (Ledger first = new Ledger("postgres"); Ledger second = new Ledger("postgres")) {
            DatabaseCall ofFirst = client.idempotent("pay").in(first.source());
            DatabaseCall ofSecond = client.idempotent("pay").in(second.source());
            String receipt = ofFirst.run(BOOK);
            String secondReceipt = ofSecond.run(BOOK);
            assertThat(ofFirst.run(BOOK)).isEqualTo(receipt).isNotEqualTo(secondReceipt);

            assertThat(ofFirst.forget()).isTrue();
            assertThat(ofFirst.forget()).isFalse();
            assertThat(ofSecond.run(BOOK)).isEqualTo(secondReceipt);
            assertThat(ofFirst.run(BOOK)).isNotEqualTo(receipt);
            assertThat(first.effects()).isEqualTo(2);
            assertThat(second.effects()).isEqualTo(1);
        }
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void aForgetInsideWorkCommitsWithIt(String kind) throws Exception {
        try (Ledger ledger = new Ledger(kind)) {
            DatabaseCall call = client.idempotent("pay").in(ledger.source());
            DatabaseLock refund = client.lock("refund").in(ledger.source());
            String receipt = call.run(BOOK);
            assertThatThrownBy(() -> refund.run((lease, connection) -> {
                call.forget();
                throw new IOException("declined");
            })).isInstanceOf(IOException.class);
            assertThat(call.run(BOOK)).isEqualTo(receipt);
            refund.run((lease, connection) -> call.forget());
            assertThat(call.run(BOOK)).isNotEqualTo(receipt);
            assertThat(call.forget()).isTrue();
        }
    }

    @Test
    void aWaitingCallHoldsNoConnection() throws Exception {
        try (Ledger ledger = new Ledger("postgres")) {
            Semaphore connections = new Semaphore(1);
            DatabaseCall call = client.idempotent("pay").in(Pools.limited(ledger.source(), connections));
            Future<String> waiting;
            try (Lease busy = other.lock("pay").acquire()) {
                waiting = Await.inThread(() -> call.run(BOOK));
                awaitWaiters(busy.name(), 1);
                Await.until(() -> connections.availablePermits() == 1);
            }
            assertThat(Await.result(waiting)).isEqualTo(call.run(BOOK));
        }
    }

    @Test
    void theRowSettlesWorkWhileTheStoreIsDown() throws Exception {
        try (Ledger ledger = new Ledger("sqlite"); RedisServer redis = new RedisServer(directory);
                Leasehold host = Leasehold.builder().url(redis.url()).timeout(Await.SHORT).connect()) {
            DatabaseCall call = host.idempotent("pay").waitFor(Duration.ZERO).in(ledger.source());
            String receipt = call.run(BOOK);
            // The marker of a job without db would be tried for the whole TTL.
            DatabaseJob job = host.job("report").key("k").ttl(Duration.ofHours(1)).in(ledger.source());
            Future<JobResult<String>> ran = Await.inThread(() -> job.run((run, connection) -> {
                redis.kill();
                return Ledger.book(connection);
            }));
            assertThat(Await.result(ran)).isInstanceOf(JobResult.Ran.class);
            assertThat(call.run(BOOK)).isEqualTo(receipt);
            assertThat(ledger.effects()).isEqualTo(2);
        }
    }
}

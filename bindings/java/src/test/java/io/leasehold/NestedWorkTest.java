package io.leasehold;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.support.Await;
import io.leasehold.support.Ledger;
import io.leasehold.support.Pools;
import io.leasehold.support.Warnings;
import io.leasehold.support.WithClients;
import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.Lock;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Locks and calls inside work in a database. */
class NestedWorkTest extends WithClients {
    private static final DatabaseWork<Lease, String, RuntimeException> BOOK =
            (lease, connection) -> Ledger.book(connection);

    private static String debit(Connection connection) throws SQLException {
        long balance = Ledger.number(connection, "SELECT n FROM effects");
        Connections.execute(connection, "UPDATE effects SET n = " + (balance - 1));
        return "debited";
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void noDebitIsLostWithMoreCallersThanConnections(boolean hasDb) throws Exception {
        try (Ledger ledger = new Ledger("postgres"); Connection watcher = ledger.source().getConnection()) {
            ledger.execute("INSERT INTO effects VALUES (100)");
            DataSource pool = Pools.limited(ledger.source(), new Semaphore(3));
            LeaseLock account = client.lock("account");
            List<Future<String>> callers = new ArrayList<>();
            for (int order = 0; order < 9; order++) {
                DatabaseCall call = client.idempotent("debit:" + order).in(pool);
                callers.add(Await.inThread(() -> call.run((lease, connection) -> hasDb
                        ? account.in(pool).run((held, joined) -> debit(joined))
                        : account.run(held -> debit(connection)))));
            }
            for (Future<String> caller : callers) {
                assertThat(Await.result(caller)).isEqualTo("debited");
            }
            assertThat(Ledger.number(watcher, "SELECT n FROM effects")).isEqualTo(91);
        }
    }

    @Test
    void aPlainLockLastsUntilTheEndAndCanBeTakenAgainInAnyForm() throws Exception {
        Warnings warnings = new Warnings("kept-a");
        try (Ledger ledger = new Ledger("sqlite")) {
            client.idempotent("pay").in(ledger.source()).run((lease, connection) -> {
                long token = client.lock("kept-a").run(Lease::token);
                assertThat(isFree("kept-a")).isFalse();
                client.lock("kept-a").run(again -> {
                    assertThat(again.check()).isEqualTo(token);
                    assertThat(client.lock("kept-a").tryAcquire()).isEmpty();
                    return null;
                });
                assertThat(client.lockAll("kept-a", "b").run(Lease::tokens)).containsOnlyKeys("kept-a", "b");
                client.lockAll("kept-a", "b").in(ledger.source()).run(BOOK);
                client.readLock("b").acquire().close();
                Lock entered = client.lock("b").reentrant();
                entered.lock();
                entered.unlock();
                client.semaphore("permit", 2).run(Lease::check);
                assertThat(List.of("kept-a", "b", "permit")).filteredOn(this::isFree).containsExactly("permit");
                return "paid";
            });
            assertThat(List.of("kept-a", "b")).allMatch(this::isFree);
            assertThat(ledger.effects()).isEqualTo(1);
        }
        assertThat(warnings.all()).singleElement().asString().contains("db");
    }

    @Test
    void aHandleStaysItsUsersAndAnEarlyReleaseIsReported() throws Exception {
        Warnings warnings = new Warnings("early-handle");
        try (Ledger ledger = new Ledger("sqlite")) {
            List<Lease> handles = new ArrayList<>();
            client.idempotent("pay").in(ledger.source()).run((lease, connection) -> {
                for (int round = 0; round < 2; round++) {
                    client.lock("early-handle").acquire().close();
                    assertThat(isFree("early-handle")).isTrue();
                }
                client.lock("late").run(Lease::check);
                handles.add(client.lock("late").acquire());
                return null;
            });
            assertThat(handles.get(0).isValid()).isTrue();
            handles.get(0).close();
            assertThat(isFree("late")).isTrue();
        }
        assertThat(warnings.all()).singleElement().asString().contains("released inside work", "NestedWorkTest");
    }

    @Test
    void aLockOnAnotherThreadIsReported() throws Exception {
        Warnings warnings = new Warnings("async-lock");
        try (Ledger ledger = new Ledger("sqlite")) {
            client.idempotent("pay").in(ledger.source())
                    .run((lease, connection) -> client.lock("async-lock").runAsync(Lease::name).join());
        }
        assertThat(warnings.all()).singleElement().asString().contains("does not last until the commit");
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aLossAfterTheBlockRollsBack(boolean hasDb) throws Exception {
        try (Ledger ledger = new Ledger("sqlite")) {
            DataSource pool = ledger.source();
            assertThatThrownBy(() -> client.idempotent("pay").in(pool).run((lease, connection) -> {
                LeaseLock lock = client.lock("a");
                Lease kept = hasDb ? lock.in(pool).run((held, joined) -> held) : lock.run(held -> held);
                kept.setDeadline(Duration.ZERO);
                return Ledger.book(connection);
            })).isInstanceOf(LeaseLostException.class);
            assertThat(ledger.effects()).isZero();
        }
    }

    @Test
    void theWaitIsLimitedOnceALeaseIsKept() throws Exception {
        try (Ledger ledger = new Ledger("sqlite"); Lease busy = other.lock("b").acquire()) {
            assertThatThrownBy(() -> client.idempotent("pay").in(ledger.source()).run((lease, connection) -> {
                client.lock("a").run(Lease::check);
                return client.lock(busy.name()).ttl(Duration.ofSeconds(1)).run(held -> "never");
            })).isInstanceOf(BusyException.class);
            assertThat(isFree("a")).isTrue();
        }
    }

    @Test
    void theWaitIsLimitedInsideTheBlockOfAKeptLock() throws Exception {
        try (Ledger ledger = new Ledger("sqlite"); Lease busy = other.lock("b").acquire()) {
            LeaseLock wanted = client.lock(busy.name()).ttl(Duration.ofMillis(200));
            client.idempotent("pay").in(ledger.source()).run((lease, connection) -> client.lock("a").run(held -> {
                assertThatThrownBy(wanted::acquire).isInstanceOf(TimedOutException.class)
                        .hasMessageContaining("set `wait`");
                assertThatThrownBy(() -> wanted.acquire(Duration.ofMillis(20))).isInstanceOf(TimedOutException.class)
                        .hasMessageNotContaining("set `wait`");
                assertThatThrownBy(wanted.failOpen()::acquire).isInstanceOf(TimedOutException.class);
                assertThatThrownBy(wanted.acquireAsync()::join).hasCauseInstanceOf(TimedOutException.class);
                assertThatThrownBy(wanted.runAsync(Lease::name, task -> new Thread(task).start())::join)
                        .hasCauseInstanceOf(TimedOutException.class);
                return null;
            }));
            assertThat(isFree("a")).isTrue();
        }
    }

    @Test
    void aLeaseThatItsBlockReleasesIsNotKept() throws Exception {
        try (Ledger ledger = new Ledger("sqlite")) {
            client.idempotent("pay").in(ledger.source()).run((lease, connection) -> {
                client.lock("a").run(Lease::check);
                for (LeaseLock lock : List.of(client.lock("b"), client.lockAll("a", "b"))) {
                    lock.run(held -> {
                        held.release();
                        assertThat(List.of("a", "b")).filteredOn(this::isFree).containsExactly("b");
                        client.lock("b").acquire().close();
                        return null;
                    });
                }
                return Ledger.book(connection);
            });
            assertThat(List.of("a", "b")).allMatch(this::isFree);
            assertThat(ledger.effects()).isEqualTo(1);
        }
    }

    @Test
    void aJoinedLockLendsItsLeaseInsideItsBlock() throws Exception {
        try (Ledger ledger = new Ledger("sqlite")) {
            DataSource pool = ledger.source();
            LeaseLock both = client.lockAll("a", "b");
            client.idempotent("pay").in(pool).run((lease, connection) -> client.lock("a").in(pool).run((a, first) -> {
                assertThat(client.lock("a").run(Lease::token)).isEqualTo(a.token());
                return both.in(pool).run((held, second) -> client.lock("b").run(b -> Ledger.book(second)));
            }));
            assertThat(List.of("a", "b")).allMatch(this::isFree);
            assertThat(ledger.effects()).isEqualTo(1);
        }
    }

    @Test
    void theLockThatHasBegunATransactionCanJoinIt() throws Exception {
        try (Ledger ledger = new Ledger("sqlite")) {
            DatabaseLock lock = client.lock("a").in(ledger.source());
            lock.run((lease, connection) -> {
                lock.run(BOOK);
                assertThat(isFree("a")).isFalse();
                return lease.check();
            });
            assertThat(isFree("a")).isTrue();
            assertThat(ledger.effects()).isEqualTo(1);
        }
    }

    @Test
    void theLockThatHasBegunATransactionCannotBeginAnotherInTheSameDatabase() throws Exception {
        try (Ledger ledger = new Ledger("postgres")) {
            LeaseLock lock = client.lock("a");
            DatabaseLock inner = lock.in(Pools.limited(ledger.source(), new Semaphore(1)));
            assertThatThrownBy(() -> lock.in(ledger.source()).run((lease, connection) -> inner.run(BOOK)))
                    .isInstanceOf(ConfigException.class).hasMessageContaining("would wait for itself");
            assertThat(isFree("a")).isTrue();
        }
    }

    @Test
    void aKeptLockCanFenceAnotherDatabase() throws Exception {
        try (Ledger first = new Ledger("sqlite"); Ledger second = new Ledger("sqlite")) {
            client.idempotent("pay").in(first.source()).run((lease, connection) -> {
                client.lock("a").in(first.source()).run(BOOK);
                client.lockAll("a", "b").in(second.source()).run(BOOK);
                assertThat(List.of("a", "b")).filteredOn(this::isFree).containsExactly("b");
                return null;
            });
            assertThat(isFree("a")).isTrue();
            assertThat(List.of(first.effects(), second.effects())).containsOnly(1L);
        }
    }

    @Test
    void anotherThreadCanCloseABorrowedLeaseAfterTheTransaction() throws Exception {
        try (Ledger ledger = new Ledger("sqlite")) {
            Lease borrowed = client.lock("outer").in(ledger.source()).run((lease, connection) -> {
                client.lock("a").run(Lease::check);
                return client.lock("a").acquire();
            });
            assertThat(isFree("a")).isFalse();
            Await.result(Await.inThread(() -> borrowed.releaseAsync().join()));
            assertThat(isFree("a")).isTrue();
        }
    }

    @Test
    void workCanTakeAKeptLockAgainAfterItsClientIsClosed() throws Exception {
        try (Ledger ledger = new Ledger("sqlite")) {
            Leasehold closing = Leasehold.connect(url);
            LeaseLock lock = closing.lock("a");
            client.idempotent("pay").in(ledger.source()).run((lease, connection) -> {
                lock.run(held -> {
                    closing.close();
                    return null;
                });
                return lock.run(held -> Ledger.book(connection));
            });
            assertThat(isFree("a")).isTrue();
            assertThat(ledger.effects()).isEqualTo(1);
        }
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void aLockWithTheSameDatabaseJoins(String kind) throws Exception {
        try (Ledger ledger = new Ledger(kind)) {
            DataSource pool = ledger.source();
            DatabaseCall call = client.idempotent("pay").in(pool);
            DatabaseLock lock = client.lock("a").in(pool);
            assertThatThrownBy(() -> call.run((lease, connection) -> {
                lock.run(BOOK);
                throw new IOException("declined");
            })).isInstanceOf(IOException.class);
            assertThat(ledger.effects()).isZero();

            call.run((lease, connection) -> {
                lock.run(BOOK);
                assertThatThrownBy(() -> lock.run((held, joined) -> {
                    Ledger.book(joined);
                    return Ledger.number(joined, "SELECT n FROM no_such_table");
                })).isInstanceOf(SQLException.class);
                assertThat(isFree("a")).isFalse();
                return lock.run(BOOK);
            });
            assertThat(ledger.effects()).isEqualTo(2);
            assertThat(isFree("a")).isTrue();
        }
    }

    @Test
    void aNestedCallKeepsItsOwnTransactionAndDoesNotWaitForItsCallersFence() throws Exception {
        try (Ledger ledger = new Ledger("postgres")) {
            DataSource pool = ledger.source();
            DatabaseLock lock = client.lock("a").in(pool);
            assertThatThrownBy(() -> client.job("batch").in(pool).run((run, connection) -> {
                client.idempotent("first").in(pool).run(BOOK);
                lock.run(BOOK);
                return client.idempotent("second").in(pool).run((lease, own) -> lock.run(BOOK));
            })).isInstanceOf(ConfigException.class).hasMessageContaining("would wait for itself");
            assertThat(ledger.effects()).isEqualTo(1);
        }
    }

    @Test
    void aNestedCallWaitsOnlyALimitedTimeForAConnection() throws Exception {
        try (Ledger ledger = new Ledger("postgres")) {
            DataSource pool = Pools.limited(ledger.source(), new Semaphore(1));
            DatabaseCall inner = client.idempotent("inner").waitFor(Duration.ZERO).in(pool);
            assertThatThrownBy(() -> client.idempotent("outer").in(pool).run((lease, connection) -> inner.run(BOOK)))
                    .isInstanceOf(ConfigException.class).hasMessageContainingAll("LH0062", "connection");
            assertThat(Thread.interrupted()).isFalse();
            inner.run(BOOK);
            assertThat(ledger.effects()).isEqualTo(1);
        }
    }
}
